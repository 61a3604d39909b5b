//! Answers of servers, of the operator's own commands and of etcd, and the files in which streams are saved.
#![no_main]

mod outside;

libfuzzer_sys::fuzz_target!(|data: &[u8]| outside::read(data));
