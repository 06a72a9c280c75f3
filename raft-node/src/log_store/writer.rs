//! The sync thread. It takes all waiting calls of all groups, and makes them durable with one write
//! and one sync.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use bytes::Bytes;
use quorate_state_machine::planted;
use tokio::sync::oneshot;

use super::{
    Options,
    buffer::AlignedBuffer,
    durability::{Durability, Method},
    end_marker::EndMarker,
    evict::Evictions,
    frame::{
        BATCH_HEADER, BLOCK, BatchHeader, Frame, Kind, UNREADABLE, blocks, frame_len, put_frame,
    },
    group::{Done, Group, RawEntry},
    prepare::Preparer,
    segment::{self, Header, Segment},
    shared::{Counters, Op, Shared},
    state::{GroupLogState, Point},
};
use crate::disk::open_files;

/// Maximum bytes of frames in one batch. Bounds the buffer, and how long the first call waits for
/// the last.
const MAX_BODY: usize = 8 * 1024 * 1024;

const _: () = assert!(MAX_BODY <= u32::MAX as usize, "the length of a batch has 32 bits");

/// With [`Durability::Auto`], batches of this size go through the page cache, because their records are read from
/// the segment later. Smaller ones are faster without it.
const CACHED_BYTES: usize = 128 << 10;

/// A frame to write.
pub(super) struct Piece {
    pub frame: Frame,
    pub payload: Bytes,
    group: Arc<Group>,
    /// The serial number of an entry's slot.
    serial: u32,
}

enum Completion {
    Done(Done),
    Reply(oneshot::Sender<io::Result<()>>),
}

pub(super) struct Writer {
    pub shared: Arc<Shared>,
    pub dir: PathBuf,
    pub options: Options,
    pub end_marker: Option<EndMarker>,
    pub method: Method,
    /// The file of the current segment.
    pub file: File,
    /// The same file, opened for [`CACHED_BYTES`] when that is first needed.
    pub cached_file: Option<File>,
    /// Oldest first. The last one is the current one.
    pub segments: VecDeque<Arc<Segment>>,
    /// Position of the next batch in the current segment.
    pub at: u64,
    /// Number of the next batch.
    pub number: u64,
    /// The states as written. The tables also include the queued calls.
    pub states: BTreeMap<u32, GroupLogState>,
    /// The segment in which the end of each group's log has last changed, since the log was opened.
    pub last_changed_in: BTreeMap<u32, u64>,
    /// What is left of the current segment's share for the entries of resting groups.
    pub bytes_to_move: u64,
    pub preparer: Preparer,
    pub buffer: AlignedBuffer,
    pub evictions: Evictions,
    /// Keeps the directory locked.
    pub lock: File,
    /// The calls that are being written are the last ones.
    pub is_closing: bool,
}

impl Writer {
    /// Runs until the log is closed or fails.
    pub fn run(mut self) {
        if let Err(error) = self.tidy() {
            self.fail(&error, VecDeque::new());
            return;
        }
        let mut ops = Vec::new();
        let shared = self.shared.clone();
        loop {
            self.shared.take(&mut ops);
            let _busy = shared.writes.begin();
            let closing = ops.iter().any(|op| matches!(op, Op::Close));
            self.is_closing = closing;
            if ops.iter().any(|op| matches!(op, Op::Append { .. })) {
                crate::crash_point!("log.append.queued");
            }
            let mut waiting = VecDeque::new();
            if let Err(error) = self.write(ops.drain(..), closing, &mut waiting) {
                self.fail(&error, waiting);
                return;
            }
            if closing {
                for op in self.shared.close("the Raft log is closed") {
                    op.fail("the Raft log is closed");
                }
                return;
            }
        }
    }

    /// Fails the log permanently. How much of the write is on the disk is unknown, and even a
    /// successful second sync would prove nothing.
    fn fail(&self, error: &io::Error, waiting: VecDeque<(usize, Completion)>) {
        let segment = self.current();
        let why = format!("{}: {error}", segment.path.display());
        tracing::error!(%error, segment = %segment.path.display(), "writing the Raft log failed");
        self.shared.failed.send_replace(Some(why.clone()));
        for (_, completion) in waiting {
            complete(completion, Err(io::Error::other(why.clone())));
        }
        for op in self.shared.close(&why) {
            op.fail(&why);
        }
    }

    pub fn current(&self) -> &Arc<Segment> {
        self.segments.back().expect("there is always a current segment")
    }

