//! Generates `docs/checks.md` from the list of checks.

use segue_agent::checks::{Stage, list, waivers};

use super::{code, table};

#[test]
fn the_page_is_current() {
    let checks = list::ALL.iter().map(|check| {
        let mark = |stage| if check.stages.contains(&stage) { "yes" } else { "" }.to_owned();
        [
            code([check.name]),
            check.verifies.to_owned(),
            mark(Stage::Plan),
            mark(Stage::Preflight),
            code(check.waiver.iter().map(|(waiver, _)| waiver.label())),
        ]
    });
    let waivers = waivers().map(|(check, accepts)| [code([check.label()]), accepts.to_owned()]);
    let page = format!(
        "# Checks\n\n`segue deploy` and `segue check --live` make all of these. See [their results](upgrade.md#checks).\n\n{}## Waivers\n\n{}",
        table(["name", "verifies", "`plan`", "preflight", "waiver"], checks),
        table(["code", "what you accept"], waivers)
    );
    super::check("checks", &page);
}
