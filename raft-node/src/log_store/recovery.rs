//! Reads the log back at startup.
//!
//! Batch n + 1 is written only after batch n is durable. So if a batch can't be read and there is
//! no later one, its write was interrupted by the crash. It was never confirmed, and is cut off. If
//! there is a later batch, the unreadable one *was* durable and is damaged. The replica must not
//! start then, because it may have confirmed what was in that batch.
//!
//! It may start if the votes and the end of each log are still known: after damage within the
//! payload of an entry, a wrong byte in a header (`correction`), or any damage that the header of a
//! later segment follows (`gap`). The state or another replica has the lost entries' effect.

use std::{
    collections::BTreeMap,
    fmt,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use quorate_state_machine::limits::MAX_GROUPS;
use rustix::fs::{Advice, fadvise};

use super::{
    OpenError, Options, correction,
    durability::Disk,
    frame::{
        BATCH_HEADER, BLOCK, BatchHeader, Frame, Kind, blocks, ends_with_frame, parse_frame,
        parse_unverified,
    },
    gap,
    segment::{self, Header, Segment},
    state::{EntryIs, GroupLogState, Point},
    table::Table,
};

/// What recovery found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Number of segments read.
    pub segments: u64,
    /// Number of batches in them.
    pub batches: u64,
    /// Number of entries that are not purged.
    pub entries: u64,
    /// Size of an unfinished batch that was cut off, bytes.
    pub cut_bytes: u64,
    pub elapsed: Duration,
}

impl fmt::Display for RecoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} entries in {} batches of {} segments, read in {} ms",
            self.entries,
            self.batches,
            self.segments,
            self.elapsed.as_millis()
        )?;
        if self.cut_bytes > 0 {
            write!(f, "; cut off an unfinished batch of {} bytes", self.cut_bytes)?;
        }
        Ok(())
    }
}

/// The log as read.
pub(super) struct Recovered {
    pub tables: BTreeMap<u32, Table>,
    pub segments: Vec<Arc<Segment>>,
    /// Whether the last segment has no batch.
    pub last_is_empty: bool,
    pub spares: Vec<PathBuf>,
    /// Number of the next batch.
    pub next_batch: u64,
    pub report: RecoveryReport,
}

impl Recovered {
    pub fn states(&self) -> BTreeMap<u32, GroupLogState> {
        self.tables.iter().map(|(group, table)| (*group, table.state)).collect()
    }
}

/// Syncs the last segment, and drops it from the page cache. The cache may hold a batch that is not
/// durable, because the process was killed before its sync, or the sync failed. Whatever recovery
/// reads must be durable, since the node will rely on it.
fn settle(path: &Path, disk: &dyn Disk) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    disk.sync(&file)?;
    Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
}

struct Replay {
    /// Those that were read, including the one that is being read.
    segments: Vec<Arc<Segment>>,
    tables: BTreeMap<u32, Table>,
    next_batch: u64,
    accepts_damaged_entries: bool,
    report: RecoveryReport,
}

pub(super) fn recover(dir: &Path, options: &Options) -> Result<Recovered, OpenError> {
    let Options { store_id, segment_bytes, accepts_damaged_entries, .. } = *options;
    let disk = &*options.disk;
    let io = |source| OpenError::Io { path: dir.to_owned(), source };
    let (paths, found_spares) = segment::list(dir).map_err(io)?;
    let mut spares = Vec::new();
    for spare in found_spares {
        // Unfinished spares, and those of another size, are useless.
        if std::fs::metadata(&spare).map_err(io)?.len() == segment_bytes {
            spares.push(spare);
        } else {
            std::fs::remove_file(&spare).map_err(io)?;
        }
    }
    if let Some((_, path)) = paths.last_key_value() {
        settle(path, disk).map_err(|source| OpenError::Io { path: path.clone(), source })?;
    }
    Ok(Recovered { spares, ..read(dir, paths, store_id, segment_bytes, accepts_damaged_entries)? })
}