    fn write(
        &mut self,
        ops: impl Iterator<Item = Op>,
        closing: bool,
        waiting: &mut VecDeque<(usize, Completion)>,
    ) -> io::Result<()> {
        let mut pieces = Vec::new();
        let mut broken = None;
        let mut sheds_damage = false;
        let mut seals = false;
        let mut has_lost_files = false;
        for op in ops {
            match op {
                // A planted fault: the disk gets a vote of the previous term instead.
                Op::Vote { group, mut vote, reply } if planted::is("skip_vote_fsync") => {
                    (vote.term, vote.committed) = (vote.term.saturating_sub(1), false);
                    into_frames(Op::Vote { group, vote, reply }, &mut pieces, waiting);
                }
                Op::Broken(error) => broken = Some(error),
                Op::ShedDamage => sheds_damage = true,
                Op::PutFilesBack => has_lost_files = true,
                Op::Seal(salt) => seals |= salt == self.current().salt,
                Op::AdaptSpares => {
                    self.preparer.adapt();
                    self.free_segments();
                }
                op => into_frames(op, &mut pieces, waiting),
            }
        }
        if let Some(error) = broken {
            return Err(error);
        }
        if has_lost_files {
            self.put_files_back(&mut pieces)?;
        }
        // Without a spare, all calls might have to wait for space.
        if seals && self.preparer.ready() > 0 {
            self.roll(&mut pieces)?;
            self.shared.end.store(self.current().start + self.at, Ordering::Relaxed);
        }
        if !pieces.is_empty() || closing {
            self.add_commit_points(&mut pieces);
        }
        assert!(
            waiting.back().is_none_or(|(needs, _)| *needs <= pieces.len()),
            "a call waits only for frames that will be written"
        );
        let mut written = 0;
        // A call without frames is done when all earlier calls are.
        while written < pieces.len() || !waiting.is_empty() {
            if written < pieces.len() {
                let count = self.fitting(&mut pieces[written..])?;
                let batch = &pieces[written..written + count];
                self.write_batch(batch)?;
                written += count;
                let entries = batch.iter().filter(|piece| piece.frame.kind == Kind::Entry);
                let (count, bytes) = entries.fold((0, 0), |(count, bytes), piece| {
                    (count + 1, bytes + piece.payload.len() as u64)
                });
                Counters::add(&self.shared.counters.entries, count);
                Counters::add(&self.shared.counters.payload_bytes, bytes);
            }
            while waiting.front().is_some_and(|(needs, _)| *needs <= written) {
                let (_, completion) = waiting.pop_front().expect("checked above");
                complete(completion, Ok(()));
            }
        }
        self.move_resting()?;
        if sheds_damage {
            if self.current().is_damaged() { self.roll(&mut []) } else { self.tidy() }?;
        }
        // A new header repeats the votes, so that the next start can get past damage in this segment.
        if closing && self.options.accepts_damaged_entries && self.preparer.ready() > 0 {
            self.roll(&mut [])?;
        }
        self.evictions.run(&self.shared, self.options.cache_bytes);
        Ok(())
    }

    /// Adds the commit points that have changed.
    fn add_commit_points(&self, pieces: &mut Vec<Piece>) {
        let groups = self.shared.groups.read();
        for group in groups.values() {
            let mut table = group.table();
            if !std::mem::take(&mut table.unsaved_committed) {
                continue;
            }
            let Some((term, index)) = table.state.committed else { continue };
            let frame =
                Frame { kind: Kind::Committed, entry_kind: 0, group: group.number, term, index };
            let group = group.clone();
            pieces.push(Piece { frame, payload: Bytes::new(), group, serial: 0 });
        }
    }

    /// How many of the pieces go into the next batch. Begins a new segment if the first one doesn't
    /// fit.
    fn fitting(&mut self, pieces: &mut [Piece]) -> io::Result<usize> {
        let needed = |piece: &Piece| frame_len(piece.payload.len());
        let first = blocks(BATCH_HEADER + needed(&pieces[0])) as u64;
        if self.at + first > self.usable_bytes() {
            self.roll(pieces)?;
        }
        let space = (self.usable_bytes() - self.at) as usize;
        if first > space as u64 {
            return Err(io::Error::other(format!(
                "an entry of {} bytes does not fit into a segment of {} bytes \
                 (log.segment_mb)",
                pieces[0].payload.len(),
                self.options.segment_bytes
            )));
        }
        // `space` is whole blocks, so the padding fits too.
        let limit = space.min(MAX_BODY.max(first as usize)) - BATCH_HEADER;
        let mut body = 0;
        let fits = pieces.iter().take_while(|piece| {
            body += needed(piece);
            body <= limit
        });
        Ok(fits.count().max(1))
    }

