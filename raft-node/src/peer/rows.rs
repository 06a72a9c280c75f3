//! Both sides of a request for rows of another replica's state, with which a replica repairs its own.
//!
//! The requests use a stream of the snapshot lane, so that they delay neither heartbeats nor appends.
//! A request without a page asks whether the whole state is intact.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::BoxStream};
use quorate_proto::raft::v1::{
    self as pb, peer_error::Kind, rows_request::Page, snapshot_frame::Body,
    snapshot_reply_frame::Body as Reply,
};
use quorate_state_machine::{
    keys::Key,
    read::{LogRange, StoredRow},
    store::ReadView,
    types::{GroupId, Incarnation, Offset},
    view::ViewError,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    client::{CallError, PeerClient},
    endpoint::{Shared, error},
    transport::{PeerAddress, TransportError},
    wire::WireError,
};
use crate::{
    raft::{inspection, state_machine::Report},
    runtime,
};

/// Bytes of rows in one answer, which has at least one row.
const ANSWER_BYTES: usize = 1 << 20;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// [`Verification::Pending`], for people.
pub const VERIFYING: &str = "its data is still being verified";

/// How far a replica has got with reading its state back, without finding damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    Pending,
    Passed,
}

fn checksum(key: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), value)
}

/// Answers one request. `view` is the stream's view, which its first request chooses.
pub(super) async fn answer(
    shared: &Shared,
    view: &mut Option<Arc<ReadView>>,
    frame: pb::SnapshotFrame,
) -> Result<pb::Rows, pb::PeerError> {
    shared.route(frame.identity.as_ref())?;
    let Some(Body::Rows(pb::RowsRequest { group, current, page })) = frame.body else {
        return Err(error(Kind::Malformed, "an unexpected frame among requests for rows"));
    };
    let group = GroupId(group);
    let unavailable = |why: String| error(Kind::Unavailable, why);
    let chosen_view = async {
        if let Some(view) = view.as_ref() {
            return Ok(view.clone());
        }
        let new = shared.host.view(group, current).await.map_err(unavailable)?;
        Ok::<_, pb::PeerError>(view.insert(Arc::new(new)).clone())
    };
    match page {
        None => match shared.host.verify(group).await.map_err(unavailable)? {
            Verification::Passed => Ok(pb::Rows::default()),
            Verification::Pending => Err(error(Kind::Verifying, VERIFYING)),
        },
        Some(Page::Copies(question)) => {
            let copies = shared.host.copies(group, None, question).await.map_err(unavailable)?;
            Ok(pb::Rows { copies, ..pb::Rows::default() })
        }
        Some(Page::FromKey(from)) => {
            let view = chosen_view.await?;
            runtime::blocking(move || to_page(inspection::intact_rows(&view, &from, ANSWER_BYTES)))
                .await
        }
        Some(Page::Batches(range)) => {
            let view = chosen_view.await?;
            let log = Incarnation(range.incarnation);
            let from = Offset(range.from_offset);
            let range = LogRange { log, offsets: from..Offset(range.to_offset) };
            let read = move || to_page(inspection::intact_batches(&view, &range, ANSWER_BYTES));
            let page = runtime::blocking(read).await;
            // This node's Raft log may have the batch that the peer needs.
            if page.is_err()
                && let Some(state) = shared.host.builds().state(group)
            {
                state.damage.report(Report::near(log, from));
            }
            page
        }
    }
}

fn to_page(rows: Result<Vec<StoredRow>, ViewError>) -> Result<pb::Rows, pb::PeerError> {
    let rows = rows.map_err(|why| error(Kind::Io, why.to_string()))?;
    let to_frame = |StoredRow { key, value }: StoredRow| pb::StateRow {
        crc32c: checksum(&key, &value),
        key: key.to_vec().into(),
        value,
    };
    Ok(pb::Rows { rows: rows.into_iter().map(to_frame).collect(), ..pb::Rows::default() })
}

/// One view of a peer's replica. The peer closes a stream that stays idle.
pub struct RemoteView {
    client: Arc<PeerClient>,
    to: PeerAddress,
    group: GroupId,
    frames: mpsc::Sender<pb::SnapshotFrame>,
    replies: BoxStream<'static, Result<pb::SnapshotReplyFrame, TransportError>>,
}

