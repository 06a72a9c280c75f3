//! Makes a folder with damaged or missing segments usable again, and gives up only the batches that can't be read.
//!
//! Each gap is filled with placeholders, so that the other batches keep their marks, and the cursor in the log still
//! tells which of them it has. The placeholders count as set aside and discarded, so no release delivers them. They
//! are recorded as such before any segment changes, so an interrupted repair can be repeated.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    ops::Range,
};

use bytes::Bytes;

use super::{
    OutboxFolder,
    aside::{Aside, AsideFile, AsideRecord},
    error::{OutboxError, Result},
    files::{self, Lock, SEGMENT_SUFFIX},
    format::{Frame, Mark, seal},
    salvage::salvage,
};
use crate::batch::{Batch, MAX_BATCH_RECORDS};

/// Ends the name under which the original of a repaired segment is kept.
const ORIGINAL_SUFFIX: &str = ".damaged";

/// Bounds the memory of a repair. A segment has far fewer records.
const MAX_LOST_RECORDS: u64 = 1 << 22;

/// The result of [`OutboxFolder::repair`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutboxRepair {
    /// The numbers of the records that were given up. The log has those below [`OutboxFolder::delivered`].
    pub lost: Vec<Range<u64>>,
    /// The newest batches were lost too, and the number of their records is unknown.
    pub lost_newest: bool,
    /// How many files were rewritten. Each one's original is kept, with `.damaged` added to its name.
    pub files: usize,
}

/// All that is known of the folder's batches.
#[derive(Default)]
struct Remains {
    frames: Vec<Frame>,
    /// By their numbers of records. No placeholder may span one of them.
    marks: BTreeMap<u64, Mark>,
    /// The segments that exist, or have to.
    names: BTreeSet<u64>,
    newest_is_damaged: bool,
    lost_newest: bool,
}

impl Remains {
    fn know(&mut self, mark: Mark) {
        self.marks.insert(mark.records, mark);
    }

    /// For a mark whose tag may be lost. A cursor with the real tag then stops the outbox, which is safe.
    fn assume(&mut self, records: u64) {
        self.marks.entry(records).or_insert(Mark { records, tag: 0 });
    }

    /// The numbers of the records that no intact frame has.
    fn gaps(&self) -> Result<Vec<Range<u64>>> {
        let mut numbers = self.marks.keys().copied();
        let mut next = numbers.next().expect("the manifest has a mark");
        let end = numbers.next_back().unwrap_or(next);
        let mut gaps = Vec::new();
        for frame in &self.frames {
            let is_known = |mark: Mark| self.marks[&mark.records] == mark;
            if frame.before.records < next || !is_known(frame.before) || !is_known(frame.after) {
                return Err(unusable("its files are from different copies of the folder"));
            }
            gaps.push(next..frame.before.records);
            next = frame.after.records;
        }
        gaps.push(next..end);
        gaps.retain(|gap| !gap.is_empty());
        if gaps.iter().map(|gap| gap.end - gap.start).sum::<u64>() > MAX_LOST_RECORDS {
            return Err(unusable(&format!(
                "more than {MAX_LOST_RECORDS} of its records are missing"
            )));
        }
        Ok(gaps)
    }

    fn fill(&mut self, gap: &Range<u64>) -> Result<()> {
        gap.clone().step_by(MAX_BATCH_RECORDS).for_each(|records| self.assume(records));
        let marks: Vec<Mark> =
            self.marks.range(gap.start..=gap.end).map(|(_, mark)| *mark).collect();
        for (&before, &after) in marks.iter().zip(&marks[1..]) {
            let batch = Batch::of((before.records..after.records).map(|_| Vec::<u8>::new()))?;
            self.frames.push(Frame { before, after, batch });
        }
        Ok(())
    }

    /// The content of each segment, by its name.
    fn segments(&mut self) -> BTreeMap<u64, Vec<u8>> {
        self.frames.sort_by_key(|frame| frame.before.records);
        let mut segments: BTreeMap<u64, Vec<u8>> =
            self.names.iter().map(|name| (*name, Vec::new())).collect();
        for frame in &self.frames {
            let segment = segments.range_mut(..=frame.before.records).next_back();
            segment.expect("the first mark begins a segment").1.extend(frame.encode());
        }
        segments
    }
}