    pub fn write_batch(&mut self, pieces: &[Piece]) -> io::Result<()> {
        assert!(!pieces.is_empty(), "a batch has at least one frame");
        assert!(self.shared.failed.borrow().is_none(), "nothing is written after a failure");
        let body: usize = pieces.iter().map(|p| frame_len(p.payload.len())).sum();
        let total = blocks(BATCH_HEADER + body);
        let bytes = self.buffer.take(total);
        let mut at = BATCH_HEADER;
        for piece in pieces {
            assert!(
                piece.frame.kind == Kind::Entry || piece.payload.is_empty(),
                "only entries have a payload"
            );
            at += put_frame(&mut bytes[at..], &piece.frame, &piece.payload);
        }
        assert_eq!(at, BATCH_HEADER + body, "frames take the space that was counted for them");
        bytes[at..].fill(0);
        let segment = self.segments.back().expect("there is always a current segment").clone();
        let header = BatchHeader {
            salt: segment.salt,
            number: self.number,
            length: body as u32,
            crc: crc32c::crc32c(&bytes[BATCH_HEADER..at]),
        };
        bytes[..BATCH_HEADER].copy_from_slice(&header.encode());

        assert!(
            self.at.is_multiple_of(BLOCK as u64)
                && self.at + total as u64 <= self.options.segment_bytes,
            "a batch is whole blocks of its segment"
        );
        assert!(self.at >= BLOCK as u64, "a batch never overwrites the segment's header");
        let started = Instant::now();
        let is_cached = total >= CACHED_BYTES && self.options.durability == Durability::Auto;
        if is_cached && self.cached_file.is_none() {
            self.cached_file = reopen_cached(&self.file, &segment.path)?;
        }
        let (method, file) = match &self.cached_file {
            Some(file) if is_cached => (Method::Fdatasync, file),
            _ => (self.method, &self.file),
        };
        self.options.disk.write(file, self.at, bytes)?;
        let has = |kind: Kind| pieces.iter().any(|piece| piece.frame.kind == kind);
        if has(Kind::Entry) {
            crate::crash_point!("log.append.written");
        }
        if has(Kind::Truncate) {
            crate::crash_point!("log.truncate.written");
        }
        if has(Kind::Purge) {
            crate::crash_point!("log.purge.written");
        }
        let planted = planted::is("skip_log_fsync");
        // That fault concerns only entries. A vote is still synced.
        if (method == Method::Fdatasync && !planted) || (planted && has(Kind::Vote)) {
            self.options.disk.sync(file)?;
        }
        self.record_end()?;
        let counters = &self.shared.counters;
        counters.synced(started.elapsed());
        self.shared.writes.advance();
        Counters::add(&counters.written_bytes, total as u64);
        if has(Kind::Entry) {
            crate::crash_point!("log.append.synced");
        }
        if has(Kind::Vote) {
            crate::crash_point!("log.vote.synced");
        }
        self.note(pieces, &segment);
        self.shared.written.notify_waiters();
        self.preparer.wrote(total as u64);
        self.number += 1;
        self.at += total as u64;
        segment.written.store(self.at, Ordering::Release);
        self.shared.end.store(segment.start + self.at, Ordering::Relaxed);
        if has(Kind::Purge) || has(Kind::Truncate) || has(Kind::Drop) {
            self.free_segments();
        }
        Ok(())
    }

    /// Updates the states, and the locations of entries in the tables.
    fn note(&mut self, pieces: &[Piece], segment: &Arc<Segment>) {
        let mut at = self.at as usize + BATCH_HEADER;
        for run in pieces.chunk_by(|a, b| Arc::ptr_eq(&a.group, &b.group)) {
            let group = &run[0].group;
            let state = self.states.entry(group.number).or_default();
            let mut table = group.table();
            let mut newest = None;
            let last_before = state.last;
            for piece in run {
                let Frame { kind, index, .. } = piece.frame;
                state.assert_accepts(&piece.frame);
                state.follow(&piece.frame);
                if kind == Kind::Drop {
                    for segment in &self.segments {
                        segment.highest().remove(&group.number);
                    }
                }
                if kind == Kind::Entry {
                    newest = Some(index);
                    segment.add_entry(group.number, index);
                    // The slot is missing if the entry was truncated or purged meanwhile. If it has
                    // another serial number, it belongs to a new entry with the same index.
                    if let Some(slot) = table.slot_mut(index)
                        && slot.serial == piece.serial
                    {
                        if piece.frame.entry_kind & UNREADABLE != 0 {
                            slot.kind = piece.frame.entry_kind;
                            slot.length = 0;
                        }
                        assert_eq!(
                            (slot.term, slot.length as usize),
                            (piece.frame.term, piece.payload.len()),
                            "a slot describes the frame that it points to"
                        );
                        slot.segment = Some(segment.clone());
                        slot.at = u32::try_from(at).expect("segments are below 4 GiB");
                    }
                }
                at += frame_len(piece.payload.len());
            }
            drop(table);
            if state.last != last_before {
                self.last_changed_in.insert(group.number, segment.id);
            }
            if let Some(upto) = newest {
                self.evictions.written(group, upto);
            }
        }
    }

