//! `segue protocol decode`: streams through a capture and prints its messages.

use std::{collections::BTreeMap, ops::ControlFlow};

use segue_core::Side;
use segue_described::{Decoded, Decoder, Described, Remark};
use serde_json::json;

use super::{
    DecodeArgs,
    capture::{self, Connection, Event},
    read, taken_for,
};
use crate::cli::{Failure, print, print_more};

/// Size of the window, in bytes, that is searched for the first message boundary when a capture starts mid-connection.
const SEARCHED_BYTES: usize = 8 << 20;
/// Maximum bytes buffered while searching for message boundaries, across all connections.
const HELD_BYTES_MAX: usize = 64 << 20;
/// Output is flushed once this many bytes of text have accumulated.
const PRINTED_BYTES: usize = 64 << 10;

pub(super) fn run(args: &DecodeArgs) -> Result<(), Failure> {
    let described = read(&args.file)?;
    if let Some(release) = &args.release
        && let Some(known) = taken_for(&described, release)?
        && !args.json
    {
        print(&format!("{release} is taken for {known}\n"))?;
    }
    let output = Output { is_json: args.json, ..Output::default() };
    let mut decoding = Decoding { described: &described, args, open: BTreeMap::new(), held_bytes: 0, output };
    let mut printed = Ok(ControlFlow::Continue(()));
    let read = capture::read(&args.capture, args.sender, args.port, &mut |connection, event| {
        decoding.take(connection, event);
        if decoding.output.text.len() >= PRINTED_BYTES {
            printed = print_more(&std::mem::take(&mut decoding.output.text));
        }
        printed.as_ref().map_or(ControlFlow::Break(()), |flow| *flow)
    });
    if printed?.is_break() {
        return Ok(());
    }
    let mut output = decoding.output;
    let file = args.capture.display();
    if read == Ok(true) {
        output.note(None, None, &format!("{file} is truncated; the capture may still be running"));
    }
    if output.late_starts > 0 {
        eprintln!(
            "segue: {file} begins in the middle of {} streams; their first packets appear to start a message",
            output.late_starts
        );
    }
    let port = args.port.map(|port| format!(" to port {port}")).unwrap_or_default();
    let failure = match read {
        Err(error) => error,
        Ok(_) if output.has_messages => return print(&output.text),
        Ok(_) if output.has_connections => format!("{file} holds no message that could be read"),
        Ok(_) => format!("{file} holds no connection{port}"),
    };
    if args.json {
        output.note(None, None, &failure);
    }
    print(&output.text)?;
    Err(Failure::failed(failure))
}

struct Decoding<'a> {
    described: &'a Described,
    args: &'a DecodeArgs,
    open: BTreeMap<usize, Box<Link<'a>>>,
    held_bytes: usize,
    output: Output,
}

/// Decoding state for one connection.
struct Link<'a> {
    connection: Connection,
    decoder: Decoder<'a>,
    /// For each side of the connection, the number of bytes skipped while searching for the first message boundary. `None` once
    /// the boundary is known.
    skipped: [Option<usize>; 2],
    /// Segments buffered for the next message boundary search.
    held: Vec<(Side, Vec<u8>)>,
    held_bytes: usize,
}

impl Decoding<'_> {
    fn take(&mut self, connection: &Connection, event: Event<'_>) {
        if event == Event::Closed && connection.ends.is_some() && !self.open.contains_key(&connection.number)
        {
            return;
        }
        self.output.has_connections = true;
        let link = self.open.entry(connection.number).or_insert_with(|| {
            let decoder = Decoder::new(self.described, [self.args.release.as_ref(); 2]).hiding_secrets();
            let skipped = [(!connection.has_start).then_some(0); 2];
            Box::new(Link { connection: *connection, decoder, skipped, held: Vec::new(), held_bytes: 0 })
        });
        if let Event::Sent(from, bytes) = event {
            if link.skipped == [None; 2] {
                return link.feed(from, bytes, &mut self.output);
            }
            link.held.push((from, bytes.to_vec()));
            let cost = bytes.len() + size_of::<(Side, Vec<u8>)>();
            (link.held_bytes, self.held_bytes) = (link.held_bytes + cost, self.held_bytes + cost);
            if link.held_bytes < SEARCHED_BYTES && self.held_bytes < HELD_BYTES_MAX {
                return;
            }
        }
        self.held_bytes -= link.release(&mut self.output);
        match event {
            Event::Sent(..) if self.held_bytes >= HELD_BYTES_MAX / 2 => {
                self.open.values_mut().for_each(|link| self.held_bytes -= link.release(&mut self.output));
            }
            Event::Sent(..) => {}
            Event::Gap(from) => self.output.note(
                Some(connection),
                Some(from),
                "the capture lacks packets, so the rest is skipped",
            ),
            Event::Closed => {
                link.finish(&mut self.output);
                self.open.remove(&connection.number);
            }
        }
    }
}

