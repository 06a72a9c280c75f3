//! The disks under the Raft logs. Each has what its process sees, what would survive a crash at this
//! moment, and the frames in between, which syncs make durable in order.
//!
//! The contract is that of `log_store`: the frames of all groups are one stream, and after a crash
//! everything confirmed is there, with a prefix of what was not.

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    io,
};

use quorate_jepsen_core::seed::Seed;
use quorate_raft_node::{
    disk::activity::Operation,
    log_store::{Done, GroupLogState, Point, RawEntry, VoteRecord},
    raft::{compaction::LogSize, log_storage::RaftLog},
};
use quorate_state_machine::planted;
use tokio::sync::oneshot;

use crate::{
    cluster,
    world::{self, HostId},
};

/// One group's log.
#[derive(Clone, Debug, Default)]
struct Image {
    state: GroupLogState,
    entries: BTreeMap<u64, RawEntry>,
}

#[derive(Clone, Debug)]
enum Op {
    Append(Vec<RawEntry>),
    Vote(VoteRecord),
    Committed(Option<Point>),
    Truncate(Option<u64>),
    Purge(Point),
    Clear,
}

impl Image {
    fn apply(&mut self, op: &Op) {
        match op {
            Op::Append(entries) => {
                for entry in entries {
                    let next = self.state.next_index();
                    assert!(
                        next.is_none_or(|next| next == entry.index),
                        "entry {} does not follow the log, which goes on at {next:?}",
                        entry.index
                    );
                    self.state.last = Some((entry.term, entry.index));
                    self.entries.insert(entry.index, entry.clone());
                }
            }
            Op::Clear => *self = Self::default(),
            Op::Vote(vote) => self.state.vote = Some(*vote),
            Op::Committed(point) => self.state.committed = *point,
            Op::Truncate(last_kept) => {
                let next = last_kept.map_or(0, |kept| kept + 1);
                drop(self.entries.split_off(&next));
                let last =
                    self.entries.last_key_value().map(|(_, entry)| (entry.term, entry.index));
                self.state.last = last.or(self.state.purged);
            }
            Op::Purge((term, index)) => {
                self.entries = self.entries.split_off(&(index + 1));
                self.state.purged = Some((*term, *index));
                if self.state.last.is_none_or(|(_, last)| last <= *index) {
                    self.state.last = self.state.purged;
                }
            }
        }
    }
}

enum Confirm {
    Callback(Done),
    Reply(oneshot::Sender<io::Result<()>>),
    Nobody,
}

struct Frame {
    group: u32,
    op: Op,
    confirm: Confirm,
}

/// One host's disk.
struct Disk {
    seed: Seed,
    durable: BTreeMap<u32, Image>,
    seen: BTreeMap<u32, Image>,
    waiting: VecDeque<Frame>,
    syncing: bool,
    /// No sync has ended since this tick.
    hung_since: Option<u64>,
    /// The host dies soon after it saves the next vote.
    die_after_vote: bool,
    /// Counts starts of its host.
    life: u64,
    /// A sync takes this long, in ticks: shortest and longest.
    sync_ticks: (u64, u64),
    usual_ticks: (u64, u64),
    stats: DiskStats,
}

/// What happened to a disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskStats {
    /// Syncs done.
    pub syncs: u64,
    /// Entries lost in crashes.
    pub lost_entries: u64,
    /// Votes lost in crashes.
    pub lost_votes: u64,
}

thread_local! {
    static DISKS: RefCell<BTreeMap<HostId, Disk>> = const { RefCell::new(BTreeMap::new()) };
}

fn with<T>(host: HostId, f: impl FnOnce(&mut Disk) -> T) -> T {
    DISKS.with_borrow_mut(|disks| f(disks.get_mut(&host).expect("every node has a disk")))
}

/// A new, empty disk, whose syncs take this many ticks.
pub fn create(host: HostId, seed: &Seed, usual_ticks: (u64, u64)) {
    let disk = Disk {
        seed: seed.fork(&format!("disk-{host}")),
        durable: BTreeMap::new(),
        seen: BTreeMap::new(),
        waiting: VecDeque::new(),
        syncing: false,
        hung_since: None,
        die_after_vote: false,
        life: 0,
        usual_ticks,
        sync_ticks: usual_ticks,
        stats: DiskStats::default(),
    };
    DISKS.with_borrow_mut(|disks| disks.insert(host, disk));
}

/// From now on a sync takes this many ticks.
pub fn set_sync_ticks(host: HostId, least: u64, most: u64) {
    with(host, |disk| disk.sync_ticks = (least, most));
}

/// From now on syncs take as long as at the start.
pub fn restore_sync_ticks(host: HostId) {
    with(host, |disk| {
        disk.sync_ticks = disk.usual_ticks;
        disk.hung_since = None;
    });
}

