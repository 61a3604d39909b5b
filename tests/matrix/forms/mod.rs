//! Replicates every form of every write command from every master to every replica.

mod board;
mod links;

use anyhow::Result;
use segue_core::{Release, Verdict};
use segue_lab::{
    command,
    compare::DIFFERENCES_KEPT_MAX,
    forms::{self, Form, Taken},
    progress::Progress,
    server::{Options, Server},
    stores::{self, Family, Store, Version},
};
use segue_redis::releases::{level, recognize, verdict};

use board::{Board, Cell};
use links::{Differing, Links};

use crate::masters;

/// Release of the control replica, which replicates from old masters without Segue to reveal the differences that they cause.
///
/// Masters before 7.0 replicate some forms differently from how they execute them, and no rule can fix that. For example, 6.2 and
/// earlier claim deleted entries, which a replica on 7.0 or later removes from the pending list. The replica that runs the master's
/// own release reveals such differences too.
const WITNESS: &str = "redis-7.0";

/// Number of forms to run before collecting losses. The sidecar keeps only the latest 256, and each replica may contribute some.
const FORMS_AT_ONCE: usize = 4;

/// Returns true for masters before 7.0, which replicate most expiries as a relative TTL that starts when the replica receives it.
fn sends_remaining_time(master: &Server) -> bool {
    let store = master.store();
    store.family == Family::Redis && store.version < Version::new(7, 0, 0)
}

/// Returns true if this replica should show the same differences as the control replica, because it runs 7.0 or later and receives
/// the master's stream unchanged.
fn is_like_witness(master: &Server, replica: &Server) -> bool {
    let (Some(from), Some(to)) = (release(master.store()), release(replica.store())) else { return false };
    let is_old = replica.store().family == Family::Redis && replica.store().version < Version::new(7, 0, 0);
    !is_old && verdict(&from, &to) == Verdict::Same
}

/// Run with `--nocapture` to see the result table. `SEGUE_ONLY=redis-8.10,valkey` selects masters by name prefix, and
/// `SEGUE_TIER=all` selects all of them.
#[test]
fn every_form_reaches_every_replica() -> Result<()> {
    let forms = forms::all()?;
    let (board, stores) = replicate(&[&forms], |_, _| true)?;
    board.verdict(&forms, stores)
}

/// A replica whose release descends from the master's is skipped, because it gets the master's options unchanged.
#[test]
fn repeated_and_combined_options_reach_every_replica() -> Result<()> {
    let forms = forms::combinations()?;
    let level_of = |store: &Store| level(&release(store)?);
    let is_translated = |master: &Store, replica: &Store| {
        level_of(master)
            .zip(level_of(replica))
            .is_some_and(|(from, to)| from == to || !to.descends_from(from))
    };
    let (board, stores) = replicate(&Vec::from_iter(forms.chunks(DIFFERENCES_KEPT_MAX)), is_translated)?;
    // Many combinations are accepted by no master, so that isn't checked.
    board.verdict(&[], stores)
}

/// Runs each batch of forms on the selected masters, starting from no data. Returns the results of the pairs that are judged, and
/// the number of releases.
fn replicate(batches: &[&[Form]], is_judged: impl Fn(&Store, &Store) -> bool) -> Result<(Board, usize)> {
    let progress = Progress::new("stores");
    let stores = stores::fetch(&stores::all_names(), &progress);
    progress.finish();
    let stores = stores?;
    let witness = Store::want(WITNESS)?;
    let start = |store| Server::start(store, Options::new());
    let replicas: Vec<Server> = stores.iter().map(start).collect::<Result<_>>()?;
    let wanted = masters::selection()?;

    let mut board = Board::new(&replicas);
    for store in stores.iter().filter(|store| wanted(&store.name()) && is_linked_to_all(store, &stores)) {
        let master = start(store)?;
        let witness = sends_remaining_time(&master).then(|| start(&witness)).transpose()?;
        let links = Links::start(&master, &replicas, witness.as_ref())?;
        for (number, forms) in batches.iter().enumerate() {
            if number > 0 {
                command!("FLUSHALL").exec(&mut master.client()?)?;
                links.await_received()?;
            }
            let taken = run(forms, &master, &links, &mut board)?;
            let cells = judge(&taken, &master, &links)?.into_iter().zip(&stores);
            let cells =
                cells.map(|(cell, replica)| if is_judged(store, replica) { cell } else { Cell::default() });
            board.add(&store.name(), taken.len(), cells.collect());
        }
    }
    println!("{board}");
    Ok((board, stores.len()))
}

/// Returns true if Segue can link this master to every replica. Other masters are skipped.
fn is_linked_to_all(master: &Store, replicas: &[Store]) -> bool {
    replicas.iter().all(|replica| match (release(master), release(replica)) {
        (Some(from), Some(to)) => !matches!(verdict(&from, &to), Verdict::Refuse(_)),
        _ => false,
    })
}

fn release(store: &Store) -> Option<Release> {
    recognize(store.family.label(), &store.version.to_string())
}

/// Runs all forms on the master, and returns those that it supports.
fn run<'a>(
    forms: &'a [Form],
    master: &Server,
    links: &Links<'_>,
    board: &mut Board,
) -> Result<Vec<&'a Form>> {
    let mut taken = Vec::new();
    for some in forms.chunks(FORMS_AT_ONCE) {
        for form in some {
            match form.run(master.port())? {
                Taken::Yes => taken.push(form),
                Taken::No(refused) => board.refused(form.name, refused),
            }
            // From 7.4 on, a replica can't resume if its link closes during a flush, as it does when the offsets first diverge.
            if form.name.starts_with("flush") {
                links.await_received()?;
            }
        }
        links.await_received()?;
        links.collect_losses()?;
    }
    links.await_equal_offsets()?;
    links.collect_losses()?;
    Ok(taken)
}

fn judge(taken: &[&Form], master: &Server, links: &Links<'_>) -> Result<Vec<Cell>> {
    let differing = links.differing_forms()?;
    let own = links.replicas.iter().position(|replica| replica.store().name() == master.store().name());
    let upstream = own.and_then(|own| differing.get(own)).cloned().unwrap_or_default();
    let witnessed = links.differing_without_segue()?;
    // An expiry that is only a little late on one replica explains no other difference here.
    let explains = |by: &Differing, form: &str| by.get(form).is_some_and(|found| !found.is_later);
    let mut cells = Vec::new();
    for (at, (replica, differing)) in links.replicas.iter().zip(&differing).enumerate() {
        let mut cell = Cell { rejected: links.rejected(at), ..Cell::default() };
        for (form, found) in differing {
            if links.is_declared(at, form) {
                cell.declared.insert(form.clone());
            } else if explains(&upstream, form)
                || (found.is_later && sends_remaining_time(master))
                || (explains(&witnessed, form) && is_like_witness(master, replica))
            {
                cell.upstream.insert(form.clone());
            } else {
                cell.differing.push(format!("{form}: {}", found.what));
            }
        }
        cell.equal = taken.len().saturating_sub(differing.len());
        cells.push(cell);
    }
    links.assert_no_further_full_sync()?;
    Ok(cells)
}