impl Link<'_> {
    fn feed(&mut self, from: Side, bytes: &[u8], output: &mut Output) {
        // The second call reports what is wrong after the messages of the first.
        for bytes in [bytes, &[]] {
            match self.decoder.feed(from, bytes) {
                Ok(messages) if messages.is_empty() => return,
                Ok(messages) => messages.iter().for_each(|message| output.message(&self.connection, message)),
                Err(error) => return output.note(Some(&self.connection), Some(from), &error),
            }
        }
    }

    /// Decodes the buffered segments, starting at each side's first message boundary. Returns the number of buffered bytes freed.
    fn release(&mut self, output: &mut Output) -> usize {
        let held = std::mem::take(&mut self.held);
        let mut skipping = [0; 2];
        for (from, (skipped, skipping)) in
            Side::BOTH.into_iter().zip(self.skipped.iter_mut().zip(&mut skipping))
        {
            let Some(before) = *skipped else { continue };
            let mut bytes = Vec::new();
            let mut ends = Vec::new();
            for (_, segment) in held.iter().filter(|(side, _)| *side == from) {
                bytes.extend_from_slice(segment);
                ends.push(bytes.len());
            }
            let boundary = self.decoder.first_boundary(from, &bytes, &ends);
            *skipping = boundary.unwrap_or(bytes.len());
            *skipped = boundary.is_none().then_some(before + bytes.len());
            match boundary.map(|boundary| before + boundary) {
                Some(0) => output.late_starts += 1,
                Some(skipped) => {
                    let note = format!("{MID_STREAM}; the first {skipped} bytes are skipped");
                    output.note(Some(&self.connection), Some(from), &note);
                }
                None => {}
            }
        }
        for (from, segment) in held {
            let skipping = &mut skipping[usize::from(from == Side::Listener)];
            let skipped = segment.len().min(*skipping);
            *skipping -= skipped;
            self.feed(from, &segment[skipped..], output);
        }
        std::mem::take(&mut self.held_bytes)
    }

    fn finish(&self, output: &mut Output) {
        for (from, skipped) in Side::BOTH.into_iter().zip(self.skipped) {
            let note = match (skipped, self.decoder.rest(from)) {
                (Some(bytes @ 1..), _) => {
                    format!("{MID_STREAM}, and no message starts recognizably in its {bytes} bytes")
                }
                (_, bytes @ 1..) => format!("{bytes} bytes at the end are no complete message"),
                _ => continue,
            };
            output.note(Some(&self.connection), Some(from), &note);
        }
    }
}

const MID_STREAM: &str = "the capture begins in the middle of the connection";

#[derive(Default)]
struct Output {
    is_json: bool,
    /// Output that hasn't been printed yet.
    text: String,
    /// The number of the connection that the previous output line belongs to.
    connection: Option<usize>,
    has_connections: bool,
    has_messages: bool,
    /// Number of streams that were captured mid-connection but whose first segment appears to begin at a message boundary.
    late_starts: usize,
}

impl Output {
    fn message(&mut self, connection: &Connection, message: &Decoded) {
        self.has_messages = true;
        self.turn_to(connection);
        self.text += &if self.is_json { line_json(&connection.to_string(), message) } else { line(message) };
    }