/// Reads the segments of `dir` at `paths`, and changes no file.
pub(super) fn read(
    dir: &Path,
    paths: BTreeMap<u64, PathBuf>,
    store_id: [u8; 16],
    segment_bytes: u64,
    accepts_damaged_entries: bool,
) -> Result<Recovered, OpenError> {
    let started = Instant::now();
    let mut replay = Replay {
        segments: Vec::new(),
        tables: BTreeMap::new(),
        next_batch: 1,
        accepts_damaged_entries,
        report: RecoveryReport::default(),
    };
    let mut last_is_empty = false;
    // The first damage since the last intact header.
    let mut unresolved = None;
    let mut has_gap = false;
    for (id, path) in paths {
        let corrupt = |at: u64, why: String| OpenError::Corrupt { path: path.clone(), at, why };
        let io = |source| OpenError::Io { path: path.clone(), source };
        let mut bytes = std::fs::read(&path).map_err(io)?;
        let previous = replay.segments.last().cloned();
        if let Some(last) = previous.as_ref().filter(|last| last.id + 1 != id) {
            return Err(corrupt(0, format!("segment {:x} before it is missing", last.id + 1)));
        }
        let correction =
            accepts_damaged_entries.then(|| correction::of_segment_header(&bytes)).flatten();
        if let Some(correction) = correction {
            bytes[correction.at] = correction.byte;
        }
        let parsed = Header::parse(&bytes);
        let salt = parsed.as_ref().map_or(0, |(header, _)| header.salt);
        let segment = Arc::new(Segment::open(id, path.clone(), salt, segment_bytes).map_err(io)?);
        if let Some(correction) = correction {
            segment.correct(&mut bytes, correction);
        }
        replay.segments.push(segment.clone());
        let (header, first) = match parsed {
            Ok(parsed) => parsed,
            Err(why) => {
                unresolved.get_or_insert(corrupt(0, why.to_owned()));
                continue;
            }
        };
        if header.store_id != store_id {
            return Err(OpenError::ForeignStore { path });
        }
        if header.id != id {
            return Err(corrupt(0, format!("its header is that of segment {:x}", header.id)));
        }
        if let Some(previous) = previous {
            match unresolved
                .take()
                .or_else(|| replay.check(&header).err().map(|why| corrupt(0, why)))
            {
                Some(error) if !accepts_damaged_entries => return Err(error),
                Some(_) => {
                    replay.resume(&previous, &header)?;
                    has_gap = true;
                }
                None => {}
            }
        } else {
            replay.begin(&header);
        }
        unresolved =
            replay.segment(&segment, &mut bytes, first).err().map(|(at, why)| corrupt(at, why));
        last_is_empty = replay.next_batch == header.first_batch;
    }
    unresolved.map_or(Ok(()), Err)?;
    for (group, table) in &mut replay.tables {
        if has_gap {
            // Segments are freed in order, so the oldest one keeps all files until the repair.
            gap::mark_unreadable(*group, table, &replay.segments[0]);
        }
        if let Some(index) = table.first_unlocated() {
            return Err(OpenError::Corrupt {
                path: dir.to_owned(),
                at: 0,
                why: format!(
                    "entry {index} of group {group} is missing: an old segment was removed"
                ),
            });
        }
        table.state.trust_committed_up_to_last();
        let index = |point: Option<Point>| point.map(|(_, index)| index);
        assert!(
            index(table.state.committed) <= index(table.state.last),
            "the recovered commit point is within the log"
        );
    }
    replay.report.segments = replay.segments.len() as u64;
    replay.report.entries = replay.tables.values().map(|t| t.len() as u64).sum();
    replay.report.elapsed = started.elapsed();
    Ok(Recovered {
        tables: replay.tables,
        segments: replay.segments,
        last_is_empty,
        spares: Vec::new(),
        next_batch: replay.next_batch,
        report: replay.report,
    })
}

