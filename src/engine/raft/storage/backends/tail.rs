//! Reads `log.tail`, the file in which releases up to 0.2 kept the newest batches. The engine reads
//! this file only to move those batches into the database.
//!
//! The file consists of segments of 4 MiB, in any order. A segment holds one *frame* per batch, and
//! each frame begins at a page boundary. The frames in a segment have consecutive batch numbers and
//! the same random salt. Any other bytes in a segment are left over from an earlier use of that
//! segment.

use std::{collections::BTreeSet, fs::File, io, os::unix::fs::FileExt, path::PathBuf};

use bytes::{Buf, Bytes};

use super::{
    Flaw, Mark, Write,
    sync_marker::{STAMP_BYTES, read_stamp},
};
use crate::storage::paths::Paths;

/// The size of a segment. Older releases began to use a tail file only once the file was at least
/// one segment long.
pub const SEGMENT_BYTES: usize = 4 << 20;
const PAGE_BYTES: usize = 4096;
/// The size of a frame's header: format and version (4 bytes), length of the writes (4), batch
/// number (8), salt (8), checksum (4).
const HEADER_BYTES: usize = 28;

/// The batches in `log.tail` that are newer than the database's last batch.
pub struct Tail {
    file: File,
    pub path: PathBuf,
    /// The number of the database's last batch.
    after: u64,
    /// The segments that hold batches newer than `after`, ordered by batch number.
    segments: Vec<u64>,
    /// The number of the log's last batch, in the tail or in the database.
    pub last: u64,
    /// The log ids that are stored in the tail's frames.
    pub ids: BTreeSet<u64>,
}

struct Frame {
    number: u64,
    salt: u64,
    body: Bytes,
    /// The log's id, if it is stored at the end of the frame's last page.
    id: Option<u64>,
}

impl Tail {
    /// Opens the tail beside a database whose last batch has the number `after`. Returns `None` if
    /// there is no tail. The file must be synced: if a power cut interrupts the move into the
    /// database, the next start must find the same frames again.
    ///
    /// # Errors
    /// A [`Flaw`] if the batch numbers have a gap, or an I/O error from the disk.
    pub fn open(paths: &Paths, after: u64) -> io::Result<Option<Self>> {
        let path = paths.tail();
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let count = file.metadata()?.len() / SEGMENT_BYTES as u64;
        let mut tail = Self { file, path, after, segments: Vec::new(), last: after, ids: BTreeSet::new() };
        let mut runs = Vec::new();
        for segment in 0..count {
            let frames = tail.frames(segment)?;
            tail.ids.extend(frames.iter().filter_map(|frame| frame.id));
            let first = frames.iter().find(|frame| frame.number > after);
            runs.extend(first.zip(frames.last()).map(|(first, last)| (first.number, last.number, segment)));
        }
        runs.sort_unstable();
        for (first, last, segment) in runs {
            if first != tail.last + 1 {
                let what = format!("it continues with batch {first}, but the log before ends with batch {}", tail.last);
                return Err(Flaw::new(&tail.path, &what).into());
            }
            tail.last = last;
            tail.segments.push(segment);
        }
        Ok((count > 0).then_some(tail))
    }

    /// Reads the writes that the database lacks, in order, one segment at a time.
    pub fn writes(&self) -> impl Iterator<Item = io::Result<Vec<Write>>> {
        self.segments.iter().map(|segment| {
            let mut writes = Vec::new();
            for Frame { number, mut body, .. } in self.frames(*segment)? {
                while number > self.after && body.has_remaining() {
                    let unknown = || Flaw::new(&self.path, &format!("batch {number} holds an unknown write"));
                    writes.push(take_write(&mut body).ok_or_else(unknown)?);
                }
            }
            Ok(writes)
        })
    }

    /// Reads a segment's frames, and stops at the first frame that doesn't continue the sequence.
    fn frames(&self, segment: u64) -> io::Result<Vec<Frame>> {
        let mut bytes = vec![0; SEGMENT_BYTES];
        self.file.read_exact_at(&mut bytes, segment * SEGMENT_BYTES as u64)?;
        let (mut rest, mut frames) = (Bytes::from(bytes), Vec::<Frame>::new());
        while let Some(frame) = take_frame(&mut rest)
            && frames.last().is_none_or(|last| (frame.number, frame.salt) == (last.number + 1, last.salt))
        {
            frames.push(frame);
        }
        Ok(frames)
    }
}

/// Parses the frame at the front of `rest`, and advances `rest` past the frame's pages. Returns
/// `None` if no intact frame begins there.
fn take_frame(rest: &mut Bytes) -> Option<Frame> {
    let mut header = rest.strip_prefix(b"RFT\x02").or_else(|| rest.strip_prefix(b"RFT\x01"))?;
    // `rest` consists of whole pages, so the header is complete.
    let (length, number, salt, sum) = (header.get_u32(), header.get_u64(), header.get_u64(), header.get_u32());
    let end = HEADER_BYTES + length as usize;
    let mut hasher = crc32fast::Hasher::new();
    [length.into(), number, salt].iter().for_each(|field| hasher.update(&field.to_be_bytes()));
    hasher.update(rest.get(HEADER_BYTES..end)?);
    if hasher.finalize() != sum {
        return None;
    }
    let pages = rest.split_to(end.next_multiple_of(PAGE_BYTES));
    let id = pages[end..].last_chunk::<STAMP_BYTES>().and_then(|stamp| read_stamp(stamp, &salt.to_be_bytes()));
    Some(Frame { number, salt, body: pages.slice(HEADER_BYTES..end), id })
}

fn take_write(body: &mut Bytes) -> Option<Write> {
    Some(match body.get_u8() {
        1 => Write::Append { index: body.try_get_u64().ok()?, record: take_bytes(body)? },
        2 => {
            let name = take_bytes(body)?;
            Write::Mark { mark: Mark::ALL.into_iter().find(|mark| mark.name() == name)?, value: take_bytes(body)? }
        }
        3 => Write::Truncate { from: body.try_get_u64().ok()? },
        4 => Write::Remove { indexes: body.try_get_u64().ok()?..body.try_get_u64().ok()? },
        _ => return None,
    })
}

fn take_bytes(body: &mut Bytes) -> Option<Bytes> {
    let length = body.try_get_u32().ok()? as usize;
    (length <= body.len()).then(|| body.split_to(length))
}
