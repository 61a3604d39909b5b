//! Generates `docs/checks.md` from the list of checks.

use segue_agent::checks::{CheckStage, list, waivers};
use segue_ops::check::list as live;

use super::{code, table};

#[test]
fn the_page_is_current() {
    let only_live =
        live::ALL.iter().map(|(check, _)| check).filter(|check| check.stages == [CheckStage::Live]);
    let checks = list::ALL.iter().map(|(check, _)| check).chain(only_live).map(|check| {
        let mark = |stage| if check.stages.contains(&stage) { "yes" } else { "" }.to_owned();
        let advisory = if check.is_advisory_without_target { " Without `--to`, only warns." } else { "" };
        [
            code([check.name]),
            format!("{}{advisory}", check.verifies),
            mark(CheckStage::Plan),
            mark(CheckStage::Preflight),
            code((check.json_name != check.name).then_some(check.json_name)),
        ]
    });
    let waivers = waivers().map(|(check, accepts)| [code([check.label()]), accepts.to_owned()]);
    let page = format!(
        "# Checks\n\n`segue deploy` and `segue check --live` make these. See [their results](upgrade.md#checks). In JSON, a result has the \
         `name`, and in `check` the last column if that isn't empty.\n\n{}## Waivers\n\nA waiver has the name of its check. See \
         [how to use one](overrides.md).\n\n{}",
        table(["name", "verifies", "`plan`", "preflight", "`check`"], checks),
        table(["code", "what you accept"], waivers)
    );
    super::check("checks", &page);
}
