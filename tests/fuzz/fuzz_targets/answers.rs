//! Fuzzes the parsers for server replies, output of operator-supplied commands, etcd responses and saved stream files.
#![no_main]

mod outside;

libfuzzer_sys::fuzz_target!(|data: &[u8]| outside::read(data));