    /// Begins a segment. `unwritten` has all frames that have left the queue and are not written.
    pub fn roll(&mut self, unwritten: &mut [Piece]) -> io::Result<()> {
        let (file, segment) = loop {
            match self.begin_segment(unwritten) {
                Err(error) if self.has_lost_files(&error) => self.wait_out(error)?,
                begun => break begun?,
            }
        };
        *self.shared.obstacle.lock() = None;
        crate::crash_point!("log.segment.rolled");
        self.current().is_current.store(false, Ordering::Relaxed);
        (self.file, self.cached_file) = (file, None);
        self.at = segment.written.load(Ordering::Acquire);
        self.segments.push_back(Arc::new(segment));
        self.tidy()
    }

    fn begin_segment(&mut self, unwritten: &mut [Piece]) -> io::Result<(File, Segment)> {
        self.until_done(Self::restore_dir)?;
        let spare = self.wait_for_spare(unwritten)?;
        let header = Header {
            store_id: self.options.store_id,
            id: self.current().id + 1,
            salt: rand::random(),
            first_batch: self.number,
            groups: self.states.clone(),
        };
        segment::begin(
            &self.dir,
            &spare.path,
            self.options.segment_bytes,
            &header,
            self.method,
            &*self.options.disk,
        )
    }
}

/// Opens `file` for writes through the page cache; `None` if `path` does not lead to it.
fn reopen_cached(file: &File, path: &Path) -> io::Result<Option<File>> {
    let opened = match Method::Fdatasync.open(path) {
        Err(_) if !open_files::is_at(file, path)? => return Ok(None),
        opened => opened?,
    };
    let is_same = open_files::inode(&opened.metadata()?) == open_files::inode(&file.metadata()?);
    Ok(is_same.then_some(opened))
}

impl Piece {
    pub fn purge(group: Arc<Group>, (term, index): Point) -> Self {
        let frame = Frame { kind: Kind::Purge, entry_kind: 0, group: group.number, term, index };
        Self { frame, payload: Bytes::new(), group, serial: 0 }
    }

    pub fn entry(group: &Arc<Group>, entry: RawEntry, serial: u32) -> Self {
        let frame = Frame {
            kind: Kind::Entry,
            entry_kind: entry.kind,
            group: group.number,
            term: entry.term,
            index: entry.index,
        };
        Self { frame, payload: entry.payload, group: group.clone(), serial }
    }
}

fn into_frames(op: Op, pieces: &mut Vec<Piece>, waiting: &mut VecDeque<(usize, Completion)>) {
    let mut single = |group: Arc<Group>, kind, flag: bool, term, index, reply| {
        let frame = Frame { kind, entry_kind: u8::from(flag), group: group.number, term, index };
        pieces.push(Piece { frame, payload: Bytes::new(), group, serial: 0 });
        waiting.push_back((pieces.len(), Completion::Reply(reply)));
    };
    match op {
        Op::Vote { group, vote, reply } => {
            single(group, Kind::Vote, vote.committed, vote.term, vote.node, reply);
        }
        Op::Truncate { group, last, reply } => {
            let (term, index) = last.map_or((0, 0), |(term, index)| (term, index + 1));
            single(group, Kind::Truncate, false, term, index, reply);
        }
        Op::Drop { group, reply } => single(group, Kind::Drop, false, 0, 0, reply),
        Op::Purge { group, term, index, reply } => {
            single(group, Kind::Purge, false, term, index, reply);
        }
        Op::Append { group, entries, first_serial, done } => {
            let serials = (0..).map(|n| first_serial.wrapping_add(n));
            let entries = entries.into_iter().zip(serials);
            pieces.extend(entries.map(|(entry, serial)| Piece::entry(&group, entry, serial)));
            waiting.push_back((pieces.len(), Completion::Done(done)));
        }
        Op::Broken(_)
        | Op::Seal(_)
        | Op::AdaptSpares
        | Op::ShedDamage
        | Op::PutFilesBack
        | Op::Close => {}
    }
}

fn complete(completion: Completion, result: io::Result<()>) {
    match completion {
        Completion::Done(done) => done(result),
        // The caller may have stopped waiting.
        Completion::Reply(reply) => drop(reply.send(result)),
    }
}
