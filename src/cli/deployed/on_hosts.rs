//! Runs `check --live`, `rehearse` and `hand-over` on the hosts of a deployed cluster.

use segue_container::{Environment, is_off};
use segue_ops::{
    Error,
    deploy::{Fleet, HandOverOrder, Output},
};

use super::target::Target;
use crate::cli::{
    CheckArgs, Exit, Failure,
    container::server::ServerArgs,
    hand_over::HandOver,
    init::questions::Prompts,
    node::rehearse,
    operator::Operator,
    output::{findings::print_findings, progress},
    print,
};

pub fn check(args: &CheckArgs, target: &Target, operator: &Operator) -> Result<(), Failure> {
    let hosts = target.cluster.select(target.node.as_deref())?;
    if !args.live {
        return Err(Error::invalid("add --live to check the cluster, or --config to check a file").into());
    }
    let (mut fleet, mut findings) = Fleet::open(&hosts, &Prompts::new(operator.asks));
    findings.extend(fleet.check(args.to.as_ref()));
    if let Some(to) = &args.to {
        findings.extend(fleet.check_sentinels(&target.cluster, to));
    }
    print_findings(&findings, hosts.len(), args.json)
}

pub fn rehearse(args: &rehearse::Arguments, target: &Target, operator: &Operator) -> Result<(), Failure> {
    pass_on(open(target, operator)?.rehearse(&args.words(), &progress::on_stderr())?)
}

pub(crate) fn hand_over(
    args: &HandOver,
    target: &Target,
    operator: &Operator,
    environment: Environment<'_>,
) -> Result<(), Failure> {
    if args.target.server != ServerArgs::default() || args.log.is_some() || !args.command.is_empty() {
        return Err(Error::invalid(
            "--cluster and --node can be combined only with --to, --timeout, --waive and --json",
        )
        .into());
    }
    let mut words = vec![format!("--timeout={}ms", args.timeout.as_millis())];
    let to = args.to.as_ref().map(|to| to.in_cluster(&target.cluster)).transpose()?;
    words.extend(to.as_ref().map(|to| format!("--to={to}")));
    words.extend(args.json.then(|| "--json".to_owned()));
    words.extend(args.waive.iter().map(|code| format!("--waive={code}")));
    let variables = ["SEGUE_SAVE_ROLES", "SEGUE_LOSS"];
    let order = HandOverOrder {
        to,
        arguments: words,
        variables: variables.into_iter().filter_map(|name| Some((name, environment(name)?))).collect(),
        saves_roles: !is_off("SEGUE_SAVE_ROLES", environment),
    };
    let output = open(target, operator)?.hand_over(&order, &progress::for_operator())?;
    if output.code == 0 {
        output.stderr.lines().for_each(progress::notify);
    }
    pass_on(output)
}

/// Logs in to the target's hosts, and reports those that can't be reached.
fn open(target: &Target, operator: &Operator) -> Result<Fleet, Failure> {
    let hosts = target.cluster.select(target.node.as_deref())?;
    let (fleet, failures) = Fleet::open(&hosts, &Prompts::new(operator.asks));
    for failure in failures {
        progress::notify(&format!("segue: {}", failure.text));
    }
    Ok(fleet)
}

fn pass_on(output: Output) -> Result<(), Failure> {
    print(&output.stdout)?;
    match output.code {
        0 => Ok(()),
        2 => Err(Failure { exit: Exit::Usage, message: output.stderr }),
        _ => Err(Failure { exit: Exit::Failed, message: output.stderr }),
    }
}
