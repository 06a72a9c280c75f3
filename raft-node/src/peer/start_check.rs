//! Decides during a Hello whether to accept the other node's start. Both sides run this check.
//!
//! An old start is refused by its number ([`super::known_starts`]). A new one usually means that
//! the node has restarted. But a copy of a running node's disk has a new start as well, and would
//! displace the node. So before a new start is accepted, the addresses of the previous one are
//! asked: if that start still answers, the new one is refused.
//!
//! A node that is refused by any peer must stop ([`super::refusals`]).

use std::{sync::Arc, time::Duration};

use quorate_proto::raft::v1 as pb;
use uuid::Uuid;

use super::{
    book::{BookError, PeerBook},
    client::PeerClient,
    identity::{Mismatch, sixteen_bytes},
    known_starts::{KnownStart, StartAge, age},
};
use crate::{
    member::{NodeAddress, NodeId},
    membership::start::Start,
    runtime,
};

/// How long the previous start has to answer. A running node answers at once; one that takes longer
/// is down, or its peers can't reach it, which is the same here.
const ASK_WITHIN: Duration = Duration::from_secs(1);

/// How long a Hello waits until the raised number of a known start is durable.
const RENEW_WITHIN: Duration = Duration::from_millis(200);

/// A start in the protocol.
pub(super) fn start_frame(start: Option<Start>) -> Option<pb::Start> {
    let start = start?;
    Some(pb::Start { number: start.number, nonce: start.nonce.as_bytes().to_vec().into() })
}

/// The reverse. `None`: a build that does not number its starts.
pub(super) fn start_of(frame: Option<&pb::Start>) -> Result<Option<Start>, Mismatch> {
    let Some(frame) = frame else { return Ok(None) };
    let nonce = Uuid::from_bytes(sixteen_bytes(&frame.nonce, "nonce of its start")?);
    Ok(Some(Start { number: frame.number, nonce }))
}

/// A node with the start that it reports in a Hello.
pub(super) struct Introduction {
    pub node: NodeId,
    pub reported: KnownStart,
    /// Where it answered this Hello, if it did not send it: need not be asked again.
    pub answered_at: Option<String>,
}

impl Introduction {
    pub fn new(
        node: NodeId,
        start: Start,
        (peer, client): (&str, &str),
        answered_at: Option<&str>,
    ) -> Self {
        let address = NodeAddress { peer: peer.to_owned(), client: client.to_owned() };
        let reported = KnownStart { start, address };
        Self { node, reported, answered_at: answered_at.map(str::to_owned) }
    }
}

/// Runs [`check_start`] in its own task. The caller of a Hello may time out before all addresses
/// were asked; the check still completes, so that its next Hello is answered at once.
pub(super) async fn check_start_in_task(
    book: &Arc<PeerBook>,
    client: Option<&Arc<PeerClient>>,
    me: NodeId,
    introduction: Introduction,
) -> Result<(), BookError> {
    // The usual case needs no task.
    if book.starts().has(introduction.node, &introduction.reported.start) {
        return Ok(());
    }
    let (book, client) = (book.clone(), client.cloned());
    let check = async move { check_start(&book, client.as_deref(), me, introduction).await };
    runtime::spawn(check).await.expect("a panic aborts, and nothing cancels the task")
}

/// Accepts a start and records it. A new one is durable on return. Without a `client`, no address
/// is asked.
pub(super) async fn check_start(
    book: &Arc<PeerBook>,
    client: Option<&PeerClient>,
    me: NodeId,
    introduction: Introduction,
) -> Result<(), BookError> {
    let Introduction { node, reported, answered_at } = introduction;
    if book.starts().has(node, &reported.start) {
        return Ok(());
    }
    let newest = book.starts().newest(node);
    // A start that has only raised its number is still the same process.
    let same = newest.as_ref().is_some_and(|newest| newest.start.nonce == reported.start.nonce);
    if age(newest.as_ref().map(|newest| &newest.start), &reported.start) == StartAge::New
        && !same
        && let Some(client) = client
    {
        let mut addresses = client.addresses_of(node);
        addresses.extend(newest.map(|newest| newest.address.peer));
        addresses.retain(|at| !at.is_empty() && Some(at) != answered_at.as_ref());
        addresses.sort();
        addresses.dedup();
        for address in addresses {
            let Some(there) = client.identify(node, &address, ASK_WITHIN).await else { continue };
            if there.start.map(|start| start.nonce) != Some(reported.start.nonce) {
                return Err(Mismatch::RunsElsewhere { node, address }.into());
            }
        }
    }
    let (start, known) = (reported.start.number, book.clone());
    let record = runtime::blocking(move || known.starts().record(node, reported));
    // A node with a hung disk still needs its Hellos. A later one records the raised number.
    let age = match same {
        true if book.starts().is_writing() => StartAge::Newest,
        true => runtime::timeout(RENEW_WITHIN, record).await.unwrap_or(StartAge::Newest),
        false => record.await,
    };
    match age {
        StartAge::Newest => Ok(()),
        StartAge::New => {
            if !same && let Some(client) = client {
                client.note_new_start();
            }
            Ok(())
        }
        StartAge::Old => {
            let newest = book.starts().newest(node).map_or(0, |newest| newest.start.number);
            Err(Mismatch::CopiedDisk { node, start, newest, me }.into())
        }
    }
}
