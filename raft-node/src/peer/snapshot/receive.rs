//! The receiving side of a snapshot transfer.
//!
//! Each chunk is written to the disk as it arrives. After a broken transfer, the next one continues
//! where it ended. A group receives one snapshot at a time: a newer transfer replaces an older one.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use futures::{FutureExt, Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use parking_lot::Mutex;
use quorate_proto::raft::v1::{
    self as pb, peer_error::Kind, snapshot_frame::Body, snapshot_reply_frame::Body as Reply,
};
use quorate_state_machine::types::GroupId;
use tokio::sync::{OwnedMutexGuard, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    files::{IncomingSnapshot, ReceiveError},
    pace::Pace,
    verify,
};
use crate::{
    log_store::RealDisk,
    member::{NodeId, ReplicaId},
    membership::identity::replica_dir,
    peer::{
        endpoint::{Shared, check_own_vote, error},
        handler::{PeerHandler, SnapshotVerdict},
        rows,
        stats::PeerStats,
        wire::{snapshot_meta, vote, vote_to_frame},
    },
    raft::{
        snapshot_data::SnapshotDir,
        types::alias::{SnapshotMeta, Vote},
    },
    runtime,
};

/// How often the sender gets a keep-alive while there is nothing else to send. Well below the stall
/// timeout.
const TICK: Duration = Duration::from_secs(1);

/// Replies that wait to be sent. A sender that does not read them stops the transfer.
const REPLIES: usize = 16;

/// The directories for incoming snapshots, with a lock for each.
pub struct SnapshotReceiver {
    data_dir: PathBuf,
    slots: Mutex<BTreeMap<u32, Arc<Slot>>>,
}

/// The transfers of a group.
struct Slot {
    /// Number of the newest transfer. An older one stops when it changes.
    newest: watch::Sender<u64>,
    /// Held by the transfer that uses the group's incoming directory.
    busy: Arc<tokio::sync::Mutex<()>>,
    progress: Mutex<pb::SnapshotProgress>,
    /// How much of the snapshot should have arrived, according to its sender.
    due_percent: Mutex<u32>,
}

impl SnapshotReceiver {
    /// Receives into `<data_dir>/groups/<group>/incoming/`.
    #[must_use]
    pub fn new(data_dir: PathBuf) -> Self {
        Self { data_dir, slots: Mutex::default() }
    }

    pub(in crate::peer) fn progress(&self) -> Vec<pb::SnapshotProgress> {
        self.slots.lock().values().map(|slot| *slot.progress.lock()).collect()
    }

    pub(in crate::peer) fn set_due(&self, group: u32, percent: u32) {
        if let Some(slot) = self.slots.lock().get(&group) {
            *slot.due_percent.lock() = percent;
        }
    }

    fn incoming_dir(&self, offer: &Offer) -> PathBuf {
        let replica = ReplicaId { group: GroupId(offer.group), generation: offer.generation };
        self.data_dir.join(replica_dir(replica)).join("incoming")
    }

    fn slot(&self, group: u32) -> Arc<Slot> {
        let new = || {
            Arc::new(Slot {
                newest: watch::Sender::new(0),
                busy: Arc::default(),
                progress: Mutex::default(),
                due_percent: Mutex::default(),
            })
        };
        let mut slots = self.slots.lock();
        slots.entry(group).or_insert_with(new).clone()
    }
}

