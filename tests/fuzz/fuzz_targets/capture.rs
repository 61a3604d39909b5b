//! Fuzzes the packet capture reader of `segue protocol decode`. The reader prints what it finds, so run with `-close_fd_mask=1`.
#![no_main]

use std::{fs, sync::LazyLock};

use libfuzzer_sys::fuzz_target;
use segue::cli::protocol::{self, DecodeArgs, ProtocolArgs, ProtocolCommand};
use segue_core::Side;
use tempfile::NamedTempFile;

fuzz_target!(|data: &[u8]| {
    static FILE: LazyLock<NamedTempFile> = LazyLock::new(|| NamedTempFile::new().expect("a file"));
    fs::write(FILE.path(), data).expect("the capture is written");
    let command = ProtocolCommand::Decode(DecodeArgs {
        file: "blockd".to_owned(),
        capture: FILE.path().to_owned(),
        release: None,
        sender: Side::Dialer,
        port: None,
        json: true,
    });
    // Most captures are damaged, or hold no message.
    let _refused = protocol::run(&ProtocolArgs { command });
});
