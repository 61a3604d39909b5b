//! Reassembles TCP streams incrementally from a packet capture file.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    fs::File,
    io::{self, BufRead, BufReader, Read},
    net::{IpAddr, SocketAddr},
    ops::ControlFlow,
    path::Path,
};

use etherparse::{EtherType, LaxNetSlice, LaxSlicedPacket, TcpSlice, TransportSlice};
use flate2::bufread::MultiGzDecoder;
use pcap_parser::{Block, Linktype, PcapBlockOwned, PcapError, create_reader};
use segue_core::Side;

/// Size of the packet read buffer, in bytes.
const PACKET_BYTES_MAX: usize = 1 << 20;
/// Maximum bytes of out-of-order segments to buffer, across all connections.
const EARLY_BYTES_MAX: usize = 64 << 20;
/// Estimated memory overhead of each buffered segment, on top of its payload.
const SEGMENT_OVERHEAD_BYTES: usize = 64;
const GZIP: [u8; 3] = [0x1f, 0x8b, 8];
/// Magic numbers of unsupported compression formats.
const COMPRESSED: [(&[u8], &str); 3] =
    [(b"\x28\xb5\x2f\xfd", "zstd"), (b"\xfd7zXZ\0", "xz"), (b"\x04\x22\x4d\x18", "lz4")];
/// Magic numbers of the capture formats: pcap with µs and ns timestamps in both byte orders, and pcapng.
const MARKS: [[u8; 4]; 5] = [
    [0xa1, 0xb2, 0xc3, 0xd4],
    [0xd4, 0xc3, 0xb2, 0xa1],
    [0xa1, 0xb2, 0x3c, 0x4d],
    [0x4d, 0x3c, 0xb2, 0xa1],
    [0x0a, 0x0d, 0x0d, 0x0a],
];

/// A TCP connection in a capture. A file of raw bytes is treated as a single connection with unknown endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Connection {
    /// The connection's sequence number, in order of first appearance in the capture.
    pub number: usize,
    /// The addresses of the dialer and the listener, if known.
    pub ends: Option<[SocketAddr; 2]>,
    /// Whether the capture includes the start of the connection.
    pub has_start: bool,
}

impl fmt::Display for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.ends.map_or(Ok(()), |[dialer, listener]| write!(f, "{dialer} -> {listener}"))
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// The next bytes sent by one side: a TCP segment's payload, or a chunk of a raw file.
    Sent(Side, &'a [u8]),
    /// A packet from this side is missing from the capture, so the rest of its stream is skipped.
    Gap(Side),
    Closed,
}

/// A callback for capture events. It returns `Break` to stop reading.
pub type Sink<'a> = &'a mut dyn FnMut(&Connection, Event<'_>) -> ControlFlow<()>;

/// Reads a capture and passes the events of each connection to `sink`, optionally filtered by `port`. A file that isn't a packet
/// capture is treated as raw bytes sent by `sender`. Returns true if the file is truncated.
///
/// # Errors
/// Fails if the file can't be read or the capture is corrupt.
pub fn read(file: &Path, sender: Side, port: Option<u16>, sink: Sink<'_>) -> Result<bool, String> {
    let unreadable = |error: io::Error| format!("cannot read {}: {error}", file.display());
    let mut stored = BufReader::new(File::open(file).map_err(unreadable)?);
    let start = stored.fill_buf().map_err(unreadable)?;
    if let Some((_, format)) = COMPRESSED.iter().find(|(mark, _)| start.starts_with(mark)) {
        return Err(format!("{} is compressed with {format}; decompress it, or use gzip", file.display()));
    }
    let bytes: Box<dyn Read + Send> =
        if start.starts_with(&GZIP) { Box::new(MultiGzDecoder::new(stored)) } else { Box::new(stored) };
    let mut is_cut = false;
    let mut input = BufReader::new(Filling { bytes, is_cut: &mut is_cut });
    let start = input.fill_buf().map_err(unreadable)?;
    if MARKS.iter().any(|mark| start.starts_with(mark)) {
        let mut streams = Streams { port, sink, open: HashMap::new(), count: 0, early_bytes: 0 };
        let is_packet_cut = streams
            .read(input)
            .map_err(|error| format!("cannot read the capture {}: {error}", file.display()))?;
        return Ok(is_packet_cut || is_cut);
    }
    let connection = Connection { number: 0, ends: None, has_start: true };
    loop {
        let bytes = input.fill_buf().map_err(unreadable)?;
        let length = bytes.len();
        let event = if bytes.is_empty() { Event::Closed } else { Event::Sent(sender, bytes) };
        if sink(&connection, event).is_break() || length == 0 {
            drop(input);
            return Ok(is_cut);
        }
        input.consume(length);
    }
}

/// A reader that fills each buffer as far as possible, and treats a truncated compressed file as EOF while setting `is_cut`.
struct Filling<'a> {
    bytes: Box<dyn Read + Send>,
    is_cut: &'a mut bool,
}

