//! Inputs of the fuzz target `answers`.

use segue::{consensus::etcd, relay::stream_state, stores};

const SUPERVISORD_CONFIG: u8 = 253;
const FROM_ETCD: u8 = 254;
const SAVED_STREAM: u8 = 255;

/// Reads an input, whose first byte selects where it comes from: a server if it is even, a command if it is odd.
pub fn read(data: &[u8]) {
    let Some((&from, answer)) = data.split_first() else { return };
    let text = || String::from_utf8_lossy(answer);
    match from {
        SUPERVISORD_CONFIG => segue_hosts::supervisor::fuzz_config(answer),
        FROM_ETCD => etcd::fuzz_answer(answer),
        SAVED_STREAM => stream_state::fuzz_file(answer),
        _ if from & 1 == 0 => stores::redis::fuzz_answer(&text()),
        _ => stores::exec::fuzz_answer(&text()),
    }
}
