//! Sending writes, so that each takes effect exactly once.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU32, Ordering},
};

use futures::future::BoxFuture;
use quorate_proto::v1 as wire;

use super::{Write, writers::Lease};
use crate::{
    append::{AckLevel, Appended, Receipt, count_copy},
    call::Call,
    client::Client,
    cursors::Acknowledgement,
    errors::{Effect, ErrorKind, Result},
    retry::Safety,
    session::Session,
    transport::{Endpoint, Transport},
};

/// A [`Write`] that is ready to be sent.
#[derive(Clone)]
pub(super) struct Part {
    pub wire: wire::AppendPart,
    /// The session that has to see its result.
    pub session: Option<Session>,
    /// See [`Table::look_up_partitions`](super::Table::look_up_partitions).
    pub looks_up_partitions: bool,
    /// It depends on one log's writer epoch, end or producer sequence.
    pub needs_one_log: bool,
    /// The partition in which its conditions expect the rows.
    pub partition: Option<u32>,
}

/// How parts are sent.
#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    /// With producer ids of the client.
    ExactlyOnce,
    /// With only their own producer ids.
    With { acknowledgements: &'a [Acknowledgement], receipt: bool },
}

impl Client {
    /// Commits writes to several tables in one atomic step, exactly once. Returns one result for
    /// each write, in the same order. Each write needs a table of its own. A write may have only
    /// conditions, if another has records; its result has an empty range of offsets.
    /// The tables must be in one group: see [`Self::append_multi`].
    ///
    /// # Errors
    /// The same as [`Write::commit`], and [`CrossGroup`](ErrorKind::CrossGroup).
    pub async fn write_tables(&self, writes: Vec<Write>) -> Result<Vec<Appended>> {
        Ok(self.commit_writes(writes, Step::ExactlyOnce).await?.appended)
    }

    /// Sends the parts to the logs that they name. The receipt is empty unless the step asks for it.
    pub(super) async fn send_parts(
        &self,
        parts: &[Part],
        step: Step<'_>,
    ) -> Result<(Vec<Appended>, Receipt)> {
        let sent = match step {
            Step::ExactlyOnce => {
                let sent = self.send_exactly_once(parts).await;
                sent.map(|all| (all, Receipt { durable_on: Vec::new() }))
            }
            Step::With { acknowledgements, receipt } => {
                let acknowledgements =
                    acknowledgements.iter().map(Acknowledgement::to_wire).collect();
                let copies = AtomicU32::new(0);
                self.append_parts(on_wire(parts), acknowledgements, receipt, &copies).await
            }
        };
        let (all, receipt) = sent?;
        for (part, appended) in parts.iter().zip(&all) {
            if let Some(session) = &part.session {
                session.observe(&part.wire.log, appended);
            }
        }
        Ok((all, receipt))
    }

    async fn send_exactly_once(&self, parts: &[Part]) -> Result<Vec<Appended>> {
        let mut reuse = true;
        loop {
            let mut sent = on_wire(parts);
            let leases: Vec<_> =
                sent.iter_mut().map(|part| self.shared.writers.lease(part, reuse)).collect();
            let copies = AtomicU32::new(0);
            let result = match sent.len() {
                1 => self.write_one(sent.remove(0), &copies).await.map(|one| vec![one]),
                _ => self
                    .append_parts(sent, Vec::new(), false, &copies)
                    .await
                    .map(|(appended, _)| appended),
            };
            let error = match result {
                Ok(mut all) => {
                    for ((part, lease), appended) in parts.iter().zip(leases).zip(&mut all) {
                        if let Some(lease) = lease {
                            lease.appended(&part.wire.log, copies.load(Ordering::Relaxed));
                            appended.deduplicated = false;
                        }
                    }
                    return Ok(all);
                }
                Err(error) => error,
            };
            // The table has forgotten a producer, was created again, or is a promoted copy.
            let lost = match error.kind() {
                // The node can't tell whether an earlier copy was appended, but there was none.
                ErrorKind::ProducerUnknown => copies.load(Ordering::Relaxed) == 1,
                ErrorKind::SequenceGap => error.effect() == Effect::None,
                _ => false,
            };
            if lost && leases.iter().flatten().any(Lease::is_used) {
                reuse = false;
                continue;
            }
            for (part, lease) in parts.iter().zip(leases) {
                // With another effect, the sequence may be used up.
                if let Some(lease) = lease.filter(|_| error.effect() == Effect::None) {
                    lease.release(&part.wire.log);
                }
            }
            return Err(error);
        }
    }

    /// Like [`Self::append_and_acknowledge`], for writes. The client adds no producer ids, so the
    /// call is retried after a lost answer only if every write [has one](Write::options).
    ///
    /// # Errors
    /// The same as [`Self::write_tables`] and [`Self::append_and_acknowledge`].
    pub async fn write_and_acknowledge(
        &self,
        writes: Vec<Write>,
        acknowledgements: &[Acknowledgement],
    ) -> Result<Vec<Appended>> {
        let step = Step::With { acknowledgements, receipt: false };
        Ok(self.commit_writes(writes, step).await?.appended)
    }

    /// Like [`Self::write_and_acknowledge`], and also returns which voters have the records on disk.
    ///
    /// # Errors
    /// The same as [`Self::write_and_acknowledge`].
    pub async fn write_and_acknowledge_with_receipt(
        &self,
        writes: Vec<Write>,
        acknowledgements: &[Acknowledgement],
    ) -> Result<(Vec<Appended>, Receipt)> {
        let step = Step::With { acknowledgements, receipt: true };
        let written = self.commit_writes(writes, step).await?;
        Ok((written.appended, written.receipt))
    }

    /// `copies` counts the attempts that may have reached the table.
    fn write_one<'a>(
        &'a self,
        part: wire::AppendPart,
        copies: &'a AtomicU32,
    ) -> BoxFuture<'a, Result<Appended>> {
        Box::pin(async move {
            let log = part.log.clone();
            let ack = self.acknowledgement();
            let request =
                wire::AppendRequest { part: Some(part), ack: ack.to_wire(), ..Default::default() };
            let log = log.as_str();
            // Answers on a stream keep their order, so a write that waits for copies would delay others.
            let may_share = ack == AckLevel::Quorum && self.pinned().is_none();
            // A solitary write is a call, which leaves no stream open.
            let concurrent = Arc::strong_count(&self.shared.table_writes) > 1;
            let _in_flight = self.shared.table_writes.clone();
            let call = Call { producer: true, ..Call::write("Append", log, Safety::Repeatable) };
            let first = AtomicBool::new(true);
            let attempt = |transport: Arc<dyn Transport>, to: Endpoint, timeout| {
                // A retry is a separate call, because the stream may be what failed.
                let first = first.swap(false, Ordering::Relaxed);
                let request = request.clone();
                async move {
                    let result = if first && may_share && concurrent {
                        let scope = self.shared.scope_of(log, &to);
                        self.shared.send_on_trunk(&to, scope, request).answer(log, timeout).await
                    } else {
                        transport.call(&to, request, timeout).await
                    };
                    count_copy(copies, result)
                }
            };
            let (answer, endpoint) = self.call_unboxed(call, attempt).await?;
            self.confirm(log, &endpoint, answer.stamp.as_ref());
            Appended::from_wire(answer)
        })
    }
}

fn on_wire(parts: &[Part]) -> Vec<wire::AppendPart> {
    parts.iter().map(|part| part.wire.clone()).collect()
}
