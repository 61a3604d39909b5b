//! Finds the units that systemd stops together with a server. It doesn't start them again with it.

use std::{collections::BTreeSet, fs};

use anyhow::Result;

use super::{Unit, shown, systemctl};

/// The dependencies along which a stop propagates.
const STOPPED_ALONG: [&str; 5] = ["RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo"];

/// Lists the services that are running, without a request to systemd.
#[must_use]
pub fn running_services() -> BTreeSet<String> {
    let links = fs::read_dir("/run/systemd/units").into_iter().flatten().flatten();
    let names =
        links.filter_map(|link| Some(link.file_name().to_str()?.strip_prefix("invocation:")?.to_owned()));
    names.filter(|name| name.ends_with(".service")).collect()
}

impl Unit {
    /// Finds the service whose main process this is. Unlike [`Self::of`], this needs no access to the process.
    #[must_use]
    pub fn with_main_process(pid: u64, services: &BTreeSet<String>) -> Option<Self> {
        services.first()?;
        let mut query = vec!["show", "--property=Id,MainPID", "--"];
        query.extend(services.iter().map(String::as_str));
        let blocks = systemctl(&query).ok()?;
        let own = blocks.split("\n\n").find(|block| shown(block, "MainPID") == Some(&pid.to_string()))?;
        Some(Self(shown(own, "Id")?.to_owned()))
    }

    /// Returns whether the unit is meant to finish, or to be started on demand by a timer or a socket.
    #[must_use]
    pub fn is_job(&self) -> bool {
        let block = systemctl(&["show", "--property=Type,RemainAfterExit,TriggeredBy", "--", &self.0]);
        block.is_ok_and(|block| is_job(&block))
    }

    /// Returns the running units that a stop of this one would stop too, directly or through others.
    ///
    /// # Errors
    /// systemd can't be queried.
    pub fn dependents(&self) -> Result<Vec<Self>> {
        let properties = format!("--property=ActiveState,{}", STOPPED_ALONG.join(","));
        let mut seen = BTreeSet::from([self.0.clone()]);
        let mut waiting = vec![self.clone()];
        let mut running = Vec::new();
        while let Some(unit) = waiting.pop() {
            let block = systemctl(&["show", &properties, "--", &unit.0])?;
            let names =
                STOPPED_ALONG.iter().filter_map(|kind| shown(&block, kind)).flat_map(str::split_whitespace);
            waiting.extend(names.map(unquoted).filter(|name| seen.insert(name.clone())).map(Self));
            let is_running =
                matches!(shown(&block, "ActiveState"), Some("active" | "activating" | "reloading"));
            if is_running && unit != *self && !unit.is_placeholder() {
                running.push(unit);
            }
        }
        running.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(running)
    }
}

fn is_job(block: &str) -> bool {
    let finishes = shown(block, "Type") == Some("oneshot") && shown(block, "RemainAfterExit") == Some("no");
    finishes || shown(block, "TriggeredBy").is_some_and(|triggers| !triggers.is_empty())
}

/// `systemctl show` quotes a name that contains an escape sequence.
fn unquoted(name: &str) -> String {
    name.trim_matches('"').replace("\\\\", "\\")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_what_finishes_or_is_triggered() {
        let is_job = |kind, remains, trigger| {
            is_job(&format!("Type={kind}\nRemainAfterExit={remains}\nTriggeredBy={trigger}\n"))
        };
        assert!(is_job("oneshot", "no", "") && is_job("simple", "no", "backup.timer"));
        assert!(!is_job("oneshot", "yes", "") && !is_job("simple", "no", ""));
    }
}
