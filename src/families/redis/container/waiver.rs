//! The refusals that an operator can waive in a container, with `SEGUE_WAIVE` or with a variable for each.

use std::{fmt, str::FromStr};

use segue_store::finding::{Finding, Occasion, Response};
use serde::{Deserialize, Serialize};

use crate::{Environment, is_off};

const VARIABLE: &str = "SEGUE_WAIVE";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Waiver {
    WiderAccess,
    DiskFull,
    Files,
    Image,
    Master,
    Ready,
}

/// Each waiver with its name, and the variable that gives it when it is `off`.
const TABLE: [(Waiver, &str, Option<&str>); 6] = [
    (Waiver::WiderAccess, "wider-access", None),
    (Waiver::DiskFull, "disk-full", Some("SEGUE_ROOM_CHECK")),
    (Waiver::Files, "files", Some("SEGUE_FILES_CHECK")),
    (Waiver::Image, "image", Some("SEGUE_IMAGE_CHECK")),
    (Waiver::Master, "master", Some("SEGUE_MASTER_CHECK")),
    (Waiver::Ready, "ready", Some("SEGUE_READY_CHECK")),
];

impl Waiver {
    #[must_use]
    pub fn is_given(self, environment: Environment<'_>) -> bool {
        let alias = TABLE.iter().find(|row| row.0 == self).and_then(|row| row.2);
        alias.is_some_and(|alias| is_off(alias, environment)) || listed(environment).contains(&Ok(self))
    }

    /// Returns a warning for each entry of `SEGUE_WAIVE` that is no waiver. A typo must not stop a server that needs none.
    pub fn mistakes(environment: Environment<'_>) -> impl Iterator<Item = String> {
        listed(environment).into_iter().filter_map(Result::err).map(|why| format!("{VARIABLE}: {why}"))
    }
}

fn listed(environment: Environment<'_>) -> Vec<Result<Waiver, String>> {
    let text = environment(VARIABLE).unwrap_or_default();
    text.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::parse).collect()
}

impl FromStr for Waiver {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = TABLE.iter().find(|row| row.1 == name).map(|row| row.0);
        found.ok_or_else(|| format!("{name:?} is no waiver; expected {}", TABLE.map(|row| row.1).join(", ")))
    }
}

impl fmt::Display for Waiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(TABLE.iter().find(|row| row.0 == *self).map_or("", |row| row.1))
    }
}

/// Applies the preflight's rule to the findings about a config. Returns the warnings, which include what `is_waived`.
///
/// # Errors
/// The findings that refuse, each with its remedy.
pub fn accept(findings: Vec<Finding>, is_waived: bool) -> Result<Vec<String>, String> {
    let refuses = |finding: &Finding| finding.severity.response(Occasion::Preflight) > Response::Warn;
    let (objections, notes): (Vec<_>, Vec<_>) = findings.into_iter().partition(refuses);
    if !is_waived && !objections.is_empty() {
        return Err(objections.iter().map(Finding::message).collect::<Vec<_>>().join("; "));
    }
    let waived = objections.into_iter().map(|finding| format!("waived: {}", finding.text));
    Ok(waived.chain(notes.into_iter().map(|finding| finding.text)).collect())
}

#[cfg(test)]
mod tests {
    use segue_api::{cause_code::CauseCode, code::Code};

    use super::*;

    #[test]
    fn a_waiver_is_given_by_its_name_or_by_its_alias_and_gives_no_other() {
        let given = |name: &str, value: &str| {
            let environment = |own: &str| (own == name).then(|| value.to_owned());
            TABLE.iter().map(|row| row.0).filter(|waiver| waiver.is_given(&environment)).collect::<Vec<_>>()
        };
        for (waiver, name, alias) in TABLE {
            assert_eq!(given(VARIABLE, &format!("typo, {name}")), [waiver]);
            assert!(
                alias.is_none_or(|alias| given(alias, "False") == [waiver] && given(alias, "on").is_empty())
            );
        }
        assert_eq!(Waiver::mistakes(&|_| Some("files,,typo".into())).count(), 1);
    }

    #[test]
    fn a_waiver_that_hosts_have_too_has_the_same_name() {
        assert_eq!(Waiver::WiderAccess.to_string(), CauseCode::WIDER_ACCESS.label());
        assert_eq!(Waiver::DiskFull.to_string(), Code::DiskFull.label());
    }
}
