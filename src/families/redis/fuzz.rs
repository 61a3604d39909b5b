//! Entry point of the fuzz target `answers`.

use super::{
    clients::census,
    cluster::{View, unserved},
    files::{header, join, split},
    fit::{StartFailure, isolate_nodes},
    sentinels::Hello,
    upkeep::health,
};
use crate::{info::Info, node::unit_options::UnitOptions};

/// Feeds `text` to every parser of textual server replies, and to those of config lines and of a unit's options.
pub fn fuzz_answer(text: &str) {
    let info = Info::from(text.to_owned());
    drop((info.status(), info.replicas(), info.databases(), info.calls(), unserved(&info)));
    if let Some(words) =
        split(text.as_bytes()).filter(|words| words.first().is_some_and(|name| !name.starts_with(b"#")))
    {
        assert_eq!(split(&join(&words)), Some(words));
    }
    drop((header::in_head(text.as_bytes()), header::position_in(text.as_bytes())));
    drop((health::workload(&info), health::end_in(text, 1), health::final_shutdown(text)));
    let _name = health::last_aof_part(text);
    drop((StartFailure::in_log(text, true), isolate_nodes(text.as_bytes())));
    drop(UnitOptions::parse(&text.split('\0').collect::<Vec<_>>()).value("dir"));
    drop(census::count(&[text.to_owned()]));
    let view = View::parse(text);
    drop((view.myself(), view.masters()));
    if let Ok(hello) = text.parse::<Hello>() {
        let told: Result<Hello, ()> = hello.with_master(&hello.master, hello.config_epoch).parse();
        assert!(told.is_ok_and(|told| told.master == hello.master && told.is_told), "{text:?}");
    }
}
