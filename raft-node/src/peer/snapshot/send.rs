//! The calling side of a snapshot transfer. Sends the files in chunks, with one chunk in memory,
//! and limits the bytes that the receiver has not yet reported as written.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use futures::{StreamExt, stream::BoxStream};
use openraft::{
    StorageError,
    errors::{StreamingError, Unreachable},
    type_config::TypeConfigExt,
};
use quorate_proto::raft::v1::{
    self as pb, peer_error::Kind, snapshot_frame::Body, snapshot_reply_frame::Body as Reply,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::source::Source;
use crate::{
    log_store,
    member::ReplicaId,
    peer::{
        client::{CallError, PeerClient},
        stats::PeerStats,
        transport::{PeerAddress, TransportError},
        wire::{self, WireError},
    },
    raft::{
        catching_up::CopyFailure,
        snapshot_data::SnapshotDir,
        state_machine::{Report, is_damaged},
        types::{
            TypeConfig,
            alias::{RaftLogId, Vote},
        },
    },
    runtime,
};

/// Frames that wait for the connection.
const QUEUE: usize = 2;

/// Why a transfer failed.
enum SendError {
    /// The peer or the network: a later attempt may succeed.
    Call(CallError),
    /// The local snapshot can't be read, which another attempt would not change.
    Local(io::Error),
}

impl<E: Into<CallError>> From<E> for SendError {
    fn from(e: E) -> Self {
        Self::Call(e.into())
    }
}

/// Sends a snapshot and waits until it is installed. Returns the peer's vote.
pub(in crate::peer) async fn send(
    client: &PeerClient,
    to: &PeerAddress,
    replica: ReplicaId,
    vote: Vote,
    snapshot: openraft::alias::SnapshotOf<TypeConfig, SnapshotDir>,
) -> Result<Vote, StreamingError<TypeConfig>> {
    let group = replica.group.0;
    match try_send(client, to, replica, vote, snapshot).await {
        Ok(vote) => Ok(vote),
        Err(SendError::Call(e)) => {
            if matches!(e, CallError::Remote { kind: Kind::SourceDamaged, .. }) {
                report_damage(client, replica);
            }
            client.copy_failed(group, to.node_id, &e);
            if client.is_silent(to) {
                // That is logged already, and the transfer is repeated often.
                tracing::debug!(group, to = to.node_id, "snapshot transfer failed: {e}");
            } else {
                tracing::warn!(group, to = to.node_id, "snapshot transfer failed: {e}");
            }
            Err(Unreachable::from_string(e).into())
        }
        Err(SendError::Local(e)) => {
            let is_missing = e.kind() == io::ErrorKind::NotFound;
            let is_damage = is_missing || is_damaged(&e) || log_store::is_damage(&e);
            if is_damage && report_damage(client, replica) {
                tracing::warn!(
                    group,
                    to = to.node_id,
                    "the snapshot is damaged, and is not sent: {e}"
                );
                let why = format!("the snapshot of node {} is damaged: {e}", client.me().node_id);
                client.transfers(group).failed(to.node_id, why, CopyFailure::SenderDamaged);
                return Err(Unreachable::from_string(e).into());
            }
            let source = TypeConfig::err_from_error(&e);
            Err(StorageError::read_snapshot(None, source).into())
        }
    }
}

/// Has the group's state checked, and its snapshot built again. Returns whether that will happen.
fn report_damage(client: &PeerClient, replica: ReplicaId) -> bool {
    client.host().builds().state(replica.group).is_some_and(|state| {
        state.damage.report(Report::Anywhere);
        state.damage.has_repairer.load(Ordering::Acquire)
    })
}

async fn try_send(
    client: &PeerClient,
    to: &PeerAddress,
    replica: ReplicaId,
    vote: Vote,
    snapshot: openraft::alias::SnapshotOf<TypeConfig, SnapshotDir>,
) -> Result<Vote, SendError> {
    client.greet(to, client.options().connect_timeout).await?;
    let dir = snapshot.snapshot;
    let snapshot_id = snapshot_id(client.me().node_id, snapshot.meta.last_log_id, &dir);
    let source = runtime::blocking(|| Source::open(dir)).await.map_err(SendError::Local)?;
    let (frames, queue) = mpsc::channel(QUEUE);
    let timeout = client.options().connect_timeout;
    let queue = ReceiverStream::new(queue).boxed();
    let replies = client.transport().snapshot(to, queue, timeout).await?;
    let identity = client.me().frame_to(to.node_id, replica);
    let mut transfer = Transfer { client, to, identity, frames, replies, sent: 0, written: 0 };
    let begin = pb::SnapshotBegin {
        vote: Some(wire::vote_to_frame(&vote)),
        meta: wire::snapshot_meta_bytes(&snapshot.meta),
        snapshot_id,
        files: source.files.clone(),
    };
    match transfer.run(begin, Arc::new(source)).await {
        Ok(impossible) => match impossible {},
        Err(End::Done(vote)) => Ok(vote),
        Err(End::Failed(e)) => Err(e),
    }
}

/// The same for all attempts to send this snapshot from here, so that a later one resumes an
/// earlier one. Need not be unique: the receiver's files are compared by checksum before they are
/// continued.
fn snapshot_id(me: u64, last: Option<RaftLogId>, dir: &SnapshotDir) -> String {
    let (term, index) = last.map_or((0, 0), |l| (l.leader_id.term, l.index));
    format!("n{me}-t{term}-i{index}-b{}", dir.bytes())
}

/// How a transfer ends.
enum End {
    /// The peer has installed the snapshot, had all of it, or follows a later leader.
    Done(Vote),
    Failed(SendError),
}

impl<E: Into<SendError>> From<E> for End {
    fn from(e: E) -> Self {
        Self::Failed(e.into())
    }
}

/// The success of a function that returns only with an [`End`].
enum Never {}

struct Transfer<'a> {
    client: &'a PeerClient,
    to: &'a PeerAddress,
    identity: pb::Identity,
    frames: mpsc::Sender<pb::SnapshotFrame>,
    replies: BoxStream<'static, Result<pb::SnapshotReplyFrame, TransportError>>,
    /// Bytes of chunks sent, and reported as written.
    sent: u64,
    written: u64,
}

