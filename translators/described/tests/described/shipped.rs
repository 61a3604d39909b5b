//! Tests that every description can decode its captured traffic.

use crate::captures::{captured, descriptions, read};

#[test]
fn every_description_reads_its_captures() {
    for file in descriptions() {
        let protocol = read(&file);
        assert!(!captured(&file, &protocol).is_empty(), "{} has no captures", file.display());
    }
}