impl Read for Filling<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty() && !*self.is_cut) {
            match self.bytes.read(rest) {
                Ok(0) => break,
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => *self.is_cut = true,
                read => filled += read?,
            }
        }
        Ok(filled)
    }
}

struct Streams<'a> {
    port: Option<u16>,
    sink: Sink<'a>,
    /// The most recent connection for each address pair, keyed with the lower address first.
    open: HashMap<[SocketAddr; 2], Stream>,
    count: usize,
    early_bytes: usize,
}

struct Stream {
    connection: Connection,
    sent: [Sent; 2],
    is_closed: bool,
}

/// Reassembly state for one direction of a TCP connection.
#[derive(Default)]
struct Sent {
    /// Sequence number of the first byte.
    first: Option<u32>,
    /// Number of bytes delivered to the sink so far.
    passed: u64,
    /// Buffered out-of-order segments, keyed by stream offset.
    early: BTreeMap<u64, Vec<u8>>,
    /// The highest stream offset that the sender is known to have reached, even if earlier bytes are missing from the capture.
    seen: u64,
    has_finished: bool,
}

impl Streams<'_> {
    /// Processes every packet in the capture. Returns true if the last packet is truncated.
    fn read(&mut self, input: impl Read + Send) -> Result<bool, String> {
        let mut reader = create_reader(PACKET_BYTES_MAX, input).map_err(|error| error.to_string())?;
        let mut interfaces = Vec::new();
        let result = loop {
            let (length, block) = match reader.next() {
                Ok(next) => next,
                Err(PcapError::Incomplete(_)) => match reader.refill() {
                    Ok(()) => continue,
                    Err(error) => break Err(error.to_string()),
                },
                Err(PcapError::Eof) => break Ok(false),
                Err(PcapError::UnexpectedEof) => break Ok(true),
                Err(error) => break Err(error.to_string()),
            };
            let mut packet = None;
            match block {
                PcapBlockOwned::LegacyHeader(header) => interfaces = vec![header.network],
                PcapBlockOwned::NG(Block::SectionHeader(_)) => interfaces.clear(),
                PcapBlockOwned::NG(Block::InterfaceDescription(interface)) => {
                    interfaces.push(interface.linktype)
                }
                PcapBlockOwned::Legacy(it) => packet = Some((0, it.data, it.caplen)),
                PcapBlockOwned::NG(Block::EnhancedPacket(it)) => {
                    packet = Some((it.if_id, it.data, it.caplen))
                }
                PcapBlockOwned::NG(Block::SimplePacket(it)) => packet = Some((0, it.data, it.origlen)),
                PcapBlockOwned::NG(_) => {}
            }
            if let Some((interface, padded, bytes)) = packet
                && let Some(link) = interfaces.get(interface as usize)
                && self.packet(*link, padded.get(..bytes as usize).unwrap_or(padded)).is_break()
            {
                return Ok(false);
            }
            reader.consume(length);
        };
        let mut open: Vec<&mut Stream> = self.open.values_mut().collect();
        open.sort_by_key(|stream| stream.connection.number);
        let _stopped = open.into_iter().try_for_each(|stream| stream.close(self.sink, &mut self.early_bytes));
        result
    }

    /// Processes one packet, ignoring anything that isn't TCP.
    fn packet(&mut self, link: Linktype, data: &[u8]) -> ControlFlow<()> {
        let Some(LaxSlicedPacket { net: Some(net), transport: Some(TransportSlice::Tcp(tcp)), .. }) =
            slice(link, data)
        else {
            return ControlFlow::Continue(());
        };
        let [from, to]: [IpAddr; 2] = match &net {
            LaxNetSlice::Ipv4(ip) => {
                [ip.header().source_addr().into(), ip.header().destination_addr().into()]
            }
            LaxNetSlice::Ipv6(ip) => {
                [ip.header().source_addr().into(), ip.header().destination_addr().into()]
            }
            LaxNetSlice::Arp(_) => return ControlFlow::Continue(()),
        };
        let from = SocketAddr::new(from, tcp.source_port());
        let to = SocketAddr::new(to, tcp.destination_port());
        if self.port.is_none_or(|port| [from.port(), to.port()].contains(&port)) {
            self.segment(from, to, &tcp)
        } else {
            ControlFlow::Continue(())
        }
    }

    fn segment(&mut self, from: SocketAddr, to: SocketAddr, tcp: &TcpSlice<'_>) -> ControlFlow<()> {
        let key = [from.min(to), from.max(to)];
        let dials = tcp.syn() && !tcp.ack();
        let sequence = tcp.sequence_number().wrapping_add(tcp.syn().into());
        // The same ports may serve another connection later.
        if dials
            && self.open.get(&key).is_some_and(|known| known.sent[0].first != Some(sequence))
            && let Some(mut earlier) = self.open.remove(&key)
        {
            earlier.close(self.sink, &mut self.early_bytes)?;
        }
        let stream = self.open.entry(key).or_insert_with(|| {
            let is_dialer = match self.port {
                _ if tcp.syn() => dials,
                Some(port) => to.port() == port,
                None => from.port() > to.port(),
            };
            self.count += 1;
            let ends = Some(if is_dialer { [from, to] } else { [to, from] });
            let connection = Connection { number: self.count, ends, has_start: tcp.syn() };
            Stream { connection, sent: Default::default(), is_closed: false }
        });
        let is_dialer = stream.connection.ends.is_some_and(|[dialer, _]| dialer == from);
        let side = if is_dialer { Side::Dialer } else { Side::Listener };
        if stream.is_closed || tcp.payload().is_empty() && !tcp.syn() && !tcp.fin() {
            return ControlFlow::Continue(());
        }
        let connection = &stream.connection;
        let sent = &mut stream.sent[usize::from(!is_dialer)];
        sent.has_finished |= tcp.fin();
        sent.take(sequence, tcp.payload(), &mut self.early_bytes, |bytes| {
            (self.sink)(connection, Event::Sent(side, bytes))
        })?;
        if stream.sent.iter().all(|sent| sent.has_finished && sent.passed == sent.seen) {
            stream.close(self.sink, &mut self.early_bytes)
        } else {
            ControlFlow::Continue(())
        }
    }
}

