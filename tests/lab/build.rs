//! Builds the sidecar for tests and benchmarks.

use std::path::PathBuf;

use anyhow::Result;
pub use segue_release::build::sidecar;
use segue_release::build::{STATIC, build};

/// Builds the sidecar from the libraries already compiled for the demo, and returns its path.
pub fn demo_sidecar() -> Result<PathBuf> {
    // Selecting an example enables the features of the tests, so nothing is compiled a second time.
    build("build", &["--bin", "segue", "--example", "demo"])
}

/// Builds a statically linked sidecar from the libraries already compiled for the tests.
pub fn static_test_sidecar() -> Result<PathBuf> {
    build("rustc", &[&["--profile", "test", "--example", "pod-segue"], STATIC].concat())
}
