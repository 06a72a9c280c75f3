//! Packs the steps of many logs into large requests, for each group of the target.

use std::collections::{BTreeMap, HashMap};

use futures::future::try_join_all;
use quorate_client::{Client, Error, ErrorKind, Result, copy::Copier};
use quorate_proto::{
    copy::v1::{CopyRequest, LogCopy},
    route::Layout,
};

use super::label::Label;

/// A request is sent before it exceeds this, unless a single step does.
const REQUEST_BYTES: usize = 1 << 20;

/// The group applies nothing else during a request, and a log costs more than its bytes suggest.
const REQUEST_LOGS: usize = 1000;

/// Everything is flushed after this much. Limits for each group wouldn't bound the memory: there may be
/// many groups, and a small batch keeps the whole buffer that it was read into.
const FLUSH_BYTES: usize = 48 << 20;

/// More than the tags, lengths and incarnation that a step or a log adds to a request.
const FRAMING_BYTES: usize = 16;

pub(super) struct Packer<'a> {
    client: &'a Client,
    layout: Layout,
    label: Label,
    lanes: BTreeMap<u32, Lane>,
    unflushed_bytes: usize,
    /// A request has failed because its logs are in different groups since a split.
    pub has_met_split: bool,
}

/// The stream to one group, and its next request.
struct Lane {
    copier: Copier,
    logs: Vec<LogCopy>,
    /// Where each log is in `logs`.
    places: HashMap<String, usize>,
    bytes: usize,
}

impl<'a> Packer<'a> {
    pub fn new(client: &'a Client, layout: Layout, label: Label) -> Self {
        Self {
            client,
            layout,
            label,
            lanes: BTreeMap::new(),
            unflushed_bytes: 0,
            has_met_split: false,
        }
    }

    /// Returns the part of a request to which the caller adds a step of this size. A log's steps must be
    /// added in the order of the fields.
    pub async fn reserve(&mut self, log: &str, step_bytes: usize) -> Result<&mut LogCopy> {
        if self.unflushed_bytes >= FLUSH_BYTES {
            self.flush().await?;
        }
        let lane = self.lanes.entry(self.layout.group_of(log)).or_insert_with(|| Lane {
            copier: self.client.copier(),
            logs: Vec::new(),
            places: HashMap::new(),
            bytes: 0,
        });
        let bytes = step_bytes + FRAMING_BYTES;
        if lane.bytes + bytes > REQUEST_BYTES || lane.logs.len() >= REQUEST_LOGS {
            lane.send().await.inspect_err(|error| self.has_met_split |= is_split(error))?;
        }
        lane.bytes += bytes;
        self.unflushed_bytes += bytes;
        let place = match lane.places.get(log) {
            Some(place) => *place,
            None => {
                let (name, incarnation) = (log.to_owned(), self.label.incarnation(log));
                lane.bytes += name.len() + FRAMING_BYTES;
                lane.places.insert(name.clone(), lane.logs.len());
                lane.logs.push(LogCopy { name, incarnation, ..LogCopy::default() });
                lane.logs.len() - 1
            }
        };
        Ok(&mut lane.logs[place])
    }

    /// Returns when every step has taken effect.
    pub async fn flush(&mut self) -> Result<()> {
        let flushed = try_join_all(self.lanes.values_mut().map(Lane::flush)).await;
        flushed.inspect_err(|error| self.has_met_split |= is_split(error))?;
        self.unflushed_bytes = 0;
        Ok(())
    }
}

fn is_split(error: &Error) -> bool {
    error.kind() == ErrorKind::CrossGroup
}

impl Lane {
    async fn send(&mut self) -> Result<()> {
        if self.logs.is_empty() {
            return Ok(());
        }
        self.places.clear();
        self.bytes = 0;
        self.copier.send(CopyRequest { logs: std::mem::take(&mut self.logs), mirror: None }).await
    }

    async fn flush(&mut self) -> Result<()> {
        self.send().await?;
        self.copier.flush().await
    }
}
