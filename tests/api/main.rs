//! Programs written against the Rust API of each release. They must compile and pass unchanged, so never edit them.

#![allow(deprecated, reason = "the programs use the names of their release")]

mod b21428e;
mod b21428e_paths;
mod eda57d5;
mod eda57d5_paths;
#[path = "pinned/39676a02.rs"]
#[rustfmt::skip]
mod pinned_39676a02;
#[path = "pinned/4e9183c9.rs"]
#[rustfmt::skip]
mod pinned_4e9183c9;
#[path = "pinned/595baa7e.rs"]
#[rustfmt::skip]
mod pinned_595baa7e;
#[path = "pinned/843f6dcc.rs"]
#[rustfmt::skip]
mod pinned_843f6dcc;
mod restored;
