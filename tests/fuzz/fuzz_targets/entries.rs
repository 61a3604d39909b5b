//! Fuzzes the agreed state by applying entries, one per line, as if other members had proposed them.
#![no_main]

use libfuzzer_sys::fuzz_target;
use segue::{
    consensus::StateMachine,
    upgrade::state::{Entry, State},
};

fuzz_target!(|data: &[u8]| {
    let mut state = State::default();
    for line in data.split(|byte| *byte == b'\n') {
        let Ok(entry) = serde_json::from_slice::<Entry>(line) else { continue };
        state.apply(entry);
    }
    let snapshot = serde_json::to_vec(&state).expect("the state can be written");
    let read: State = serde_json::from_slice(&snapshot).expect("the state can be read again");
    assert_eq!(read, state);
});