/// Strips the link-layer header and parses the rest of the packet. Returns `None` if the packet can't be parsed.
fn slice(link: Linktype, data: &[u8]) -> Option<LaxSlicedPacket<'_>> {
    let behind = |type_at: usize, header: usize| {
        let ether_type = data.get(type_at..type_at + 2)?.try_into().ok().map(u16::from_be_bytes)?;
        Some(LaxSlicedPacket::from_ether_type(EtherType(ether_type), data.get(header..)?))
    };
    match link {
        Linktype::ETHERNET => LaxSlicedPacket::from_ethernet(data).ok(),
        Linktype::LINUX_SLL => behind(14, 16),
        Linktype::LINUX_SLL2 => behind(0, 20),
        Linktype::NULL | Linktype::LOOP => LaxSlicedPacket::from_ip(data.get(4..)?).ok(),
        _ => LaxSlicedPacket::from_ip(data).ok(),
    }
}

impl Stream {
    fn close(&mut self, sink: Sink<'_>, early_bytes: &mut usize) -> ControlFlow<()> {
        if std::mem::replace(&mut self.is_closed, true) {
            return ControlFlow::Continue(());
        }
        for (side, sent) in
            Side::BOTH.into_iter().zip(&mut self.sent).filter(|(_, sent)| sent.passed < sent.seen)
        {
            *early_bytes -= std::mem::take(&mut sent.early).values().map(|bytes| cost(bytes)).sum::<usize>();
            sink(&self.connection, Event::Gap(side))?;
        }
        sink(&self.connection, Event::Closed)
    }
}