fn unusable(why: &str) -> OutboxError {
    OutboxError::Unusable(format!("the outbox can't be repaired: {why}; nothing was changed"))
}

fn segment_name(records: u64) -> String {
    format!("{records:020}{SEGMENT_SUFFIX}")
}

impl OutboxFolder {
    /// Gives up the batches that are damaged or missing, so that the outbox opens again and delivers all others, each
    /// once. It changes nothing in an intact folder.
    ///
    /// # Errors
    /// Those of [`Self::discard`]. [`OutboxError::Damaged`] means that the file is not one with batches.
    pub fn repair(&self) -> Result<OutboxRepair> {
        self.manifest()?;
        let lock = Lock::take(&self.dir)?;
        let aside_files = AsideFile::read_all(&self.dir)?;
        let mut remains = self.remains(&aside_files)?;
        let lost = remains.gaps()?;
        for gap in &lost {
            remains.fill(gap)?;
        }
        self.discard_placeholders(&lost, &aside_files)?;
        lock.folder.sync_all()?;
        let newest = remains.names.last().copied();
        let mut files = 0;
        for (records, content) in remains.segments() {
            let name = segment_name(records);
            let original = self.segment(records)?;
            // The outbox itself removes what a crash has left after the newest batch.
            let may_be_longer = Some(records) == newest && !remains.newest_is_damaged;
            match &original {
                Some(bytes)
                    if *bytes == content || (may_be_longer && bytes.starts_with(&content)) =>
                {
                    continue;
                }
                Some(bytes) => self.replace(&format!("{name}{ORIGINAL_SUFFIX}"), bytes)?,
                None => {}
            }
            lock.folder.sync_all()?;
            self.replace(&name, &content)?;
            files += 1;
        }
        lock.folder.sync_all()?;
        Ok(OutboxRepair { lost, lost_newest: remains.lost_newest, files })
    }

    /// `None` if it is missing.
    fn segment(&self, records: u64) -> io::Result<Option<Bytes>> {
        match fs::read(self.dir.join(segment_name(records))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => Ok(Some(read?.into())),
        }
    }

    fn remains(&self, aside_files: &[AsideFile]) -> Result<Remains> {
        let manifest = self.manifest()?;
        let mut names = BTreeSet::from_iter(files::numbered(&self.dir, SEGMENT_SUFFIX)?);
        names.insert(manifest.newest);
        let mut remains = Remains::default();
        for &name in &names {
            let segment = self.segment(name)?;
            let is_missing = segment.is_none();
            let mut bytes = segment.unwrap_or_default();
            files::cut_zeros(&mut bytes);
            let found = salvage(&bytes);
            let around = found.frames.iter().flat_map(|frame| [frame.before, frame.after]);
            around.chain(found.marks.iter().copied()).for_each(|mark| remains.know(mark));
            remains.assume(name);
            remains.frames.extend(found.frames);
            // The last segment has the last word.
            remains.newest_is_damaged = found.is_damaged;
            remains.lost_newest = found.has_unreadable_end || is_missing;
        }
        remains.know(manifest.delivered);
        // A new record must not get the number of one that is set aside.
        let aside = aside_files.iter().flat_map(|file| &file.records);
        let after_aside = aside.map(|record| record.number + 1).max().unwrap_or(0);
        if remains.marks.keys().all(|records| *records < after_aside) {
            remains.assume(after_aside);
        }
        names.extend(remains.marks.keys().next());
        Ok(Remains { names, ..remains })
    }

    fn discard_placeholders(&self, lost: &[Range<u64>], aside_files: &[AsideFile]) -> Result<()> {
        let mut aside = Aside::default();
        aside_files.iter().for_each(|file| aside.add(file));
        let numbers = lost.iter().cloned().flatten();
        let new = numbers.filter(|number| aside.count(*number..number + 1) == 0);
        let record =
            |number| AsideRecord { number, batch: Bytes::new(), reason: "damaged".to_owned() };
        let file = AsideFile { records: new.map(record).collect() };
        if !file.records.is_empty() {
            self.replace(&file.name(), &seal(&file))?;
        }
        Ok(())
    }
}
