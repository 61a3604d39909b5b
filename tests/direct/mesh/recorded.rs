//! Tests the member-to-member requests in the seed corpus of the `mesh` fuzz target.

#[path = "../../fuzz/fuzz_targets/requests.rs"]
mod requests;

use std::{
    fs,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::atomic::AtomicU64,
    time::Duration,
};

use segue::{consensus::raft, upgrade::state::State};
use segue_lab::workspace;
use tokio::{runtime::Handle, task::block_in_place};

use super::lab::{Lab, STEP_TIME_MAX};
use crate::corpora;

/// The recorded requests, each with a substring of the expected response. The first request makes the member join a mesh.
const RECORDED: [(&str, &str); 7] = [
    ("append", "\"Success\""),
    ("vote", "\"vote_granted\""),
    ("snapshot", "{\"Ok\":{\"vote\""),
    ("hello", "\"voters\""),
    ("propose", "{\"not-leader\":{\"leader\":\"n2\"}}"),
    ("elect", "false"),
    ("report", ""),
];

fn post(address: SocketAddr, path: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let length = body.len();
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: x\r\n{headers}connection: close\r\ncontent-length: {length}\r\n\r\n"
    );
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(STEP_TIME_MAX)).unwrap();
    stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    answer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_serves_the_request_of_every_route_and_survives_damaged_ones() {
    let mut lab = Lab::new(3);
    let mut settings = lab.settings(0);
    // The member can't win the election, and gives up sooner.
    settings.mesh.election_timeout = Duration::from_millis(200);
    let member = raft::start::<State>(settings, &Handle::current()).await.unwrap();
    let (address, mesh) = (lab.address(0), AtomicU64::new(0));
    let call = |input: &[u8]| {
        let answer = requests::call(input, &mesh, |path, headers, body| post(address, path, headers, body));
        String::from_utf8(answer).unwrap()
    };
    block_in_place(|| {
        let folder = workspace().join("tests/fuzz/corpus/mesh");
        let serve_recorded = || {
            for (name, part) in RECORDED {
                let answer = call(&fs::read(folder.join(name)).unwrap());
                assert!(answer.starts_with("HTTP/1.1 200") && answer.contains(part), "{name}: {answer}");
            }
        };
        serve_recorded();
        for file in corpora::inputs("mesh") {
            // Shown only if the member does not answer.
            println!("{}", file.display());
            call(&fs::read(file).unwrap());
        }
        serve_recorded();
    });
    member.stop().await;
}