impl Sent {
    /// Buffers a segment and delivers any bytes that are now contiguous. Retransmitted bytes are skipped.
    fn take(
        &mut self,
        sequence: u32,
        payload: &[u8],
        early_bytes: &mut usize,
        mut pass: impl FnMut(&[u8]) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        // Sequence numbers wrap around, so only their distance tells which comes first.
        let next = self.first.get_or_insert(sequence).wrapping_add(self.passed as u32);
        let distance = i64::from(sequence.wrapping_sub(next).cast_signed());
        let payload = payload.get(usize::try_from(-distance).unwrap_or_default()..).unwrap_or_default();
        let offset = self.passed + u64::try_from(distance).unwrap_or_default();
        if payload.is_empty() {
            return ControlFlow::Continue(());
        }
        self.seen = self.seen.max(offset + payload.len() as u64);
        if *early_bytes < EARLY_BYTES_MAX || offset == self.passed {
            let waiting = self.early.entry(offset).or_insert_with(|| {
                *early_bytes += SEGMENT_OVERHEAD_BYTES;
                Vec::new()
            });
            let more = payload.get(waiting.len()..).unwrap_or_default();
            *early_bytes += more.len();
            waiting.extend_from_slice(more);
        }
        while let Some(due) = self.early.first_entry().filter(|first| *first.key() <= self.passed) {
            let (offset, bytes) = due.remove_entry();
            *early_bytes -= cost(&bytes);
            if let Some(new @ [_, ..]) = bytes.get((self.passed - offset) as usize..) {
                self.passed += new.len() as u64;
                pass(new)?;
            }
        }
        ControlFlow::Continue(())
    }
}

