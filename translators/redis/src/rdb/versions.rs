//! Parses and formats RDB version headers.
//!
//! | version | header | written by |
//! |---|---|---|
//! | 1 to 8 | `REDIS0001` to `REDIS0008` | Redis before 5.0 |
//! | 9 | `REDIS0009` | Redis 5.0, 6.0, 6.2 |
//! | 10 | `REDIS0010` | Redis 7.0 |
//! | 11 | `REDIS0011` | Redis 7.2, Valkey 7.2 to 8.1 |
//! | 12 | `REDIS0012` | Redis 7.4, 8.0, 8.2, Redict 7.3 |
//! | 13 | `REDIS0013` | Redis 8.6 |
//! | 14 | `REDIS0014` | Redis 8.8 |
//! | 15 | `REDIS0015` | Redis 8.10 |
//! | 17 | `REDIS0017` | Redis 8.12 |
//! | 80 | `VALKEY080` | Valkey 9.0, 9.1 |
//! | 81 | `VALKEY081` | Valkey 9.2 |
//!
//! The version number only determines whether a header is accepted; which items a server can load depends on its release. A DUMP
//! payload contains only the number, without the magic string.

use std::ops::RangeInclusive;

/// The numbering of types and opcodes in a snapshot. Since 9.0, some of Valkey's codes differ from those of Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codes {
    Redis,
    Valkey,
}

struct Header {
    codes: Codes,
    magic: &'static str,
    digits: usize,
    /// The RDB versions that the item table covers.
    versions: RangeInclusive<u16>,
}

const HEADERS: [Header; 2] = [
    Header { codes: Codes::Redis, magic: "REDIS", digits: 4, versions: 1..=17 },
    Header { codes: Codes::Valkey, magic: "VALKEY", digits: 3, versions: 80..=81 },
];

/// The start of a snapshot that Valkey 9.2 has compressed as a whole.
const COMPRESSED_MAGIC: &[u8] = b"VCS";

/// Size of an RDB header: the magic string plus the version digits.
pub const HEADER_BYTES: usize = 9;

/// Returns whether Segue can read an RDB or a DUMP payload of this version.
#[must_use]
pub fn reads(version: u16) -> bool {
    codes(version).is_some()
}

/// Returns whether an RDB of this version ends with a checksum.
pub fn has_checksum(version: u16) -> bool {
    const FIRST: u16 = 5;
    version >= FIRST
}

/// Returns the code numbering that an RDB version uses, or `None` if the version is unsupported.
pub fn codes(version: u16) -> Option<Codes> {
    HEADERS.iter().find(|header| header.versions.contains(&version)).map(|header| header.codes)
}

/// Parses the version from an RDB header, or returns an error message.
pub fn parse(header: &[u8; HEADER_BYTES]) -> Result<u16, String> {
    if header.starts_with(COMPRESSED_MAGIC) {
        return Err("Valkey has compressed the whole file, which Segue can't read; set `rdbcompression yes` on the server that \
                    wrote it, and run SAVE, or BGREWRITEAOF for an append-only file"
            .to_owned());
    }
    let form = HEADERS.iter().find_map(|form| Some((form, header.strip_prefix(form.magic.as_bytes())?)));
    let form =
        form.filter(|(form, digits)| digits.len() == form.digits && digits.iter().all(u8::is_ascii_digit));
    let Some((form, digits)) = form else {
        return Err(format!("\"{}\" is not the header of an RDB", header.escape_ascii()));
    };
    // Digits always form a number.
    let version = digits.iter().fold(0, |version, digit| 10 * version + u16::from(digit - b'0'));
    if form.versions.contains(&version) {
        return Ok(version);
    }
    let first = form.versions.start();
    let last = form.versions.end();
    Err(format!("{} version {version}; only versions {first} to {last} are known", form.magic))
}

/// Returns the RDB file header for `version`: the magic string followed by the version digits.
pub fn write(version: u16) -> String {
    let [redis, valkey] = &HEADERS;
    let form = if codes(version) == Some(Codes::Valkey) { valkey } else { redis };
    format!("{}{version:0digits$}", form.magic, digits = form.digits)
}

/// The RDB versions that a release accepts. Versions up to 79 belong to Redis, and 80 and above to Valkey.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Headers {
    redis_newest: u16,
    valkey_newest: Option<u16>,
}

impl Headers {
    /// The first Valkey-specific RDB version, which uses the `VALKEY` magic string.
    const VALKEY_FIRST: u16 = 80;

    pub const fn redis(newest: u16) -> Self {
        Self { redis_newest: newest, valkey_newest: None }
    }

    pub const fn valkey(redis_newest: u16, newest: u16) -> Self {
        Self { redis_newest, valkey_newest: Some(newest) }
    }

    /// Returns the RDB version that the release writes in its own snapshots.
    pub fn written(self) -> u16 {
        self.valkey_newest.unwrap_or(self.redis_newest)
    }

    /// Returns whether the release uses the Redis or the Valkey numbering of RDB types and opcodes.
    pub fn codes(self) -> Codes {
        if self.valkey_newest.is_some() { Codes::Valkey } else { Codes::Redis }
    }

    pub fn accept(self, version: u16) -> bool {
        version <= self.redis_newest
            || self.valkey_newest.is_some_and(|newest| (Self::VALKEY_FIRST..=newest).contains(&version))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compressed_file_is_refused_with_the_setting_to_change() {
        let error = parse(b"VCS\x01\x01\0\x01\x04\x22").unwrap_err();
        assert!(error.contains("`rdbcompression yes`"), "{error}");
    }

    #[test]
    fn headers_round_trip() {
        for (version, header) in
            [(1, b"REDIS0001"), (9, b"REDIS0009"), (15, b"REDIS0015"), (80, b"VALKEY080")]
        {
            assert_eq!(parse(header), Ok(version));
            assert_eq!(write(version).as_bytes(), header);
        }
        assert_eq!((codes(15), codes(80)), (Some(Codes::Redis), Some(Codes::Valkey)));
        for other in [0, 18, 79, 82] {
            assert!(!reads(other), "{other}");
        }
    }
}
