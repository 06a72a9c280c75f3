//! Decides whether an append travels packed or plain.
//!
//! That depends on the node, so it is decided for each attempt, and the layers above keep the plain batch. They may
//! offer a packed form in addition ([`Batch::sent_as`](crate::Batch::sent_as)); only one of the two is sent.

use std::{
    collections::HashSet,
    sync::{Mutex, MutexGuard},
};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use quorate_packing::pack;
use quorate_proto::v1::{self as wire, AppendPart};
use tokio::sync::watch;

use super::{Endpoint, Requests};
use crate::errors::{Effect, ErrorKind, Result};

/// The request of a call that appends.
pub(super) trait Appends: Clone {
    type Answer;
    fn parts(&mut self) -> &mut [AppendPart];
    fn accepts_packed(answer: &Self::Answer) -> bool;
}

impl Appends for wire::AppendRequest {
    type Answer = wire::AppendResponse;

    fn parts(&mut self) -> &mut [AppendPart] {
        self.part.as_mut_slice()
    }

    fn accepts_packed(answer: &Self::Answer) -> bool {
        answer.accepts_packed
    }
}

impl Appends for wire::AppendMultiRequest {
    type Answer = wire::AppendMultiResponse;

    fn parts(&mut self) -> &mut [AppendPart] {
        &mut self.parts
    }

    fn accepts_packed(answer: &Self::Answer) -> bool {
        answer.accepts_packed
    }
}

#[derive(Debug)]
pub(super) struct Packer {
    enabled: bool,
    /// The nodes whose latest answer to a call accepted packed batches.
    accepting: Mutex<HashSet<Endpoint>>,
}

impl Packer {
    pub(super) fn new(enabled: bool) -> Self {
        Self { enabled, accepting: Mutex::default() }
    }

    fn accepting(&self) -> MutexGuard<'_, HashSet<Endpoint>> {
        self.accepting.lock().expect("nothing panics while holding it")
    }

    /// Makes a call with `send`. An older release may have replaced the node since its last answer. It finds no
    /// record in a packed part, and then gets the plain request.
    pub(super) async fn call<R: Appends, F: Future<Output = Result<R::Answer>>>(
        &self,
        to: &Endpoint,
        mut request: R,
        send: impl Fn(R) -> F,
    ) -> Result<R::Answer> {
        let accepted = self.accepting().contains(to);
        if let Some(packed) = packed_copy(&mut request, accepted) {
            match send(packed).await {
                Err(error)
                    if error.kind() == ErrorKind::Invalid && error.effect() == Effect::None => {}
                outcome => return outcome,
            }
        }
        let answer = send(request).await?;
        let accepts = self.enabled && R::accepts_packed(&answer);
        if accepts && !accepted {
            self.accepting().insert(to.clone());
        } else if accepted && !accepts {
            self.accepting().remove(to);
        }
        Ok(answer)
    }

    /// Returns the requests to send on a stream. `accepted` is `None` until the node's headers have arrived. Only a
    /// batch that is packed already waits for them, because the node could not restore that form.
    pub(super) fn stream(
        &self,
        requests: Requests,
        accepted: watch::Receiver<Option<bool>>,
    ) -> impl Stream<Item = wire::AppendStreamRequest> + Send + use<> {
        let enabled = self.enabled;
        futures::stream::unfold(
            (requests, accepted),
            move |(mut requests, mut accepted)| async move {
                let mut request = requests.recv().await?;
                if let Some(wire::AppendRequest { part: Some(part), .. }) = &mut request.append {
                    let is_unknown = accepted.borrow().is_none();
                    if is_unknown && part.packed.is_some() {
                        // Without a sender, the call has failed.
                        accepted.changed().await.ok()?;
                    }
                    let accepts = enabled && *accepted.borrow() == Some(true);
                    if let Some(packed) = packed_form(part, accepts) {
                        replace_batch(part, packed);
                    }
                }
                Some((request, (requests, accepted)))
            },
        )
        .fuse()
    }
}

/// Leaves `request` plain, and returns a copy if any of its parts is to be sent packed.
fn packed_copy<R: Appends>(request: &mut R, accepted: bool) -> Option<R> {
    let parts = request.parts().iter_mut().enumerate();
    let forms: Vec<_> =
        parts.filter_map(|(at, part)| Some((at, packed_form(part, accepted)?))).collect();
    if forms.is_empty() {
        return None;
    }
    let mut copy = request.clone();
    for (at, packed) in forms {
        replace_batch(&mut copy.parts()[at], packed);
    }
    Some(copy)
}

/// Leaves `part` with one form of its batch, and returns the packed form if that is to be sent instead.
fn packed_form(part: &mut AppendPart, accepted: bool) -> Option<wire::Packed> {
    if part.batch.is_empty() {
        return None;
    }
    let offered = part.packed.take();
    // Tables are stored plain. And an older node would accept the part as one that only checks its keys.
    let for_table = part
        .conditions
        .as_ref()
        .is_some_and(|conditions| conditions.table || !conditions.keys.is_empty());
    if !accepted || for_table {
        return None;
    }
    offered.or_else(|| pack(&part.batch).map(wire::Packed::from))
}

fn replace_batch(part: &mut AppendPart, packed: wire::Packed) {
    part.batch = Bytes::new();
    part.packed = Some(packed);
}

#[cfg(test)]
mod tests;
