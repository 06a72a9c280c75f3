//! Reads entries back from segments: adjacent ones with one call, and each is checked.

use std::{io, sync::Arc};

use bytes::Bytes;

use super::{
    frame::{BLOCK, Kind, UNREADABLE, parse_frame},
    group::RawEntry,
    segment::Segment,
    table::Slot,
};

/// Maximum bytes of a segment that are read at once, unless a single entry is larger.
const AT_ONCE: u64 = 1 << 20;

/// Maximum bytes between two entries that are still read with one call. They are padding, and
/// frames of other groups.
const GAP: u64 = 4 * BLOCK as u64;

/// Where an entry's payload is.
#[derive(Clone)]
enum Source {
    Memory(Bytes),
    Disk { segment: Arc<Segment>, at: u64, end: u64 },
}

/// An entry to read. It holds its segment, so that the file is not used again meanwhile.
#[derive(Clone)]
pub(super) struct Wanted {
    index: u64,
    term: u64,
    kind: u8,
    source: Source,
}

impl Wanted {
    /// # Panics
    /// If the entry is neither in memory nor on the disk. The cache keeps entries that are not
    /// written yet.
    pub fn new(index: u64, slot: &Slot, payload: Option<&Bytes>) -> Self {
        assert!(
            payload.is_none_or(|payload| payload.len() == slot.length as usize),
            "the cached payload of entry {index} belongs to its slot"
        );
        assert!(
            slot.segment.is_none() || slot.at as usize >= BLOCK,
            "entry {index} is located after its segment's header"
        );
        let source = match (payload, &slot.segment) {
            (Some(payload), _) => Source::Memory(payload.clone()),
            (None, Some(segment)) => Source::Disk {
                segment: segment.clone(),
                at: u64::from(slot.at),
                end: u64::from(slot.at) + slot.frame_bytes() as u64,
            },
            (None, None) => panic!("entry {index} is neither written nor in memory"),
        };
        Self { index, term: slot.term, kind: slot.kind, source }
    }
}

/// Entries that were looked up, but not read yet. So the disk can be read without the table's lock.
pub struct Found {
    group: u32,
    wanted: Vec<Wanted>,
}

impl Found {
    pub(super) fn new(group: u32, wanted: Vec<Wanted>) -> Self {
        Self { group, wanted }
    }

    /// Whether some of them have to be read from the disk.
    #[must_use]
    pub fn on_disk(&self) -> bool {
        self.wanted.iter().any(|wanted| matches!(wanted.source, Source::Disk { .. }))
    }

    /// Reads them.
    ///
    /// # Errors
    /// A disk error, or damaged data. A wrong entry is never returned.
    pub fn read(self) -> io::Result<Vec<RawEntry>> {
        for Wanted { index, kind, source, .. } in &self.wanted {
            if let Source::Disk { segment, .. } = source
                && kind & UNREADABLE != 0
            {
                let what = format!("entry {index} of group {} is damaged", self.group);
                let error = io::Error::new(io::ErrorKind::InvalidData, what);
                segment.note_failure(&error);
                return Err(error);
            }
        }
        entries(self.group, self.wanted)
    }
}

/// Like [`entries`], with a stand-in for each damaged entry.
///
/// # Errors
/// A failure that says nothing about the data.
pub(super) fn entries_or_stand_ins(group: u32, wanted: Vec<Wanted>) -> io::Result<Vec<RawEntry>> {
    match entries(group, wanted.clone()) {
        Err(error) if super::is_damage(&error) => {}
        read => return read,
    }
    let mut out = Vec::with_capacity(wanted.len());
    for one in wanted {
        let Wanted { term, index, kind, .. } = one;
        match entries(group, vec![one]) {
            Err(error) if super::is_damage(&error) => {
                out.push(RawEntry { term, index, kind: kind | UNREADABLE, payload: Bytes::new() });
            }
            read => out.extend(read?),
        }
    }
    Ok(out)
}

/// Reads the entries, in order. Stand-ins are returned as they are stored.
///
/// # Errors
/// A disk error, or damaged data. A wrong entry is never returned.
pub(super) fn entries(group: u32, wanted: Vec<Wanted>) -> io::Result<Vec<RawEntry>> {
    let mut out = Vec::with_capacity(wanted.len());
    // The bytes that were read last, with their segment and their position in it.
    let mut buffer: Option<(Arc<Segment>, u64, Bytes)> = None;
    for n in 0..wanted.len() {
        let Wanted { index, term, kind, ref source } = wanted[n];
        assert!(n == 0 || wanted[n - 1].index < index, "entries are read in index order");
        let payload = match source {
            Source::Memory(payload) => payload.clone(),
            Source::Disk { segment, at, end } => {
                let held = buffer.take_if(|(of, from, bytes)| {
                    Arc::ptr_eq(of, segment) && *from <= *at && *end <= *from + bytes.len() as u64
                });
                let (of, from, bytes) = match held {
                    Some(held) => held,
                    None => {
                        let upto = end_of_run(segment, *at, *end, &wanted[n + 1..]);
                        let bytes = segment.read(*at, (upto - at) as usize);
                        let bytes = bytes.inspect_err(|error| segment.note_failure(error))?;
                        (segment.clone(), *at, Bytes::from(bytes))
                    }
                };
                let frame = bytes.slice((at - from) as usize..(end - from) as usize);
                buffer = Some((of, from, bytes));
                payload_of(group, term, index, segment, *at, frame)
                    .inspect_err(|error| segment.note_failure(error))?
            }
        };
        out.push(RawEntry { term, index, kind, payload });
    }
    Ok(out)
}

/// How far to read for the entry at `at..end` and the following ones.
fn end_of_run(segment: &Arc<Segment>, at: u64, end: u64, following: &[Wanted]) -> u64 {
    let mut upto = end;
    for next in following {
        match &next.source {
            Source::Disk { segment: of, at: next_at, end: next_end }
                if Arc::ptr_eq(of, segment)
                    && (upto..=upto + GAP).contains(next_at)
                    && next_end - at <= AT_ONCE =>
            {
                upto = *next_end;
            }
            _ => break,
        }
    }
    upto
}

/// Checks that `bytes` is the frame of this entry, and returns its payload.
fn payload_of(
    group: u32,
    term: u64,
    index: u64,
    segment: &Segment,
    at: u64,
    bytes: Bytes,
) -> io::Result<Bytes> {
    let damaged = |why: &str| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!(
                "entry {index} of group {group} can't be read back from {} at byte {at}: {why}",
                segment.path.display(),
            ),
        )
    };
    let (frame, payload, length) = parse_frame(&bytes).map_err(damaged)?;
    let is_it =
        frame.kind == Kind::Entry && (frame.group, frame.term, frame.index) == (group, term, index);
    if !is_it || length != bytes.len() {
        return Err(damaged("there is another frame"));
    }
    Ok(bytes.slice_ref(payload))
}
