//! Entry point of the fuzz target `carry`.

use std::time::Duration;

use segue_core::{
    Side,
    carry::{Carrier, Output, Pace, Part, Standing},
};

use super::RedisCarrier;

/// Interprets `data` as a series of events. A byte below 4 selects a control call from the relay; any other byte encodes the side
/// and length of the input chunk that follows it.
pub fn fuzz(mut data: &[u8]) {
    let mut carrier = RedisCarrier::default();
    if data.len() % 2 == 1 {
        carrier.stand_in();
    }
    let mut inputs = [Vec::new(), Vec::new()];
    while let Some((&event, rest)) = data.split_first() {
        let out = &mut Output::default();
        let now = Duration::from_millis(data.len() as u64);
        data = rest;
        match event {
            0 => carrier.set_pace([Pace::Normal, Pace::Urgent, Pace::Held][data.len() % 3]),
            1 => carrier.flush(out),
            2 => carrier.detach(),
            3 if matches!(carrier.standing(), Standing::Idle | Standing::Detached) => {
                match [None, Some(Part::Settings), Some(Part::Subscriptions)][data.len() % 3] {
                    None => carrier.attach(None, now, out),
                    Some(part) => {
                        // The rest of the input doubles as the standby's replies.
                        let _refused = carrier.replay(part).map(|mut replay| replay.replies.feed(data));
                        let _refused = carrier.withdrawal().map(|mut replay| replay.replies.feed(data));
                        carrier.attach_standby(part, None, now, out);
                    }
                }
            }
            _ => {
                let (piece, rest) = data.split_at(data.len().min(usize::from(event >> 1)));
                inputs[usize::from(event & 1)].extend_from_slice(piece);
                data = rest;
            }
        }
        for (side, input) in Side::BOTH.into_iter().zip(&mut inputs) {
            let taken = carrier.feed(side, input, now, out);
            input.drain(..taken);
        }
    }
}