/// Whether something was written after the batch `number`, which proves that it was durable. `rest`
/// is the part of its segment after it.
fn is_followed(segment: &Segment, rest: &[u8], number: u64) -> bool {
    // If the next segment can't be read, recovery reports that when it gets there.
    let first_of_next = || {
        let next = File::open(segment::path_of(segment.path.parent()?, segment.id + 1)).ok()?;
        let mut bytes = Vec::new();
        next.take(Header::space(MAX_GROUPS as usize) as u64).read_to_end(&mut bytes).ok()?;
        Some(Header::parse(&bytes).ok()?.0.first_batch)
    };
    let next = BatchHeader::parse(rest, segment.salt).map(|next| next.number);
    next.or_else(first_of_next) == Some(number + 1)
}

impl Replay {
    /// Starts from the oldest segment's header, which has the state that results from all earlier
    /// segments. The entries in that state were in those segments. They must have been purged or
    /// copied later, or they are missing.
    fn begin(&mut self, header: &Header) {
        assert!(self.tables.is_empty(), "only the oldest segment sets the initial state");
        self.next_batch = header.first_batch;
        for (group, state) in &header.groups {
            let mut table = Table::default();
            table.state = *state;
            if let Some((_, last)) = state.last {
                for index in state.first_index()..=last {
                    table.push(index, 0, 0, 0);
                }
            }
            self.tables.insert(*group, table);
        }
    }

    /// Starts over from the `header` that follows a `damaged` segment.
    fn resume(&mut self, damaged: &Arc<Segment>, header: &Header) -> Result<(), OpenError> {
        let path = damaged.path.clone();
        tracing::error!(segment = %path.display(), "skipping a damaged part of the Raft log");
        let bytes = std::fs::read(&path).map_err(|source| OpenError::Io { path, source })?;
        damaged.damaged.store(true, Ordering::Release);
        self.segments.iter().for_each(|segment| segment.highest().clear());
        self.tables.clear();
        self.begin(header);
        gap::locate_last_entries(&mut self.tables, damaged, &bytes, header.first_batch);
        Ok(())
    }

    /// Compares a later segment's header, which repeats the state, with the result of the segments
    /// before it.
    fn check(&self, header: &Header) -> Result<(), String> {
        if header.first_batch != self.next_batch {
            return Err(format!(
                "it begins with batch {}, but {} is the next one: the batches between them were \
                 durable and can't be read",
                header.first_batch, self.next_batch
            ));
        }
        for (group, state) in &header.groups {
            let ours = self.tables.get(group).map(|table| table.state).unwrap_or_default();
            let essence = |s: &GroupLogState| (s.vote, s.purged, s.last);
            if essence(&ours) != essence(state) {
                return Err(format!(
                    "it expects group {group} at {state:?}, but the segments before it result in \
                     {ours:?}"
                ));
            }
        }
        Ok(())
    }