/// Serves a transfer.
pub(in crate::peer) fn serve(
    shared: Arc<Shared>,
    mut frames: BoxStream<'static, pb::SnapshotFrame>,
) -> impl Stream<Item = pb::SnapshotReplyFrame> + Send + 'static {
    let (out, replies) = mpsc::channel(REPLIES);
    runtime::spawn(async move {
        let Some(first) = frames.next().await else { return };
        let (caller, group) = first.identity.as_ref().map_or((0, 0), |i| (i.from, i.group));
        let out = Out { identity: shared.me.frame(caller, group), replies: out };
        if matches!(first.body, Some(Body::Rows(_))) {
            return serve_rows(&shared, first, frames, &out).await;
        }
        let end = match begin(&shared, first).await {
            Ok(Begun::Offer(offer)) => receive(&shared, offer, frames, &out).await,
            Ok(Begun::Answer(vote)) => Ok(vote),
            Err(error) => Err(Stop::Tell(error)),
        };
        let last = match end {
            Ok(vote) => Reply::Done(vote_to_frame(&vote)),
            Err(Stop::Tell(error)) => {
                tracing::warn!(group, from = caller, "snapshot refused: {}", error.message);
                Reply::Error(error)
            }
            Err(Stop::Gone) => {
                tracing::info!(group, from = caller, "snapshot transfer was interrupted");
                return;
            }
        };
        // A sender that is gone gets the answer when it tries again.
        let _ = out.send(last).await;
    });
    ReceiverStream::new(replies)
}

/// Serves a stream that asks for rows instead, until it ends or stays idle.
async fn serve_rows(
    shared: &Shared,
    first: pb::SnapshotFrame,
    mut frames: BoxStream<'static, pb::SnapshotFrame>,
    out: &Out,
) {
    let mut view = None;
    let mut next = Some(first);
    while let Some(frame) = next {
        let answer = rows::answer(shared, &mut view, frame).await;
        let exchange = async {
            out.send(answer.map_or_else(Reply::Error, Reply::Rows)).await.ok()?;
            frames.next().await
        };
        next = runtime::timeout(shared.options.snapshot_stall, exchange).await.unwrap_or(None);
    }
}

struct Out {
    identity: pb::Identity,
    replies: mpsc::Sender<pb::SnapshotReplyFrame>,
}

impl Out {
    async fn send(&self, body: Reply) -> Result<(), Stop> {
        let frame =
            pb::SnapshotReplyFrame { identity: Some(self.identity.clone()), body: Some(body) };
        self.replies.send(frame).await.map_err(|_| Stop::Gone)
    }

    /// Waits for slow work, and sends keep-alives in the meantime. Continues if the sender is gone:
    /// the work may be an installation, which must be completed.
    async fn with_signs_of_life<T>(&self, work: impl Future<Output = T> + Send) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            match runtime::timeout(TICK, &mut work).await {
                Ok(result) => return result,
                Err(_) => {
                    let _ = self.send(Reply::Working(pb::SnapshotWorking {})).now_or_never();
                }
            }
        }
    }
}

/// Why a transfer ends early.
enum Stop {
    /// With an error for the sender.
    Tell(pb::PeerError),
    /// The sender is gone.
    Gone,
}

impl From<ReceiveError> for Stop {
    fn from(e: ReceiveError) -> Self {
        Self::Tell(e.to_frame())
    }
}

/// A snapshot that the group needs.
struct Offer {
    from: NodeId,
    group: u32,
    generation: u64,
    handler: Arc<dyn PeerHandler>,
    vote: Vote,
    meta: SnapshotMeta,
    begin: pb::SnapshotBegin,
}

enum Begun {
    Offer(Box<Offer>),
    Answer(Vote),
}

/// Checks the first frame, and asks the group whether it needs the snapshot.
async fn begin(shared: &Shared, first: pb::SnapshotFrame) -> Result<Begun, pb::PeerError> {
    let (from, handler) = shared.route(first.identity.as_ref())?;
    let (group, generation) = first.identity.as_ref().map_or((0, 0), |i| (i.group, i.generation));
    let Some(Body::Begin(begin)) = first.body else {
        return Err(error(Kind::Malformed, "a snapshot transfer that does not begin with Begin"));
    };
    let vote = vote(begin.vote.as_ref(), "SnapshotBegin.vote")?;
    check_own_vote(from, vote.leader_id.voted_for)?;
    let (meta, _) = snapshot_meta(&begin.meta, &vote)?;
    match handler.check_snapshot(vote, &meta).await? {
        SnapshotVerdict::Answer(vote) => Ok(Begun::Answer(vote)),
        SnapshotVerdict::Refuse(why) => Err(error(Kind::Malformed, why)),
        SnapshotVerdict::Transfer => Ok(Begun::Offer(Box::new(Offer {
            from,
            group,
            generation,
            handler,
            vote,
            meta,
            begin,
        }))),
    }
}

