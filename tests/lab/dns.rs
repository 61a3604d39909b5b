//! A minimal DNS client that queries one server for a name's IPv4 addresses.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
/// Maximum size of a DNS response over UDP, unless the client advertises a larger buffer.
const ANSWER_BYTES_MAX: usize = 512;
const HEADER_BYTES: usize = 12;
/// The encoded query type and class: A and IN.
const A_IN: [u8; 4] = [0, 1, 0, 1];

/// A DNS name, and the server to query for it.
#[derive(Clone, Debug)]
pub struct Name {
    pub name: String,
    pub server: SocketAddr,
}

impl Name {
    /// Resolves the name to a possibly empty list of addresses.
    ///
    /// # Errors
    /// The server doesn't respond, or its response is malformed.
    pub fn addresses(&self) -> Result<Vec<Ipv4Addr>> {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.connect(self.server)?;
        socket.set_read_timeout(Some(ANSWER_TIME_MAX))?;
        let question = self.question();
        // Header: any ID, recursion desired, one question.
        socket.send(&[&[7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0], &*question].concat())?;
        let mut answer = [0; ANSWER_BYTES_MAX];
        let length = socket.recv(&mut answer).with_context(|| format!("no answer from {}", self.server))?;
        let answer = answer.get(..length).unwrap_or_default();
        let records = answer.get(HEADER_BYTES + question.len()..);
        let count = answer.get(6..8).map(|count| u16::from_be_bytes([count[0], count[1]]));
        parse(records.unwrap_or_default(), count.unwrap_or_default())
    }

    fn question(&self) -> Vec<u8> {
        let labels = self.name.split('.').filter(|label| !label.is_empty());
        let labels = labels.flat_map(|label| [&[label.len() as u8], label.as_bytes()].concat());
        labels.chain([0]).chain(A_IN).collect()
    }
}

/// Extracts the addresses from the first `count` records of a response.
fn parse(mut records: &[u8], count: u16) -> Result<Vec<Ipv4Addr>> {
    let mut found = Vec::new();
    for _ in 0..count {
        // A record begins with its name, which ends with a 0 or with a reference of two bytes to an earlier one.
        let end =
            records.iter().position(|byte| *byte == 0 || *byte >= 0xc0).context("the answer is cut off")?;
        let name = end + if records[end] == 0 { 1 } else { 2 };
        // Then come type and class, four bytes of time to live, and two with the length of the data.
        let (head, rest) = records.split_at_checked(name + 10).context("the answer is cut off")?;
        let length = usize::from(u16::from_be_bytes([head[name + 8], head[name + 9]]));
        let (data, rest) = rest.split_at_checked(length).context("the answer is cut off")?;
        if head[name..].starts_with(&A_IN) {
            ensure!(data.len() == 4, "an address of {} bytes", data.len());
            found.push(Ipv4Addr::new(data[0], data[1], data[2], data[3]));
        }
        records = rest;
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_behind_other_records() {
        let name = Name { name: "a.bc.".to_owned(), server: "127.0.0.1:53".parse().unwrap() };
        assert_eq!(name.question(), b"\x01a\x02bc\0\0\x01\0\x01");
        let alias = b"\xc0\x0c\0\x05\0\x01\0\0\0\x05\0\x04\x01x\xc0\x0e";
        let address = b"\x01x\xc0\x0e\0\x01\0\x01\0\0\0\x05\0\x04\x0a\x4d\0\x02";
        let records = [&alias[..], address].concat();
        assert_eq!(parse(&records, 2).unwrap(), [Ipv4Addr::new(10, 77, 0, 2)]);
        assert!(parse(&records[..records.len() - 1], 2).is_err() && parse(&records, 3).is_err());
    }
}