/// No sync ends until [`restore_sync_ticks`] or a crash.
pub fn hang(host: HostId) {
    with(host, |disk| disk.hung_since = disk.hung_since.or(Some(world::tick())));
}

/// For how many ticks a disk has been hanging.
#[must_use]
pub fn hung_ticks(host: HostId) -> Option<u64> {
    with(host, |disk| disk.hung_since).map(|since| world::tick() - since)
}

/// Lets the host die soon after it saves the next vote.
pub fn die_after_vote(host: HostId) {
    with(host, |disk| disk.die_after_vote = true);
}

/// Takes back every [`die_after_vote`].
pub fn disarm() {
    DISKS.with_borrow_mut(|disks| disks.values_mut().for_each(|d| d.die_after_vote = false));
}

/// What has happened to a disk so far.
#[must_use]
pub fn stats(host: HostId) -> DiskStats {
    with(host, |disk| disk.stats)
}

/// The host's process has died: a prefix of what was not confirmed stays on the disk.
pub fn crash(host: HostId) {
    let lost = with(host, |disk| {
        disk.life += 1;
        disk.hung_since = None;
        disk.syncing = false;
        let keep = disk.seed.below(disk.waiting.len() as u64 + 1) as usize;
        let lost = disk.waiting.split_off(keep);
        for frame in &disk.waiting {
            disk.durable.entry(frame.group).or_default().apply(&frame.op);
        }
        let kept = std::mem::take(&mut disk.waiting);
        let mut lost_ops = lost.iter().map(|frame| (frame.group, &frame.op));
        // Part of the next frame may be on the disk too.
        if let Some((group, Op::Append(entries))) = lost_ops.next() {
            let part = disk.seed.below(entries.len() as u64 + 1) as usize;
            let op = Op::Append(entries[..part].to_vec());
            disk.durable.entry(group).or_default().apply(&op);
        }
        for frame in &lost {
            match &frame.op {
                Op::Append(entries) => disk.stats.lost_entries += entries.len() as u64,
                Op::Vote(_) => disk.stats.lost_votes += 1,
                _ => {}
            }
        }
        disk.seen = disk.durable.clone();
        (kept, lost)
    });
    // Dropping the callbacks of a dead process may call back into this module.
    drop(lost);
}

/// One group's log on a host's disk, as the process that opened it uses it.
#[derive(Clone, Copy, Debug)]
pub struct DiskLog {
    host: HostId,
    group: u32,
    life: u64,
}

impl DiskLog {
    /// The log of `group` on the disk of `host`.
    #[must_use]
    pub fn open(host: HostId, group: u32) -> Self {
        let life = with(host, |disk| disk.life);
        Self { host, group, life }
    }

    fn image<T>(&self, f: impl FnOnce(&Image) -> T) -> T {
        with(self.host, |disk| f(disk.seen.entry(self.group).or_default()))
    }

    fn submit(&self, op: Op, confirm: Confirm) {
        let (host, life) = (self.host, self.life);
        let mut confirm = Some(confirm);
        let start = with(host, |disk| {
            if disk.life != life {
                // A task of a process that has died meanwhile.
                return None;
            }
            disk.seen.entry(self.group).or_default().apply(&op);
            let confirm = confirm.take().expect("taken once");
            disk.waiting.push_back(Frame { group: self.group, op, confirm });
            let idle = !std::mem::replace(&mut disk.syncing, true);
            idle.then(|| disk.sync_takes())
        });
        if let Some(ticks) = start {
            world::after(host, ticks, move || sync(host, life));
        }
    }
}

impl Disk {
    fn sync_takes(&mut self) -> u64 {
        let (least, most) = self.sync_ticks;
        let usual = least + self.seed.below(most - least + 1);
        // With these faults, what is confirmed too early must be at risk for a while.
        let early = ["skip_log_fsync", "skip_vote_fsync", "ack_before_quorum"];
        if early.into_iter().any(planted::is) {
            return usual + 40;
        }
        // Now and then a sync takes long.
        if self.seed.one_in(200) { usual + self.seed.below(60) } else { usual }
    }
}

/// Makes every waiting frame durable, and confirms them in order.
fn sync(host: HostId, life: u64) {
    if hung_ticks(host).is_some() {
        return world::after(host, 10, move || sync(host, life));
    }
    let frames = with(host, |disk| {
        if disk.life != life {
            return VecDeque::new();
        }
        let frames = std::mem::take(&mut disk.waiting);
        for frame in &frames {
            disk.durable.entry(frame.group).or_default().apply(&frame.op);
        }
        disk.stats.syncs += 1;
        frames
    });
    world::trace(format_args!("n{host} sync {} frames", frames.len()));
    for frame in frames {
        match frame.confirm {
            Confirm::Callback(done) => done(Ok(())),
            // The task that waited may be gone.
            Confirm::Reply(reply) => drop(reply.send(Ok(()))),
            Confirm::Nobody => {}
        }
    }
    let again = with(host, |disk| {
        if disk.life != life {
            return None;
        }
        disk.syncing = !disk.waiting.is_empty();
        disk.syncing.then(|| disk.sync_takes())
    });
    if let Some(ticks) = again {
        world::after(host, ticks, move || sync(host, life));
    }
}

