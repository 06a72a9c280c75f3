//! `Read` and `Tail` of a scripted node: the batches of the shared state, with the faults of the
//! script.

use std::time::Duration;

use quorate_proto::v1::{self as wire, ErrorKind, read_from::From};
use tokio::sync::mpsc;
use tonic::{Response, Status};

use super::{Node, Out, Sender, cut, out};
use crate::sdk::{
    cluster::{Following, ReadFault, status},
    state::detail,
};

impl Node {
    pub(super) fn serve_read(
        &self,
        request: wire::ReadRequest,
    ) -> Result<Response<Out<wire::ReadResponse>>, Status> {
        let (_, header) = self.log_info(&request.log).map_err(status)?;
        Self::check_incarnation(request.incarnation, &header)?;
        let from = Self::start_of(request.from, &header, header.start_offset)?;
        let mut to = request.to_offset.unwrap_or(u64::MAX).min(header.next_offset);
        if request.max_records > 0 {
            to = to.min(from + request.max_records);
        }
        let (sender, receiver) = mpsc::unbounded_channel();
        let _ = sender.send(Ok(wire::ReadResponse { header: Some(header), ..Default::default() }));
        let mut bytes = 0;
        for batch in self.batches(&request.log, from, to) {
            let more = batch.batch.len() as u64;
            if request.max_bytes > 0 && bytes >= request.max_bytes || !self.send(&sender, batch) {
                break;
            }
            bytes += more;
        }
        Ok(Response::new(out(receiver)))
    }

    pub(super) fn serve_tail(
        &self,
        request: wire::TailRequest,
    ) -> Result<Response<Out<wire::ReadResponse>>, Status> {
        let mut changed = self.shared.changed.subscribe();
        let (_, header) = self.log_info(&request.log).map_err(status)?;
        Self::check_incarnation(request.incarnation, &header)?;
        let mut next = Self::start_of(request.from, &header, header.next_offset)?;
        let interval = Duration::from_millis(request.header_interval_ms);
        let (sender, receiver) = mpsc::unbounded_channel();
        let _ = sender.send(Ok(wire::ReadResponse { header: Some(header), ..Default::default() }));
        let node = Self { at: self.at, shared: self.shared.clone() };
        let following = Following::new(&self.shared);
        tokio::spawn(async move {
            let _following = following;
            loop {
                if node.shared.control().down[node.at] {
                    let _ = sender.send(Err(cut()));
                    return;
                }
                let header = match node.log_info(&request.log) {
                    Ok((_, header)) => header,
                    Err(error) => {
                        let _ = sender.send(Err(status(error)));
                        return;
                    }
                };
                if next < header.start_offset {
                    let trimmed = detail(ErrorKind::Trimmed);
                    let _ = sender.send(Err(status(trimmed)));
                    return;
                }
                for batch in node.batches(&request.log, next, u64::MAX) {
                    next = batch.first_offset + u64::from(batch.count);
                    if !node.send(&sender, batch) {
                        return;
                    }
                }
                match tokio::time::timeout(interval, changed.changed()).await {
                    Ok(changed) => changed.unwrap(),
                    Err(_) => {
                        let message =
                            wire::ReadResponse { header: Some(header), ..Default::default() };
                        if sender.send(Ok(message)).is_err() {
                            return;
                        }
                    }
                }
            }
        });
        Ok(Response::new(out(receiver)))
    }

    /// The batches with the offsets `from..to`.
    fn batches(&self, name: &str, from: u64, to: u64) -> Vec<wire::StoredBatch> {
        let state = self.shared.state();
        let overlap = state.logs[name]
            .batches
            .iter()
            .filter(|b| b.first < to && b.first + u64::from(b.count) > from);
        let each = overlap.map(|b| wire::StoredBatch {
            first_offset: b.first,
            count: b.count,
            visible_from: from.max(b.first),
            visible_to: if to < b.first + u64::from(b.count) { to } else { 0 },
            batch: b.bytes.clone(),
            batch_crc32c: b.crc,
            ..Default::default()
        });
        each.collect()
    }

    /// Sends a batch, with the faults of the script. Returns `false` if the stream has ended.
    fn send(&self, to: &Sender<wire::ReadResponse>, batch: wire::StoredBatch) -> bool {
        let message = |batch| {
            let (position, applied_index) = {
                let state = self.shared.state();
                (state.position(), state.index)
            };
            let batches = vec![batch];
            Ok(wire::ReadResponse {
                header: None,
                batches,
                position,
                applied_index,
                ..Default::default()
            })
        };
        match self.shared.read_fault(self.at) {
            None => to.send(message(batch)).is_ok(),
            Some(ReadFault::Cut) => {
                let _ = to.send(Err(cut()));
                false
            }
            Some(ReadFault::End) => false,
            Some(ReadFault::Damage) => {
                let mut damaged = batch.batch.to_vec();
                *damaged.last_mut().unwrap() ^= 1;
                to.send(message(wire::StoredBatch { batch: damaged.into(), ..batch })).is_ok()
            }
            Some(ReadFault::Repeat) => {
                to.send(message(batch.clone())).is_ok() && to.send(message(batch)).is_ok()
            }
            Some(ReadFault::Skip) => true,
        }
    }

    fn start_of(
        from: Option<wire::ReadFrom>,
        header: &wire::ReadHeader,
        default: u64,
    ) -> Result<u64, Status> {
        let (start, next) = (header.start_offset, header.next_offset);
        let offset = match from.and_then(|f| f.from) {
            None => default,
            Some(From::Offset(offset)) => offset,
            Some(From::Last(n)) => next.saturating_sub(n).max(start),
            // Here, the timestamp of a record is its offset.
            Some(From::RecordTimestampMs(_)) => unreachable!("no test asks for a record time"),
            Some(From::TimestampMs(at)) => at.clamp(start, next),
        };
        let refuse = |kind| {
            let detail = detail(kind);
            let (start_offset, next_offset) = (Some(start), Some(next));
            Err(status(wire::ErrorDetail { start_offset, next_offset, ..detail }))
        };
        match offset {
            _ if offset < start => refuse(ErrorKind::Trimmed),
            _ if offset > next => refuse(ErrorKind::OutOfRange),
            _ => Ok(offset),
        }
    }

    fn check_incarnation(asked: Option<u64>, header: &wire::ReadHeader) -> Result<(), Status> {
        match asked {
            Some(asked) if asked != header.incarnation => {
                Err(status(detail(ErrorKind::LogRecreated)))
            }
            _ => Ok(()),
        }
    }
}