async fn receive(
    shared: &Arc<Shared>,
    offer: Box<Offer>,
    frames: BoxStream<'static, pb::SnapshotFrame>,
    out: &Out,
) -> Result<Vote, Stop> {
    let slot = shared.snapshots.slot(offer.group);
    let mut turn = Turn::next(&slot);
    let guard = {
        // An older transfer finishes its current write and stops; an installation is completed.
        let waiting = out.with_signs_of_life(slot.busy.clone().lock_owned());
        tokio::select! {
            biased;
            () = turn.lost() => return Err(superseded()),
            guard = waiting => guard,
        }
    };
    let files = open(shared, &offer, guard, out).await?;
    tracing::info!(group = offer.group, from = offer.from, id = %offer.begin.snapshot_id,
        "receiving a snapshot");
    let resume = files.resume();
    let sizes = || offer.begin.files.iter().map(|file| file.sparse_bytes.unwrap_or(file.size));
    *slot.progress.lock() = pb::SnapshotProgress {
        group: offer.group,
        generation: offer.generation,
        received_bytes: sizes()
            .zip(&resume.files)
            .map(|(size, file)| size.min(file.have_bytes))
            .sum(),
        total_bytes: sizes().fold(0, u64::saturating_add),
    };
    out.send(Reply::Resume(resume)).await?;
    let files = copy(shared, &offer, files, frames, &mut turn, out).await?;
    let files = verify(shared, &offer, files, out).await?;
    let (dir, guard) = blocking(move || files.finish(), out).await?;
    install(offer, dir, guard, out).await
}

fn superseded() -> Stop {
    Stop::Tell(error(
        Kind::Superseded,
        "a newer snapshot transfer of this group has replaced this one",
    ))
}

/// A transfer's position among its group's transfers.
struct Turn {
    number: u64,
    newest: watch::Receiver<u64>,
}

impl Turn {
    fn next(slot: &Slot) -> Self {
        let mut number = 0;
        slot.newest.send_modify(|newest| {
            *newest += 1;
            number = *newest;
        });
        Self { number, newest: slot.newest.subscribe() }
    }

    /// Resolves when there is a newer transfer.
    async fn lost(&mut self) {
        let number = self.number;
        if self.newest.wait_for(|newest| *newest != number).await.is_err() {
            // The receiver is gone, so there will be no newer transfer.
            std::future::pending::<()>().await;
        }
    }
}

async fn open(
    shared: &Arc<Shared>,
    offer: &Offer,
    guard: OwnedMutexGuard<()>,
    out: &Out,
) -> Result<IncomingSnapshot, Stop> {
    let root = shared.snapshots.incoming_dir(offer);
    let begin = offer.begin.clone();
    let usual = shared.options.snapshot_reserve_bytes;
    let reserve = shared.host.builds().reserve_for(GroupId(offer.group), &begin, usual);
    let disk = Arc::new(RealDisk);
    blocking(move || IncomingSnapshot::open(root, &begin, reserve, disk, guard), out).await
}