fn gone() -> io::Error {
    io::Error::other("the disk is gone")
}

impl RaftLog for DiskLog {
    fn state(&self) -> GroupLogState {
        self.image(|image| image.state)
    }

    fn append(&self, entries: Vec<RawEntry>, done: Done) {
        quorate_raft_node::crash_point!("log.append.queued");
        if planted::is("skip_log_fsync") {
            self.submit(Op::Append(entries), Confirm::Nobody);
            return done(Ok(()));
        }
        self.submit(Op::Append(entries), Confirm::Callback(done));
        quorate_raft_node::crash_point!("log.append.written");
    }

    async fn save_vote(&self, vote: VoteRecord) -> io::Result<()> {
        let host = self.host;
        if with(host, |disk| std::mem::take(&mut disk.die_after_vote)) {
            // A candidate asks for votes, and a voter answers, once its vote is durable.
            world::after(host, world::dice(7), move || cluster::die(host));
        }
        if planted::is("skip_vote_fsync") {
            self.submit(Op::Vote(vote), Confirm::Nobody);
            return Ok(());
        }
        let (reply, answer) = oneshot::channel();
        self.submit(Op::Vote(vote), Confirm::Reply(reply));
        let saved = answer.await.map_err(|_| gone())?;
        quorate_raft_node::crash_point!("log.vote.synced");
        saved
    }

    fn save_committed(&self, point: Option<Point>) {
        self.submit(Op::Committed(point), Confirm::Nobody);
    }

    async fn truncate_after(&self, last_kept: Option<u64>) -> io::Result<()> {
        let (reply, answer) = oneshot::channel();
        self.submit(Op::Truncate(last_kept), Confirm::Reply(reply));
        quorate_raft_node::crash_point!("log.truncate.written");
        answer.await.map_err(|_| gone())?
    }

    async fn purge(&self, term: u64, index: u64) -> io::Result<()> {
        if self.image(|image| image.state.purged.is_some_and(|(_, purged)| purged >= index)) {
            return Ok(());
        }
        let (reply, answer) = oneshot::channel();
        self.submit(Op::Purge((term, index)), Confirm::Reply(reply));
        quorate_raft_node::crash_point!("log.purge.written");
        answer.await.map_err(|_| gone())?
    }

    async fn clear(&self) -> io::Result<()> {
        let (reply, answer) = oneshot::channel();
        self.submit(Op::Clear, Confirm::Reply(reply));
        answer.await.map_err(|_| gone())?
    }

    fn current_write(&self) -> Option<Operation> {
        with(self.host, |disk| disk.syncing.then_some(Operation(disk.stats.syncs)))
    }

    fn outline(&self, from: u64, to: u64) -> Vec<RawEntry> {
        self.image(|image| {
            let entries = image.entries.range(from..to.max(from));
            entries.map(|(_, entry)| RawEntry { payload: bytes::Bytes::new(), ..*entry }).collect()
        })
    }

    async fn read(&self, from: u64, to: u64, max_bytes: u64) -> io::Result<Vec<RawEntry>> {
        Ok(self.image(|image| {
            let mut bytes = 0;
            let there = image.entries.range(from..to.max(from)).map(|(_, entry)| entry.clone());
            there
                .enumerate()
                .take_while(|(at, entry)| {
                    bytes += entry.payload.len() as u64;
                    *at == 0 || bytes <= max_bytes
                })
                .map(|(_, entry)| entry)
                .collect()
        }))
    }
}

/// What an entry takes on the disk in addition to its payload.
const ENTRY_BYTES: u64 = 64;

impl LogSize for DiskLog {
    fn bytes_between(&self, after: u64, upto: u64) -> u64 {
        self.image(|image| {
            let between = image.entries.range(after + 1..=upto.max(after + 1));
            between.map(|(_, entry)| entry.payload.len() as u64 + ENTRY_BYTES).sum()
        })
    }

    fn index_keeping(&self, bytes: u64) -> u64 {
        self.image(|image| {
            let mut kept = 0;
            for (index, entry) in image.entries.iter().rev() {
                kept += entry.payload.len() as u64 + ENTRY_BYTES;
                if kept >= bytes {
                    return index.saturating_sub(1);
                }
            }
            0
        })
    }
}
