//! Converts listpacks to encodings that other releases can load.

use bytes::{BufMut, BytesMut};

use super::{
    encoding::{Damage, put_integer, put_number, put_string},
    layout::Packed,
    listpack::{Entries, Entry, Listpack},
    ziplist,
};

/// Converts a self-contained listpack, meaning one that needs no hash template. `memory` is a reusable scratch buffer for
/// building ziplists.
pub fn convert(kind: Packed, blob: &[u8], memory: &mut Vec<u8>, out: &mut BytesMut) -> Result<(), Damage> {
    let list = Listpack::parse(blob)?;
    match kind {
        Packed::Hash | Packed::SortedSet => groups(&list, 2)?,
        Packed::HashWithTtls => return put_hash(&list, out),
        Packed::HashAndTtls => return put_hash_2(&list, out),
        Packed::Set => return put_set(&list, 1, out),
        Packed::SetWithTtls => return put_set(&list, 2, out),
        Packed::ListNode => 0,
        Packed::TemplateValues | Packed::OwnTemplateValues => {
            return Err(Damage("values without their template"));
        }
    };
    put_ziplist(&list, kind == Packed::SortedSet, memory, out)
}

/// Returns whether any element of a listpack has a TTL. Each element consists of `width` entries, the last of which is the TTL.
pub fn has_ttl(blob: &[u8], width: usize) -> Result<bool, Damage> {
    for ttl in Listpack::parse(blob)?.entries().skip(width - 1).step_by(width) {
        if ttl? != Entry::Integer(0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Writes a plain `HASH` (a count, then field-value pairs) from a listpack of field-value-TTL triples, dropping the TTLs.
fn put_hash(list: &Listpack<'_>, out: &mut BytesMut) -> Result<(), Damage> {
    put_number(groups(list, 3)?, out);
    for (place, entry) in list.entries().enumerate() {
        let entry = entry?;
        if place % 3 < 2 {
            put_entry(entry, out);
        }
    }
    Ok(())
}

/// Writes Valkey's `HASH_2`: a count, then each field, value and TTL. The TTL is a little-endian `i64`, or −1 for none.
fn put_hash_2(list: &Listpack<'_>, out: &mut BytesMut) -> Result<(), Damage> {
    put_number(groups(list, 3)?, out);
    for (place, entry) in list.entries().enumerate() {
        match (place % 3, entry?) {
            (2, Entry::Integer(0)) => out.put_i64_le(-1),
            (2, Entry::Integer(ttl)) => out.put_i64_le(ttl),
            (2, Entry::Text(_)) => return Err(Damage("listpack: a TTL that is not a number")),
            (_, entry) => put_entry(entry, out),
        }
    }
    Ok(())
}

/// Writes a plain `SET` (a count, then the members). Each member is the first of a group of `width` listpack entries.
fn put_set(list: &Listpack<'_>, width: usize, out: &mut BytesMut) -> Result<(), Damage> {
    put_number(groups(list, width as u64)?, out);
    let mut entries = list.entries();
    while width == 1
        && let Some(text) = entries.next_short()
    {
        let end = out.len() + 1 + usize::from(text.len);
        out.extend_from_slice(&[text.len]);
        out.extend_from_slice(text.padded);
        out.truncate(end);
    }
    for (place, entry) in entries.enumerate() {
        let entry = entry?;
        if place % width == 0 {
            put_entry(entry, out);
        }
    }
    Ok(())
}

/// Writes the entries as a ziplist wrapped in an RDB string. If `has_scores` is set, every second entry is a sorted set score.
#[inline(never)]
fn put_ziplist(
    list: &Listpack<'_>,
    has_scores: bool,
    memory: &mut Vec<u8>,
    out: &mut BytesMut,
) -> Result<(), Damage> {
    let mut entries = list.entries();
    let mut ziplist = ziplist::Writer::new(memory, entries.bytes().len());
    if has_scores {
        while push_next(&mut entries, &mut ziplist)? {
            match entries.next().transpose()? {
                Some(Entry::Integer(score)) => ziplist.push_integer(score)?,
                Some(Entry::Text(score)) => ziplist.push_text(check_score(score)?)?,
                None => break,
            }
        }
    } else {
        ziplist.begin_with_shorts(&mut entries)?;
        while push_next(&mut entries, &mut ziplist)? {}
    }
    put_string(ziplist.finish()?, out);
    memory.truncate(KEPT_BYTES_MAX);
    memory.shrink_to(KEPT_BYTES_MAX);
    Ok(())
}

/// Moves the next entry to the ziplist. Returns false if there is none.
#[inline(always)]
fn push_next(entries: &mut Entries<'_>, ziplist: &mut ziplist::Writer<'_>) -> Result<bool, Damage> {
    if let Some(text) = entries.next_short() {
        return ziplist.push_short(text).map(|()| true);
    }
    match entries.next().transpose()? {
        Some(Entry::Integer(value)) => ziplist.push_integer(value).map(|()| true),
        Some(Entry::Text(text)) => ziplist.push_text(text).map(|()| true),
        None => Ok(false),
    }
}

/// Maximum size of the ziplist scratch buffer retained between conversions.
const KEPT_BYTES_MAX: usize = 1 << 20;

fn groups(list: &Listpack<'_>, width: u64) -> Result<u64, Damage> {
    let count = list.count()?;
    if count.is_multiple_of(width) { Ok(count / width) } else { Err(Damage("listpack: an incomplete group")) }
}

pub fn put_entry(entry: Entry<'_>, out: &mut BytesMut) {
    match entry {
        Entry::Integer(value) => put_integer(value, out),
        Entry::Text(text) => put_string(text, out),
    }
}

/// Size of the buffer, including the NUL terminator, into which older releases copy a text score before calling `strtod`.
const SCORE_BUFFER_BYTES: usize = 128;

fn check_score(score: &[u8]) -> Result<&[u8], Damage> {
    let text = std::str::from_utf8(score).ok().filter(|text| text.len() < SCORE_BUFFER_BYTES);
    let is_number = |score: f64| !score.is_nan();
    if text.and_then(|text| text.parse().ok()).is_some_and(is_number) {
        Ok(score)
    } else {
        Err(Damage("score is not a number"))
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{listpack::tests::write, ziplist::tests::read},
        *,
    };

    fn converted(kind: Packed, entries: &[Entry<'_>]) -> Result<BytesMut, Damage> {
        let mut out = BytesMut::new();
        convert(kind, &write(entries), &mut Vec::new(), &mut out).map(|()| out)
    }

    /// Converts a listpack to a ziplist and returns the ziplist's elements.
    fn repacked(kind: Packed, entries: &[Entry<'_>]) -> Vec<Vec<u8>> {
        let out = converted(kind, entries).unwrap();
        let (len, size) = super::super::encoding::number(&out).unwrap().unwrap();
        assert_eq!(len as usize, out.len() - size);
        read(&out[size..])
    }

    #[test]
    fn hash() {
        let entries = [Entry::Text(b"f"), Entry::Integer(300), Entry::Integer(7), Entry::Text(b"")];
        assert_eq!(repacked(Packed::Hash, &entries), [&b"f"[..], b"300", b"7", b""]);
        assert_eq!(converted(Packed::Hash, &entries[..3]), Err(Damage("listpack: an incomplete group")));
    }

    #[test]
    fn hash_with_ttls() {
        let entries = [
            [Entry::Text(b"f"), Entry::Text(b"v"), Entry::Integer(1_900_000_000_000)],
            [Entry::Text(b"g"), Entry::Text(b"w"), Entry::Integer(0)],
        ]
        .concat();
        assert_eq!(&converted(Packed::HashWithTtls, &entries).unwrap()[..], b"\x02\x01f\x01v\x01g\x01w");
        let with_ttls = [
            &b"\x02\x01f\x01v"[..],
            &1_900_000_000_000_i64.to_le_bytes(),
            b"\x01g\x01w",
            &(-1_i64).to_le_bytes(),
        ]
        .concat();
        assert_eq!(converted(Packed::HashAndTtls, &entries).unwrap()[..], with_ttls);
        assert_eq!(has_ttl(&write(&entries), 3), Ok(true));
        assert_eq!(has_ttl(&write(&entries[3..]), 3), Ok(false));
    }

    #[test]
    fn set() {
        let entries = [Entry::Text(b"one"), Entry::Integer(-1)];
        assert_eq!(&converted(Packed::Set, &entries).unwrap()[..], b"\x02\x03one\xc0\xff");
        let with_ttls = [Entry::Text(b"one"), Entry::Integer(0), Entry::Integer(-1), Entry::Integer(99)];
        assert_eq!(converted(Packed::SetWithTtls, &with_ttls), converted(Packed::Set, &entries));
        assert_eq!(
            (has_ttl(&write(&with_ttls), 2), has_ttl(&write(&with_ttls[..2]), 2)),
            (Ok(true), Ok(false))
        );
        assert!(converted(Packed::SetWithTtls, &with_ttls[..3]).is_err());
    }

    #[test]
    fn scores_of_a_sorted_set_keep_their_text() {
        let scores = ["0.1", "0.10000000000000001", "-0", "inf", "-inf", "1.7976931348623157e+308", "5e-324"];
        for score in scores {
            let entries = [Entry::Text(b"m"), Entry::Text(score.as_bytes())];
            assert_eq!(repacked(Packed::SortedSet, &entries), [b"m", score.as_bytes()]);
        }
        for score in [3, 9_007_199_254_740_993] {
            let entries = [Entry::Text(b"m"), Entry::Integer(score)];
            assert_eq!(repacked(Packed::SortedSet, &entries), [b"m", score.to_string().as_bytes()]);
        }
        let long = format!("0.{}", "1".repeat(SCORE_BUFFER_BYTES));
        for bad in [&b"nan"[..], b"", b"one", b"\xff", long.as_bytes()] {
            let entries = [Entry::Text(b"m"), Entry::Text(bad)];
            assert_eq!(converted(Packed::SortedSet, &entries), Err(Damage("score is not a number")));
        }
        // Only scores have to be numbers.
        assert_eq!(
            repacked(Packed::SortedSet, &[Entry::Text(b"nan"), Entry::Integer(1)]),
            [&b"nan"[..], b"1"]
        );
    }

    #[test]
    fn short_texts_of_every_length_keep_their_place_among_others() {
        let texts: Vec<_> =
            (0..70).chain([300, 5, 63, 0]).map(|len| vec![b'a' + (len % 26) as u8; len]).collect();
        let entries: Vec<_> = texts.iter().map(|text| Entry::Text(text)).collect();
        assert_eq!(repacked(Packed::ListNode, &entries), texts);
        assert_eq!(converted(Packed::SortedSet, &entries), Err(Damage("score is not a number")));
        let mut set = BytesMut::new();
        put_number(texts.len() as u64, &mut set);
        texts.iter().for_each(|text| put_string(text, &mut set));
        assert_eq!(converted(Packed::Set, &entries), Ok(set));
    }

    #[test]
    fn list_node() {
        let long = vec![b'x'; 300];
        let entries = [Entry::Text(&long), Entry::Integer(5), Entry::Text(b"a")];
        assert_eq!(repacked(Packed::ListNode, &entries), [&long[..], b"5", b"a"]);
    }
}