fn cost(segment: &[u8]) -> usize {
    segment.len() + SEGMENT_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use etherparse::PacketBuilder;

    use super::*;

    const DIALER: ([u8; 4], u16) = ([10, 0, 0, 1], 40_000);
    const LISTENER: ([u8; 4], u16) = ([10, 0, 0, 2], 9420);

    fn packet(from: ([u8; 4], u16), to: ([u8; 4], u16), sequence: u32, syn: bool, data: &[u8]) -> Vec<u8> {
        let builder = PacketBuilder::ipv4(from.0, to.0, 64).tcp(from.1, to.1, sequence, 1000);
        let builder = match (syn, from == DIALER) {
            (true, true) => builder.syn(),
            (true, false) => builder.syn().ack(0),
            (false, _) => builder.ack(0),
        };
        let mut packet = Vec::new();
        builder.write(&mut packet, data).unwrap();
        packet
    }

    /// Builds a pcap file from raw IP packets.
    fn capture(packets: &[Vec<u8>]) -> Vec<u8> {
        let mut capture =
            vec![0xd4, 0xc3, 0xb2, 0xa1, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255, 0, 0, 101, 0, 0, 0];
        for packet in packets {
            let length = u32::try_from(packet.len()).unwrap().to_le_bytes();
            capture.extend([0; 8].iter().chain(&length).chain(&length));
            capture.extend(packet);
        }
        capture
    }

    /// Parses a capture file, and returns its events as text and whether the file is truncated.
    fn events(content: &[u8], port: Option<u16>) -> Result<(Vec<String>, bool), String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        let mut found = Vec::new();
        let is_cut = read(file.path(), Side::Listener, port, &mut |connection, event| {
            found.push(match event {
                Event::Sent(side, bytes) => format!("{side} {}", bytes.escape_ascii()),
                Event::Gap(side) => format!("{side} gap"),
                Event::Closed => format!("closed {connection} {}", connection.has_start),
            });
            ControlFlow::Continue(())
        })?;
        Ok((found, is_cut))
    }

    #[test]
    fn segments_are_reordered_and_retransmissions_skipped() {
        let last = u32::MAX;
        let packets = [
            packet(DIALER, LISTENER, last - 2, true, b""),
            packet(LISTENER, DIALER, 7, true, b""),
            packet(DIALER, LISTENER, 0, false, b"cdefg"),
            packet(DIALER, LISTENER, last - 1, false, b"abc"),
            // A second interface has seen the start as well.
            packet(DIALER, LISTENER, last - 2, true, b""),
            packet(DIALER, LISTENER, last - 1, false, b"abc"),
            packet(LISTENER, DIALER, 8, false, b"x"),
            packet(DIALER, LISTENER, 50, false, b"after a gap"),
            packet(DIALER, LISTENER, 900, true, b""),
            packet(DIALER, LISTENER, 901, false, b"again"),
        ];
        let closed = "closed 10.0.0.1:40000 -> 10.0.0.2:9420 true";
        let expected =
            ["dialer abc", "dialer defg", "listener x", "dialer gap", closed, "dialer again", closed];
        assert_eq!(events(&capture(&packets), None).unwrap().0, expected);
    }

    #[test]
    fn segments_wait_for_an_earlier_one_up_to_the_limit() {
        for (waiting, passed) in [(EARLY_BYTES_MAX - 1, 3), (EARLY_BYTES_MAX, 2)] {
            let (mut sent, mut early_bytes) = (Sent::default(), waiting);
            for sequence in [0, 2, 1] {
                let _passed = sent.take(sequence, b"x", &mut early_bytes, |_| ControlFlow::Continue(()));
            }
            assert_eq!((sent.passed, sent.seen, early_bytes), (passed, 3, waiting));
        }
    }

    #[test]
    fn a_port_selects_connections_and_identifies_the_listener() {
        let packets = capture(&[
            packet(LISTENER, DIALER, 5, false, b"reply"),
            packet(DIALER, ([10, 0, 0, 2], 22), 5, false, b"other"),
        ]);
        assert_eq!(
            events(&packets, Some(9420)).unwrap().0,
            ["listener reply", "closed 10.0.0.1:40000 -> 10.0.0.2:9420 false"]
        );
        assert_eq!(events(&packets, None).unwrap().0.len(), 4);
    }

    #[test]
    fn a_file_is_read_up_to_where_it_is_cut_off_with_or_without_gzip() {
        let plain = capture(&[
            packet(DIALER, LISTENER, 5, false, b"whole"),
            packet(DIALER, LISTENER, 10, false, b"cut"),
        ]);
        let mut compressed = Vec::new();
        flate2::read::GzEncoder::new(&plain[..], flate2::Compression::none())
            .read_to_end(&mut compressed)
            .unwrap();
        for (file, trailer) in [(plain, 0), (compressed, 8)] {
            assert!(matches!(events(&file, None), Ok((found, false)) if found[1] == "dialer cut"));
            let (found, is_cut) = events(&file[..file.len() - trailer - 2], None).unwrap();
            assert_eq!((&*found[0], found.len(), is_cut), ("dialer whole", 2, true));
            for length in 0..file.len() {
                drop(events(&file[..length], None));
            }
        }
    }

    #[test]
    fn other_files_are_the_bytes_of_one_end() {
        assert_eq!(events(b"raw bytes", None).unwrap().0, ["listener raw bytes", "closed  true"]);
        assert!(events(b"\x28\xb5\x2f\xfd...", None).unwrap_err().contains("compressed with zstd"));
    }
}