/// Receives chunks until the end of the snapshot.
async fn copy(
    shared: &Arc<Shared>,
    offer: &Offer,
    mut files: IncomingSnapshot,
    mut frames: BoxStream<'static, pb::SnapshotFrame>,
    turn: &mut Turn,
    out: &Out,
) -> Result<IncomingSnapshot, Stop> {
    let stall = shared.options.snapshot_stall;
    let mut written = 0;
    let slot = shared.snapshots.slot(offer.group);
    *slot.due_percent.lock() = 0;
    let is_moved_here = shared.host.builds().is_receiving(shared.me.node_id, GroupId(offer.group));
    let limit = Some(shared.options.move_bytes_per_s).filter(|rate| *rate > 0 && is_moved_here);
    let mut pace = limit.map(Pace::new);
    loop {
        let frame = tokio::select! {
            biased;
            () = turn.lost() => return Err(superseded()),
            frame = runtime::timeout(stall, frames.next()) => frame,
        };
        let Ok(Some(frame)) = frame else { return Err(Stop::Gone) };
        let (from, _) = shared.route(frame.identity.as_ref()).map_err(Stop::Tell)?;
        if from != offer.from || frame.identity.is_none_or(|i| i.group != offer.group) {
            let what = "a frame of another transfer";
            return Err(Stop::Tell(error(Kind::Malformed, what)));
        }
        match frame.body {
            Some(Body::Chunk(chunk)) => {
                let length = chunk.data.len() as u64;
                files = blocking(move || files.chunk(&chunk).map(|()| files), out).await?;
                written += length;
                slot.progress.lock().received_bytes += length;
                if let Some(pace) = &mut pace {
                    let pause = pace.pause(length, *slot.progress.lock(), *slot.due_percent.lock());
                    runtime::sleep(pause).await;
                }
                PeerStats::add(&shared.stats.snapshot_bytes_received, length);
                out.send(Reply::WrittenBytes(written)).await?;
            }
            Some(Body::FileEnd(end)) => {
                files = blocking(move || files.file_end(&end).map(|()| files), out).await?;
            }
            Some(Body::End(_)) => return Ok(files),
            Some(Body::Begin(_) | Body::Rows(_)) | None => {
                let what = "an unexpected frame inside a snapshot transfer";
                return Err(Stop::Tell(error(Kind::Malformed, what)));
            }
        }
    }
}

/// Checks the received data against its own checksums. After a refusal the files stay, so the same
/// snapshot does not cross the network again.
async fn verify(
    shared: &Shared,
    offer: &Offer,
    files: IncomingSnapshot,
    out: &Out,
) -> Result<IncomingSnapshot, Stop> {
    let read = move || verify::verify(files.complete_dir()?).map(|found| (files, found));
    let check = async {
        let (files, damaged) = runtime::blocking(read).await?;
        verify::check_lost(shared, GroupId(offer.group), offer.from, damaged).await?;
        Ok::<_, ReceiveError>(files)
    };
    let verified = out.with_signs_of_life(check).await;
    let Some(state) = shared.host.builds().state(GroupId(offer.group)) else {
        return Ok(verified?);
    };
    match &verified {
        Ok(_) => *state.damage.refused_copy.lock() = None,
        Err(ReceiveError::SourceDamaged(error)) => {
            tracing::error!(group = offer.group, from = offer.from, %error, "a snapshot is damaged");
            let pause = verify::pause(&state, offer.from);
            let voters = offer.meta.last_membership.voter_ids().collect();
            verify::note_refusal(&state, offer.from, voters);
            drop(state);
            out.with_signs_of_life(runtime::sleep(pause)).await;
        }
        Err(_) => {}
    }
    Ok(verified?)
}

/// Installs the snapshot, even if the task of the transfer is dropped, and removes the files that
/// are left.
async fn install(
    offer: Box<Offer>,
    dir: SnapshotDir,
    guard: OwnedMutexGuard<()>,
    out: &Out,
) -> Result<Vote, Stop> {
    let installing: BoxFuture<'static, _> = async move {
        let Offer { handler, vote, meta, .. } = *offer;
        let result = handler.install_snapshot(vote, meta, dir.clone()).await;
        // Has no effect if the handler has renamed the directory.
        dir.discard();
        drop(guard);
        result
    }
    .boxed();
    let task = runtime::spawn(installing);
    match out.with_signs_of_life(task).await {
        Ok(Ok(vote)) => Ok(vote),
        Ok(Err(e)) => Err(Stop::Tell(e.into())),
        Err(e) => Err(Stop::Tell(error(Kind::Fatal, format!("the installation was aborted: {e}")))),
    }
}

/// Runs blocking work on the files. If this task is dropped, the work still finishes, and only then
/// releases the group's lock, which it owns.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ReceiveError> + Send + 'static,
    out: &Out,
) -> Result<T, Stop> {
    Ok(out.with_signs_of_life(runtime::blocking(work)).await?)
}
