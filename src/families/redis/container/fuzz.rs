//! Entry point of the fuzz target `answers`.

use crate::{ServerCommand, inject, pods::admission::quantity};

/// Feeds `text` to every parser of server replies, and to the parsers of container commands, manifests and resource quantities.
pub fn fuzz_answer(text: &str) {
    segue_family_redis::fuzz_answer(text);
    let words: Vec<_> = text.split('\0').map(Into::into).collect();
    // Only words that specify no file, so that nothing is read.
    if !text.contains(['/', '.']) {
        drop(ServerCommand::parse_with_script(&words, "/nowhere".as_ref()));
    }
    drop((inject::filter(text, "segue", false), quantity(text)));
}
