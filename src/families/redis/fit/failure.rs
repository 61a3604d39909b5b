//! The reasons why a server doesn't start. This is the only place that reads them from its log.

use std::path::PathBuf;

use segue_redis::releases::settings::portable_name;

/// The error returned when a build doesn't start in a trial.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct StartRefusal {
    pub(super) message: String,
    pub failure: StartFailure,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartFailure {
    UnknownOption(String),
    /// The config has options of a module that isn't loaded. Redis 7.0 doesn't say which.
    OrphanedOptions,
    MissingModule(PathBuf),
    /// The data has values or commands of a module that isn't loaded.
    ModuleData,
    /// The append-only file has another unknown command, which may be damaged or renamed.
    UnknownCommand,
    BadManifest,
    /// The server rejects its `nodes.conf`.
    BadNodes,
    /// The server has exited on something in a data file.
    BadData,
    /// Something else has ended the server, such as the kernel for a lack of memory.
    Killed,
    /// The cause is not in the data, as with a wrong value in the config or a full disk.
    Other,
}

impl StartFailure {
    /// Classifies the end of the log of a server that has exited by itself. Only one that `had_data` can have failed on that.
    pub(crate) fn in_log(log: &str, had_data: bool) -> Self {
        let has = |texts: &[&str]| texts.iter().any(|text| log.contains(text));
        let between = |start: &str, end: &str| log.split_once(start)?.1.split(end).next();
        let quoted_option = between(">>> '", "'").and_then(|line| line.split(' ').next());
        if let Some(file) = between("load module from ", ": server aborting") {
            return Self::MissingModule(file.into());
        }
        match (quoted_option, between("Unknown command '", "'")) {
            (Some(name), _) if has(&["Bad directive", "Module Configuration detected"]) => {
                Self::UnknownOption(portable_name(name))
            }
            _ if has(&["Module Configuration detected"]) => Self::OrphanedOptions,
            _ if has(&["cluster config file"]) => Self::BadNodes,
            _ if !had_data => Self::Other,
            // The commands of modules have a prefix, as in JSON.SET.
            (_, Some(command)) if command.contains('.') => Self::ModuleData,
            (_, Some(_)) => Self::UnknownCommand,
            _ if has(&["AOF MANIFEST", "AOF manifest"]) => Self::BadManifest,
            _ if has(&["module"]) => Self::ModuleData,
            _ if has(&NOT_OF_DATA) => Self::Other,
            _ => Self::BadData,
        }
    }
}

/// Texts of failures during a load that no change to the data would cure.
const NOT_OF_DATA: [&str; 5] = [
    "No space left",
    "Permission denied",
    "Read-only file system",
    "configured to handle more than",
    "keys in a DB different than DB 0",
];

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{StartFailure::*, *};

    #[test]
    fn each_log_has_its_reason() {
        for (log, expected) in [
            (">>> 'slave-foo 1' | Bad directive or wrong number", UnknownOption("replica-foo".into())),
            (">>> 'hz fast' | argument couldn't be parsed into an integer", Other),
            ("Module Configuration detected without loadmodule directive", OrphanedOptions),
            ("Can't load module from /a b.so: server aborting", MissingModule("/a b.so".into())),
            ("Unrecoverable error: corrupted cluster config file \"va\".", BadNodes),
        ] {
            assert_eq!(StartFailure::in_log(log, false), expected, "{log}");
        }
        for (log, expected) in [
            ("Unknown command 'JSON.SET' reading the append only file", ModuleData),
            ("The RDB file contains module data for the module type 'ReJSON-RL'", ModuleData),
            ("Unknown command 'SXT' reading the append only file", UnknownCommand),
            ("*** FATAL AOF MANIFEST FILE ERROR ***", BadManifest),
            ("Can't open the append-only file: Permission denied", Other),
            ("RDB has duplicated key '' in DB 0", BadData),
        ] {
            assert_eq!(StartFailure::in_log(log, true), expected, "{log}");
        }
    }

    proptest! {
        #[test]
        fn a_missing_module_is_recognized_among_any_other_lines(around in "\\PC{0,40}", file in "/[a-z ./]{1,20}") {
            let log = format!("{around} | Can't load module from {file}: server aborting | {around}");
            prop_assert_eq!(StartFailure::in_log(&log, true), MissingModule(file.into()));
        }
    }
}
