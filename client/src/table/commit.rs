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
    consistency::Consistency,
    cursors::Acknowledgement,
    errors::{Effect, Error, ErrorKind, Result, of_older_node},
    retry::Safety,
    transport::{Endpoint, Transport},
};

impl Client {
    /// Commits writes to several tables in one atomic step, exactly once. Returns one result for
    /// each write, in the same order. Each write needs a table of its own. A write may have only
    /// conditions, if another has records; its result has an empty range of offsets.
    /// The tables must be in one group: see [`Self::append_multi`].
    ///
    /// # Errors
    /// The same as [`Write::commit`], and [`CrossGroup`](ErrorKind::CrossGroup).
    pub async fn write_tables(&self, writes: Vec<Write>) -> Result<Vec<Appended>> {
        let (sessions, parts): (Vec<_>, Vec<_>) =
            writes.into_iter().map(Write::into_part).collect::<Result<_>>()?;
        self.check_support(&parts).await?;
        let mut reuse = true;
        loop {
            let mut sent = parts.clone();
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
                    let each = parts.iter().zip(&sessions).zip(leases).zip(&mut all);
                    for (((part, session), lease), appended) in each {
                        if let Some(lease) = lease {
                            lease.appended(&part.log, copies.load(Ordering::Relaxed));
                            appended.deduplicated = false;
                        }
                        if let Some(session) = session {
                            session.observe(&part.log, appended);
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
                    lease.release(&part.log);
                }
            }
            return Err(of_older_node(error, &parts));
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
        Ok(self.write_step(writes, acknowledgements, false).await?.0)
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
        self.write_step(writes, acknowledgements, true).await
    }

    async fn write_step(
        &self,
        writes: Vec<Write>,
        acknowledgements: &[Acknowledgement],
        receipt: bool,
    ) -> Result<(Vec<Appended>, Receipt)> {
        let (sessions, parts): (Vec<_>, Vec<_>) =
            writes.into_iter().map(Write::into_part).collect::<Result<_>>()?;
        self.check_support(&parts).await?;
        let logs: Vec<_> = parts.iter().map(|part| part.log.clone()).collect();
        let acks = acknowledgements.iter().map(Acknowledgement::to_wire).collect();
        let (all, receipt) = self
            .append_parts(parts.clone(), acks, receipt, &AtomicU32::new(0))
            .await
            .map_err(|error| of_older_node(error, &parts))?;
        for ((session, log), appended) in sessions.iter().zip(&logs).zip(&all) {
            if let Some(session) = session {
                session.observe(log, appended);
            }
        }
        Ok((all, receipt))
    }

    /// Nodes before 0.8.0 would ignore the conditions of a write and append it. So a client looks
    /// up the log first, until it has seen a table in the cluster.
    async fn check_support(&self, parts: &[wire::AppendPart]) -> Result<()> {
        let needs_table = |part: &&wire::AppendPart| {
            part.conditions.as_ref().is_some_and(|it| it.table || !it.keys.is_empty())
        };
        match parts.iter().find(needs_table) {
            Some(part) if !self.shared.has_seen_table.load(Ordering::Relaxed) => {
                Box::pin(self.find_table(&part.log)).await
            }
            _ => Ok(()),
        }
    }

    async fn find_table(&self, log: &str) -> Result<()> {
        // A mirror that is cut off answers only this read. A replica that is behind may miss the table.
        let any = self.describe_log(log, &Consistency::eventual()).await;
        let info = match any {
            Ok((info, _)) if info.table.is_some() => info,
            Err(error) if error.kind() != ErrorKind::LogNotFound => return Err(error),
            _ => self.describe_log(log, &Consistency::linearizable()).await?.0,
        };
        if info.table.is_none() {
            return Err(Error::invalid(format!("log {log:?} is not a table; nothing was written")));
        }
        self.saw_table();
        Ok(())
    }

    pub(super) fn saw_table(&self) {
        // Gets call this from many threads, and a load costs them less than a store.
        if !self.shared.has_seen_table.load(Ordering::Relaxed) {
            self.shared.has_seen_table.store(true, Ordering::Relaxed);
        }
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
                        transport.append(&to, request, timeout).await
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