impl RemoteView {
    /// Connects to the peer.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn open(
        client: Arc<PeerClient>,
        to: PeerAddress,
        group: GroupId,
    ) -> Result<Self, CallError> {
        let timeout = client.options().connect_timeout;
        client.greet(&to, timeout).await?;
        let (frames, queue) = mpsc::channel(1);
        let queue = ReceiverStream::new(queue).boxed();
        let replies = client.transport().snapshot(&to, queue, timeout).await?;
        Ok(Self { client, to, group, frames, replies })
    }

    /// A page of the rows that are not batches. If the first request asks for a `current` view, it
    /// shows everything that was committed before.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn other_rows(
        &mut self,
        from: Vec<u8>,
        current: bool,
    ) -> Result<Vec<StoredRow>, CallError> {
        self.rows(Page::FromKey(from.into()), current).await
    }

    /// The first batches of `range`, verified here: at least one.
    ///
    /// # Errors
    /// [`CallError`], also if the peer can't read the first one.
    pub async fn batch_rows(&mut self, range: &LogRange) -> Result<Vec<StoredRow>, CallError> {
        let wanted = pb::BatchRange {
            incarnation: range.log.0,
            from_offset: range.offsets.start.0,
            to_offset: range.offsets.end.0,
        };
        let rows = self.rows(Page::Batches(wanted), false).await?;
        let mut next = range.offsets.start;
        for row in &rows {
            let batch = row.batch(range.log, next).map_err(|why| self.invalid(&why.to_string()))?;
            next = batch.next_offset();
        }
        if rows.is_empty() { Err(self.invalid("a page without batches")) } else { Ok(rows) }
    }

    /// Has the peer read its whole state back.
    ///
    /// # Errors
    /// [`CallError`], also if it finds damage.
    pub async fn verify(&mut self) -> Result<Verification, CallError> {
        match self.ask(None, true).await {
            Err(CallError::Remote { kind: Kind::Verifying, .. }) => Ok(Verification::Pending),
            answer => answer.map(|_| Verification::Passed),
        }
    }

    /// Which members have a record.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn copies(
        &mut self,
        question: pb::CopyQuestion,
    ) -> Result<Vec<pb::CopyReply>, CallError> {
        Ok(self.ask(Some(Page::Copies(question)), false).await?.copies)
    }

    async fn ask(&mut self, page: Option<Page>, current: bool) -> Result<pb::Rows, CallError> {
        let closed = || TransportError::Unreachable("the peer closed the stream".to_owned());
        // Any generation of the replica will do, so the frame is addressed to group 0.
        let identity = Some(self.client.me().frame(self.to.node_id, 0));
        let request = pb::RowsRequest { group: self.group.0, current, page };
        let frame = pb::SnapshotFrame { identity, body: Some(Body::Rows(request)) };
        self.frames.try_send(frame).map_err(|_| closed())?;
        let reply = runtime::timeout(ANSWER_TIMEOUT, self.replies.next()).await;
        let reply = reply.map_err(|_| TransportError::Timeout(ANSWER_TIMEOUT))?;
        let reply = reply.ok_or_else(closed)??;
        self.client.check_reply(&self.to, reply.identity.as_ref())?;
        match reply.body {
            Some(Reply::Rows(page)) => Ok(page),
            Some(Reply::Error(error)) => Err(self.client.remote(&self.to, error)),
            _ => Err(self.invalid("the reply answers another kind of request")),
        }
    }

    async fn rows(&mut self, page: Page, current: bool) -> Result<Vec<StoredRow>, CallError> {
        let rows = self.ask(Some(page), current).await?.rows;
        if rows.iter().any(|row| checksum(&row.key, &row.value) != row.crc32c) {
            return Err(self.invalid("a row arrived damaged"));
        }
        let stored =
            |row: pb::StateRow| StoredRow { key: Key::from_slice(&row.key), value: row.value };
        Ok(rows.into_iter().map(stored).collect())
    }

    fn invalid(&self, what: &str) -> CallError {
        self.client.malformed(&self.to, WireError::Inconsistent(what.to_owned()))
    }
}