    fn note(&mut self, connection: Option<&Connection>, from: Option<Side>, note: &str) {
        connection.into_iter().for_each(|connection| self.turn_to(connection));
        self.text += &match (self.is_json, connection.map(ToString::to_string), from) {
            (true, name, Some(from)) => {
                format!("{}\n", json!({ "connection": name, "from": from.label(), "error": note }))
            }
            (true, name, None) => format!("{}\n", json!({ "connection": name, "error": note })),
            (false, _, Some(from)) => format!("{from}: {note}\n"),
            (false, _, None) => format!("{note}\n"),
        };
    }

    fn turn_to(&mut self, connection: &Connection) {
        if self.connection.replace(connection.number) != Some(connection.number)
            && !self.is_json
            && connection.ends.is_some()
        {
            self.text += &format!("{connection}\n");
        }
    }
}

fn line(message: &Decoded) -> String {
    let Decoded { from, position, name, part, value, release, remarks, .. } = message;
    let part = part.as_ref().map(|part| format!(" behind it: {part}")).unwrap_or_default();
    let remarks: String = remarks.iter().map(|remark| format!("  {remark}\n")).collect();
    format!("{from} {position:>8} {release} {name}{part} {value}\n{remarks}")
}

fn line_json(connection: &str, message: &Decoded) -> String {
    let Decoded { from, position, bytes, name, part, value, release, remarks, .. } = message;
    let mut wrong_checksums = Vec::new();
    let mut undescribed = Vec::new();
    for remark in remarks {
        match remark {
            Remark::WrongChecksum { field, sent, computed } => {
                wrong_checksums.push(json!({ "field": field, "sent": sent, "content": computed }));
            }
            Remark::Undescribed { field, bytes } => {
                let bytes: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
                undescribed.push(json!({ "field": field, "bytes": bytes }));
            }
        }
    }
    let connection = Some(connection).filter(|name| !name.is_empty());
    let others = json!({
        "connection": connection,
        "from": from.label(),
        "position": position,
        "bytes": bytes,
        "release": release.to_string(),
        "message": name,
        "part": part,
        "wrong_checksums": wrong_checksums,
        "undescribed": undescribed,
    });
    // Spliced in as text, because parsing it would round floats.
    format!("{},\"value\":{}}}\n", others.to_string().strip_suffix('}').unwrap_or_default(), value.to_json())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::cli::Exit;

    const FILE: &str = "blockd";

    #[test]
    fn a_capture_without_messages_is_a_failure() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let args = |port| DecodeArgs {
            file: FILE.to_owned(),
            capture: file.path().to_owned(),
            release: None,
            sender: Side::Dialer,
            port,
            json: true,
        };
        // An incomplete message, and a capture of no packets.
        let header = [0xd4, 0xc3, 0xb2, 0xa1, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255, 0, 0, 1, 0, 0, 0];
        let cases = [
            (&b"\0\x02\0"[..], None, "holds no message that could be read"),
            (&header[..], Some(7000), "holds no connection to port 7000"),
        ];
        for (bytes, port, expected) in cases {
            std::fs::write(file.path(), bytes).unwrap();
            let failure = run(&args(port)).unwrap_err();
            assert_eq!(failure.exit, Exit::Failed);
            assert!(failure.message.ends_with(expected), "{}", failure.message);
        }
    }

    #[test]
    fn a_decoded_message_shows_what_is_wrong_with_it() {
        let described = read(FILE).map_err(|failure| failure.message).unwrap();
        // A hello of 2.0 with an empty name, a byte that nothing describes, and no checksum.
        let hello = [&[0, 1, 0, 0, 0, 1, 0, 0, 0, 4, 0, 20, 0, 9][..], &[0; 4]].concat();
        let messages = Decoder::new(&described, [None; 2]).feed(Side::Dialer, &hello).unwrap();
        let text = line(&messages[0]);
        assert!(text.contains("\n  `checksum`: checksum wrong: sent 0x0, content has 0x"), "{text}");
        let json: Value = serde_json::from_str(&line_json("", &messages[0])).unwrap();
        assert_eq!(json["undescribed"], json!([{ "field": "body", "bytes": "09" }]));
        assert_eq!(json["wrong_checksums"][0]["field"], "checksum");
        assert_eq!(json["value"]["body"]["version"], 20);
    }
}
