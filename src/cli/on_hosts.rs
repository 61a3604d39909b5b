//! Runs `check --live` and `rehearse` on the hosts of a deployed cluster.

use segue_ops::{Error, deploy::Fleet};

use super::{
    CheckArgs, Exit, Failure, findings::print_findings, init::questions::Prompts, operator::Operator, print,
    progress, rehearse, target::Target,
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
    let hosts = target.cluster.select(target.node.as_deref())?;
    let (mut fleet, failures) = Fleet::open(&hosts, &Prompts::new(operator.asks));
    for failure in failures {
        progress::notify(&format!("segue: {}", failure.text));
    }
    let output = fleet.rehearse(&args.words(), &progress::on_stderr())?;
    print(&output.stdout)?;
    match output.code {
        0 => Ok(()),
        2 => Err(Failure { exit: Exit::Usage, message: output.stderr }),
        _ => Err(Failure { exit: Exit::Failed, message: output.stderr }),
    }
}
