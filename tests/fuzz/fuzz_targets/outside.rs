//! Input handling for the `answers` fuzz target.

use segue::{consensus::etcd, relay::stream_state, stores};

const UNTYPED_MESSAGE: u8 = 251;
const FROM_PROC: u8 = 252;
const SUPERVISORD_CONFIG: u8 = 253;
const FROM_ETCD: u8 = 254;
const SAVED_STREAM: u8 = 255;

/// Parses an input. Its first byte selects the source: even for a server, odd for a command.
pub fn read(data: &[u8]) {
    let Some((&from, answer)) = data.split_first() else { return };
    let text = || String::from_utf8_lossy(answer);
    match from {
        UNTYPED_MESSAGE => drop(segue_api::legacy::without_keys(&text())),
        FROM_PROC => segue_base::procfs::fuzz_text(&text()),
        SUPERVISORD_CONFIG => segue_hosts::supervisor::fuzz_config(answer),
        FROM_ETCD => etcd::fuzz_answer(answer),
        SAVED_STREAM => stream_state::fuzz_file(answer),
        _ if from & 1 == 0 => stores::redis::fuzz_answer(&text()),
        _ => stores::exec::fuzz_answer(&text()),
    }
}
