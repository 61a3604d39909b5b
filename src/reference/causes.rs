//! Generates `docs/troubleshooting.md` from the cause codes, the advice that `segue status` prints, and the alert rules.

use std::fs;

use segue_api::cause_code::CauseCode;
use segue_upgrade::transaction::PauseCause;

use super::{code, path, table};
use crate::admin::advice::{self, Advice};

const HEADERS: [&str; 3] = ["code", "meaning", "remedy"];

/// Turns a remedy into a standalone sentence. Remedies are stored as fragments because the CLI prints them after a colon.
fn sentence(remedy: &str) -> String {
    let verb = if remedy.starts_with("segue ") { "run " } else { "" };
    let remedy = format!("{verb}{remedy}.");
    remedy[..1].to_uppercase() + &remedy[1..]
}

fn advice(entries: &[Advice]) -> String {
    table(
        HEADERS,
        entries.iter().map(|entry| [code(entry.labels), entry.meaning.into(), sentence(entry.remedy)]),
    )
}

fn upgrades() -> String {
    let codes = CauseCode::table()
        .into_iter()
        .map(|row| [code([row.code.label()]), row.meaning.into(), row.remedy.into()]);
    let pauses = PauseCause::ALL.map(|cause| {
        let meaning = match cause {
            PauseCause::Operator => "An operator paused the upgrade.",
            PauseCause::Barrier => "The master is next, and `hold_before_master` is set.",
            PauseCause::Gate => "A gate stayed closed for `gate_time_max`, or no replica could take over.",
            PauseCause::Failed => "A step failed, and the node stays as it is.",
            PauseCause::TakenBack => "A step failed `attempts_max` times.",
        };
        [code([cause.label()]), meaning.into(), sentence(cause.advice())]
    });
    format!("{}## Pauses\n\nA pause never expires.\n\n{}", table(HEADERS, codes), table(HEADERS, pauses))
}

fn alerts() -> String {
    let rules = fs::read_to_string(path("config/monitoring/prometheus-alerts.yml")).unwrap();
    let entry = |rule: &str| {
        let name = rule.lines().next().unwrap();
        let description = rule.lines().find_map(|line| line.trim().strip_prefix("description: "));
        let description = description.unwrap_or_else(|| panic!("{name} has no description"));
        format!("### {name}\n\n{}\n\n", serde_json::from_str::<String>(description).unwrap())
    };
    rules.split("- alert: ").skip(1).map(entry).collect()
}

#[test]
fn the_page_is_current() {
    let mut page =
        "# Troubleshooting\n\nStart with `segue status`, or during an upgrade with `segue upgrade explain`. \
                    Both print a code and a remedy for your case. This page lists every code.\n\n"
            .to_owned();
    for (title, introduction, body) in [
        ("Upgrades", "The codes that `segue upgrade explain` prints in brackets.", upgrades()),
        (
            "Refused links",
            "The `reason` in `segue status` and `segue_refusals_total`.",
            advice(advice::REFUSALS),
        ),
        (
            "Faults",
            "The `kind` in `segue_faults_total`. The link closes, and the replica reconnects.",
            advice(advice::FAULTS),
        ),
        ("Losses", "The `kind` in `segue losses` and `segue_losses_total`.", advice(advice::LOSSES)),
        ("Mesh", "The `reason` in `segue_mesh_refusals_total`.", advice(advice::MESH_REFUSALS)),
        ("Alerts", "The alerts of `segue sample prometheus-alerts.yml`.", alerts()),
    ] {
        page += &format!("## {title}\n\n{introduction}\n\n{body}");
    }
    super::check("troubleshooting", &page);
}
