use super::*;
use crate::{
    state::State,
    status,
    steps::Outcome,
    strategy::{Finalize, UpgradeStrategy},
    topology::Topology,
};

fn started(strategy: UpgradeStrategy) -> Transaction {
    let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
    Transaction::begin(1, releases, strategy, Topology::of_nodes(3), Timestamp(0)).unwrap().0
}

fn steps(transaction: &Transaction) -> Vec<String> {
    let plan = status::plan(transaction, &State::default());
    plan.steps.iter().map(|step| format!("{} {}", step.node.as_deref().unwrap_or("all"), step.step)).collect()
}

/// Returns the steps of one node, without the gates.
fn steps_of(steps: &[String], node: &str) -> String {
    let own = steps.iter().filter_map(|step| step.strip_prefix(node)?.strip_prefix(' '));
    own.filter(|step| !step.starts_with("gate")).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_forecast_has_every_step_of_every_node() {
    let steps = steps(&started(UpgradeStrategy::default()));
    let secondary = "preflight stop set-aside install start catch-up notify finalize";
    assert_eq!(steps_of(&steps, "n2"), secondary);
    assert_eq!(steps_of(&steps, "n3"), secondary);
    let master = "preflight move-master stop set-aside install start catch-up notify finalize";
    assert_eq!(steps_of(&steps, "n1"), master);
    let place = |step: &str| steps.iter().position(|other| other == step).unwrap();
    assert!(place("n2 notify") < place("n3 gate-before"));
    assert!(place("n3 gate-after") < place("n1 move-master"));
    assert!(place("n1 gate-after") < place("all decide"));
    assert!(place("all decide") < place("n1 finalize"));
}

#[test]
fn a_forecast_has_the_waits_of_the_strategy() {
    let strategy = UpgradeStrategy {
        canary: 1,
        canary_soak: Duration::from_secs(60),
        hold_before_master: true,
        soak: Duration::from_secs(5),
        finalize: Finalize::After(Duration::from_secs(30)),
        ..UpgradeStrategy::default()
    };
    let transaction = started(strategy);
    let waits: Vec<_> = steps(&transaction)
        .into_iter()
        .filter_map(|step| Some(step.strip_prefix("all ")?.to_owned()))
        .collect();
    assert_eq!(waits, ["rest", "hold", "soak", "decide"]);
    let items = forecast(&transaction, Timestamp(0), |_| Duration::from_secs(1));
    let last = items.last().unwrap();
    assert_eq!(last.event, ForecastEvent::End(Phase::Done));
    // The preflights run at the same time. Then follow 8, 8 and 9 steps and 3 finalize steps, one by one, and the waits.
    assert_eq!(last.at, Timestamp((1 + 8 + 8 + 9 + 3 + 60 + 5 + 30) * 1000));
}

#[test]
fn pending_actions_come_first_and_a_failed_transaction_has_no_steps() {
    let mut transaction = started(UpgradeStrategy::default());
    for action in transaction.unfinished().cloned().collect::<Vec<_>>() {
        transaction.handle(Event::Ended(action.id, Outcome::Done), Timestamp(5));
    }
    let items = forecast(&transaction, Timestamp(9), |_| Duration::ZERO);
    let first = items.first().unwrap();
    assert_eq!(first.at, Timestamp(5));
    assert!(
        matches!(&first.event, ForecastEvent::Step(action) if &*action.node == "n2" && action.step == Step::GateBefore)
    );

    transaction.command(Command::Abort, Timestamp(9)).unwrap();
    let items = forecast(&transaction, Timestamp(9), |_| Duration::ZERO);
    assert!(matches!(&items[..], [ForecastItem { event: ForecastEvent::End(Phase::Failed { .. }), .. }]));
}

/// A forecast reuses its index between steps, whereas each real entry builds a fresh one. Both must produce the same actions.
#[test]
fn a_forecast_has_the_actions_that_entries_lead_to() {
    let play = |transaction: &mut Transaction| {
        for item in forecast(transaction, Timestamp(0), |_| Duration::ZERO) {
            let ForecastEvent::Step(action) = item.event else { break };
            assert_eq!(transaction.unfinished().next(), Some(&action));
            transaction.handle(Event::Ended(action.id, Outcome::Done), Timestamp(0));
        }
        assert_eq!(transaction.pending, []);
    };
    for topology in [Topology::of_nodes(12), Topology::of_shards(5, 3), Topology::of_shards(2, 6)] {
        let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let strategy = UpgradeStrategy { batch: 3, ..UpgradeStrategy::default() };
        let topology = topology.with_managers_on(&["n1", "n7", "n8"]);
        let mut upgraded = Transaction::begin(1, releases, strategy, topology, Timestamp(0)).unwrap().0;
        play(&mut upgraded);
        for command in [Command::Finalize, Command::Rollback { accept_losses: false }] {
            let mut transaction = upgraded.clone();
            transaction.command(command, Timestamp(0)).unwrap();
            play(&mut transaction);
            assert!(transaction.phase.is_over(), "{:?}", transaction.phase);
        }
    }
}
