//! The scripted replicas as a transport of the client.

use std::time::Duration;

use futures::StreamExt;
use quorate_client::{Answers, Endpoint, Error};
use quorate_proto::v1::{self as wire, ErrorDetail, ErrorKind};

use super::{Replicas, endpoint, number, stored};
use crate::sdk::state::detail;

/// Respects the timeout, like the real transport.
async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::time::timeout(limit, call).await.unwrap_or_else(|_| {
        Err(Error::from_status(&tonic::Status::deadline_exceeded("scripted: too late"), false))
    })
}

crate::sdk::fake::transport!(Replicas {
    call DescribeLog => describe_log;
    call Append => serve_append;
    stream Read => read;
    stream Tail => tail;
});

impl Replicas {
    async fn describe_log(
        &self,
        to: &Endpoint,
        request: wire::DescribeLogRequest,
        timeout: Duration,
    ) -> Result<wire::DescribeLogResponse, Error> {
        if request.name.is_empty() {
            return Err(Error::from_detail(detail(ErrorKind::Invalid)));
        }
        let consistency = request.consistency.unwrap_or_default();
        let header =
            within(timeout, self.header(number(to), &request.name, consistency, timeout)).await?;
        let log = wire::LogInfo {
            name: request.name,
            incarnation: header.incarnation,
            next_offset: header.next_offset,
            ..Default::default()
        };
        Ok(wire::DescribeLogResponse { log: Some(log), header: Some(header) })
    }

    async fn serve_append(
        &self,
        to: &Endpoint,
        request: wire::AppendRequest,
        _: Duration,
    ) -> Result<wire::AppendResponse, Error> {
        let part = request.part.expect("a part");
        if number(to) != 0 {
            let address = endpoint(0).as_str().to_owned();
            let hint =
                Some(wire::LeaderHint { node_id: 0, address, term: 1, ..Default::default() });
            let detail = detail(ErrorKind::NotLeader);
            return Err(Error::from_detail(ErrorDetail { leader: hint, ..detail }));
        }
        Ok(Replicas::append(self, &part.log, 1))
    }

    async fn read(
        &self,
        to: &Endpoint,
        request: wire::ReadRequest,
        timeout: Duration,
    ) -> Result<Answers<wire::ReadResponse>, Error> {
        let consistency = request.consistency.unwrap_or_default();
        let header =
            within(timeout, self.header(number(to), &request.log, consistency, timeout)).await?;
        // These tests need no records.
        let header = wire::ReadHeader { next_offset: 0, ..header };
        let message = wire::ReadResponse { header: Some(header), ..Default::default() };
        Ok(futures::stream::iter([Ok(message)]).boxed())
    }

    /// Sends a header, then new records without one, and another header with each beat.
    async fn tail(
        &self,
        to: &Endpoint,
        request: wire::TailRequest,
        timeout: Duration,
    ) -> Result<Answers<wire::ReadResponse>, Error> {
        let consistency = request.consistency.unwrap_or_default();
        let asked = consistency.level();
        let header =
            within(timeout, self.header(number(to), &request.log, consistency, timeout)).await?;
        let n = number(to);
        let (mut beats, mut next) = (self.inner().replicas[n].beats, header.next_offset);
        let first = wire::ReadResponse { header: Some(header), ..Default::default() };
        let this = self.me.upgrade().expect("the client holds it");
        // A queue, so that a slow reader finds everything that was sent in the meantime.
        let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
        tokio::spawn(async move {
            let mut changed = this.changed.subscribe();
            let mut message = first;
            while sender.send(Ok(message)).is_ok() {
                message = loop {
                    let header = this.look(n, &request.log, asked).expect("the log stays");
                    let now = this.inner().replicas[n].beats;
                    if header.next_offset > next {
                        let batches = vec![stored(next..header.next_offset)];
                        next = header.next_offset;
                        let (position, applied_index) = (header.position, header.applied_index);
                        break wire::ReadResponse {
                            header: None,
                            batches,
                            position,
                            applied_index,
                            ..Default::default()
                        };
                    }
                    if now > beats {
                        beats = now;
                        break wire::ReadResponse { header: Some(header), ..Default::default() };
                    }
                    tokio::select! {
                        changed = changed.changed() => changed.expect("the replicas live"),
                        () = sender.closed() => return,
                    }
                };
            }
        });
        let messages = futures::stream::unfold(receiver, |mut receiver| async {
            receiver.recv().await.map(|message| (message, receiver))
        });
        Ok(messages.boxed())
    }
}
