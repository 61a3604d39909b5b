use bytes::BytesMut;
use segue_core::{FaultKind, Limits, Loss, LossPolicy, Release};

use super::{Ending, Manifest, Rewriter};

const LIMITS: Limits = Limits { held_bytes_max: 4 << 10, handshake_bytes_max: 512, offset_marks_max: 8 };

/// Target releases for the rewriter. Each fuzz input uses only one, because creating a rewriter evaluates all rules.
const RELEASES: [(u16, u16); 4] = [(5, 0), (6, 2), (7, 0), (8, 2)];

/// Fuzzes the AOF rewriter. `data` is parsed both as a manifest and as a series of AOF files. Its first byte is the file
/// separator, and also selects the release and the loss policy.
///
/// # Panics
///
/// If the output depends on how the input is split, or if the retained output is not itself a valid AOF.
pub fn fuzz(data: &[u8]) {
    if let Ok(manifest) = Manifest::parse(data) {
        let text = manifest.text();
        assert!(text.is_empty() || Manifest::parse(text.as_bytes()).is_ok(), "{text}");
    }
    let Some((&border, data)) = data.split_first() else { return };
    let files: Vec<_> = data.split(|byte| *byte == border).collect();
    let Some((major, minor)) = RELEASES.get(usize::from(border) % RELEASES.len()) else { return };
    let to = Release::new("redis", *major, *minor, None);
    let policy = if border & 4 == 0 { LossPolicy::Refuse } else { LossPolicy::Degrade };
    let whole = in_pieces(&files, usize::MAX, &to, policy);
    assert_eq!(in_pieces(&files, 1 + usize::from(border), &to, policy), whole);
    if let Ok((out, _)) = whole {
        let kept: Vec<&[u8]> = out.iter().map(|file| &**file).collect();
        assert!(in_pieces(&kept, usize::MAX, &to, policy).is_ok(), "{kept:?}");
    }
}

type Converted = (Vec<BytesMut>, Vec<Loss>);

/// Rewrites each file in chunks of `cut` bytes. The output for a truncated file is trimmed to the part that would be retained.
fn in_pieces(files: &[&[u8]], cut: usize, to: &Release, policy: LossPolicy) -> Result<Converted, FaultKind> {
    let from = Release::new("redis", 8, 0, None);
    let Some(mut rewriter) = Rewriter::new(&from, to, policy, LIMITS) else { unreachable!("both are known") };
    if files.len() == 1 {
        rewriter = rewriter.or_rdb();
    }
    let mut outs = Vec::new();
    let mut losses = Vec::new();
    for file in files {
        let mut input = BytesMut::new();
        let mut out = BytesMut::new();
        for piece in file.chunks(cut) {
            input.extend_from_slice(piece);
            rewriter.feed(&mut input, &mut out, &mut losses)?;
            assert!(input.len() <= LIMITS.held_bytes_max, "{} bytes left", input.len());
        }
        assert!(rewriter.whole().bytes <= rewriter.position());
        if let Ending::CutOff(kept) = rewriter.end_file(&input)? {
            assert!(kept.read_bytes <= file.len() as u64, "{kept:?}");
            let kept = usize::try_from(kept.written_bytes).unwrap_or(usize::MAX);
            assert!(kept <= out.len(), "{kept} of {} bytes", out.len());
            out.truncate(kept);
        }
        outs.push(out);
    }
    Ok((outs, losses))
}