    fn segment(
        &mut self,
        segment: &Arc<Segment>,
        bytes: &mut [u8],
        first: usize,
    ) -> Result<(), (u64, String)> {
        let mut at = first;
        while at + BLOCK <= bytes.len() {
            assert!(at.is_multiple_of(BLOCK), "a batch begins at a block boundary");
            if self.accepts_damaged_entries
                && let Some(found) =
                    correction::of_batch_header(bytes, at, segment.salt, self.next_batch)
            {
                segment.correct(bytes, found);
            }
            let Some(header) = BatchHeader::parse(&bytes[at..], segment.salt) else { break };
            let body = at + BATCH_HEADER;
            let end = body + header.length as usize;
            if header.number != self.next_batch || end > bytes.len() {
                break;
            }
            if crc32c::crc32c(&bytes[body..end]) != header.crc {
                if self.accepts_damaged_entries
                    && let Some(found) =
                        correction::of_frame_header(&bytes[body..end], body, header.crc)
                {
                    segment.correct(bytes, found);
                    continue;
                }
                let rest = bytes.get(blocks(end)..).unwrap_or_default();
                if !self.accepts_damaged_entries || !is_followed(segment, rest, header.number) {
                    break;
                }
                segment.damaged.store(true, Ordering::Release);
            }
            self.batch(segment, &bytes[body..end], body as u64)
                .map_err(|(at, why)| (at, why.to_owned()))?;
            self.next_batch += 1;
            self.report.batches += 1;
            at = blocks(end);
        }
        segment.written.store(at as u64, Ordering::Release);
        // There must be no later batch.
        for later in (at..bytes.len().saturating_sub(BATCH_HEADER - 1)).step_by(BLOCK) {
            match BatchHeader::parse(&bytes[later..], segment.salt) {
                Some(header) if header.number > self.next_batch => {
                    return Err((
                        at as u64,
                        format!(
                            "batch {} can't be read, but batch {} at byte {later} can: it was \
                             durable, and is damaged",
                            self.next_batch, header.number
                        ),
                    ));
                }
                Some(header) if later == at => self.report.cut_bytes = u64::from(header.length),
                _ => {}
            }
        }
        Ok(())
    }

    /// The frame at the start of `body`, which lacks its checksum, if its header is exactly what
    /// the frames before it predict. A term begins with an entry without a payload.
    fn damaged_entry<'a>(&self, body: &'a [u8]) -> Option<(Frame, &'a [u8], usize)> {
        let (frame, payload, length) = parse_unverified(body).ok()?;
        let (term, index) = self.tables.get(&frame.group)?.state.last?;
        let is_next = frame.kind == Kind::Entry && frame.term == term && frame.index == index + 1;
        // A damaged length could hide the frames that follow, such as a vote.
        (is_next && !payload.is_empty() && !ends_with_frame(payload))
            .then_some((frame, payload, length))
    }

    fn batch(
        &mut self,
        segment: &Arc<Segment>,
        mut body: &[u8],
        mut at: u64,
    ) -> Result<(), (u64, &'static str)> {
        while !body.is_empty() {
            let (frame, payload, length) = match parse_frame(body) {
                Err(why) if segment.is_damaged() => self.damaged_entry(body).ok_or((at, why))?,
                parsed => parsed.map_err(|why| (at, why))?,
            };
            let table = self.tables.entry(frame.group).or_default();
            table.replay(&frame, payload.len(), segment, at).map_err(|why| (at, why))?;
            if frame.kind == Kind::Entry {
                segment.add_entry(frame.group, frame.index);
            } else if frame.kind == Kind::Drop {
                for segment in &self.segments {
                    segment.highest().remove(&frame.group);
                }
            }
            body = &body[length..];
            at += length as u64;
        }
        Ok(())
    }
}

impl Table {
    fn replay(
        &mut self,
        frame: &Frame,
        length: usize,
        segment: &Arc<Segment>,
        at: u64,
    ) -> Result<(), &'static str> {
        match frame.kind {
            Kind::Entry => {
                let length = u32::try_from(length).map_err(|_| "an entry beyond 4 GiB")?;
                if self.state.classify(frame.index)? == EntryIs::Next {
                    self.push(frame.index, frame.term, frame.entry_kind, length);
                }
                // Ignore the copy of an entry that was purged later.
                if let Some(slot) = self.slot_mut(frame.index) {
                    slot.term = frame.term;
                    slot.kind = frame.entry_kind;
                    slot.length = length;
                    slot.segment = Some(segment.clone());
                    slot.at = u32::try_from(at).map_err(|_| "a segment beyond 4 GiB")?;
                }
            }
            Kind::Truncate => {
                self.truncate(frame.index);
            }
            Kind::Purge => {
                self.purge(frame.index);
            }
            Kind::Drop => {
                self.clear();
            }
            Kind::Vote | Kind::Committed => {}
        }
        self.state.follow(frame);
        Ok(())
    }
}