impl Transfer<'_> {
    async fn run(&mut self, begin: pb::SnapshotBegin, source: Arc<Source>) -> Result<Never, End> {
        self.push(Body::Begin(begin)).await?;
        let resume = loop {
            if let Some(resume) = self.reply().await? {
                break resume;
            }
        };
        if resume.files.len() != source.files.len() {
            return Err(self.invalid("it resumes a different number of files"));
        }
        for (number, have) in resume.files.into_iter().enumerate() {
            let number = u32::try_from(number).map_err(|_| self.invalid("too many files"))?;
            self.file(number, source.clone(), have).await?;
        }
        self.push(Body::End(pb::SnapshotEnd {})).await?;
        loop {
            self.reply().await?;
        }
    }

    /// Sends the part of a file that the peer lacks.
    async fn file(
        &mut self,
        number: u32,
        source: Arc<Source>,
        have: pb::FileProgress,
    ) -> Result<(), End> {
        if have.have_bytes > source.files[number as usize].size {
            return Err(self.invalid("it claims more bytes of a file than the file has"));
        }
        let open = move || source.reader(number as usize, &have);
        let mut reader = runtime::blocking(open).await.map_err(local)?;
        let most = self.client.options().snapshot_chunk_bytes;
        loop {
            let piece;
            (piece, reader) =
                runtime::blocking(move || (reader.read(most, u64::MAX), reader)).await;
            let Some((offset, data)) = piece.map_err(local)? else { break };
            self.wait_for_window(data.len() as u64).await?;
            let crc32c = crc32c::crc32c(&data);
            self.push(Body::Chunk(pb::SnapshotChunk { file: number, offset, data, crc32c }))
                .await?;
        }
        self.push(Body::FileEnd(pb::SnapshotFileEnd { file: number, crc32c: reader.crc })).await
    }

    /// Waits until `bytes` fit into the window, or it is empty.
    async fn wait_for_window(&mut self, bytes: u64) -> Result<(), End> {
        let window = self.client.options().snapshot_window_bytes;
        while self.sent > self.written && self.sent - self.written + bytes > window {
            self.reply().await?;
        }
        self.sent += bytes;
        PeerStats::add(&self.client.stats().snapshot_bytes_sent, bytes);
        Ok(())
    }

    /// Passes a frame to the connection, and processes the replies that arrive in the meantime.
    async fn push(&mut self, body: Body) -> Result<(), End> {
        let frame = pb::SnapshotFrame { identity: Some(self.identity.clone()), body: Some(body) };
        loop {
            let frames = self.frames.clone();
            let place = tokio::select! {
                biased;
                reply = self.replies.next() => {
                    self.process(reply)?;
                    continue;
                }
                place = runtime::timeout(self.client.options().snapshot_stall, frames.reserve()) => {
                    place
                }
            };
            return match place {
                Ok(Ok(place)) => {
                    place.send(frame);
                    Ok(())
                }
                // The connection is closed; the replies contain the reason.
                Ok(Err(_)) => loop {
                    self.reply().await?;
                },
                Err(_) => Err(self.stalled()),
            };
        }
    }

    /// Waits for the next reply. Any reply is progress.
    async fn reply(&mut self) -> Result<Option<pb::SnapshotResume>, End> {
        let stall = self.client.options().snapshot_stall;
        match runtime::timeout(stall, self.replies.next()).await {
            Ok(reply) => self.process(reply),
            Err(_) => Err(self.stalled()),
        }
    }

    fn process(
        &mut self,
        reply: Option<Result<pb::SnapshotReplyFrame, TransportError>>,
    ) -> Result<Option<pb::SnapshotResume>, End> {
        let closed = || TransportError::Unreachable("the peer closed the transfer".to_owned());
        let reply = reply.ok_or_else(closed)??;
        self.client.check_reply(self.to, reply.identity.as_ref())?;
        match reply.body {
            Some(Reply::Resume(resume)) => Ok(Some(resume)),
            Some(Reply::WrittenBytes(bytes)) => {
                self.written = self.written.max(bytes);
                Ok(None)
            }
            Some(Reply::Working(_)) => Ok(None),
            Some(Reply::Done(vote)) => Err(match wire::vote(Some(&vote), "done") {
                Ok(vote) => End::Done(vote),
                Err(source) => self.client.malformed(self.to, source).into(),
            }),
            Some(Reply::Error(error)) => Err(self.client.remote(self.to, error).into()),
            Some(Reply::Rows(_)) | None => {
                Err(self.invalid("a reply that is no part of a transfer"))
            }
        }
    }

    fn stalled(&self) -> End {
        PeerStats::count(&self.client.stats().timeouts);
        TransportError::Timeout(self.client.options().snapshot_stall).into()
    }

    fn invalid(&self, what: &str) -> End {
        self.client.malformed(self.to, WireError::Inconsistent(what.to_owned())).into()
    }
}

fn local(e: io::Error) -> End {
    End::Failed(SendError::Local(e))
}
