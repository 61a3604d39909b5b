//! Fuzzes protocol descriptions, and the traffic of servers that use a described protocol.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| segue_described::fuzz(data));
