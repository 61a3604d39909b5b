//! Fuzzes the config file parser.
#![no_main]

use std::path::Path;

use libfuzzer_sys::fuzz_target;
use segue::{config::Config, registry};

fuzz_target!(|text: &str| {
    let protocols = registry::protocols();
    let known: Vec<_> = protocols.iter().map(|protocol| (&**protocol).into()).collect();
    // Its directory is empty, so the files that a config names are missing.
    let _problems = Config::parse(Path::new("/proc/self/fdinfo/none/segue.toml"), text, &known);
});
