//! A name means the whole topic. A call whose answer has the offsets of one log is refused if there are several.

use quorate_proto::v1::{self as wire, ReadHeader};

use crate::{
    AppendOptions,
    client::Client,
    errors::{Error, ErrorReason, Result},
};

impl Client {
    /// Refuses an answer about partition 0 of several, unless the program means only that log.
    pub(crate) fn check_whole(&self, log: &str, header: &ReadHeader) -> Result<()> {
        let partitions = header.partitions;
        if partitions <= 1 || self.names_single_logs() {
            return Ok(());
        }
        let message = format!(
            "{log:?} is a topic with {partitions} partitions, and this call can't cover them all. Use \
             a call for topics, or name the partition"
        );
        Err(Error::invalid(message).with_reason(Some(ErrorReason::Partitioned)))
    }

    /// The conditions of an append. The log refuses records that may belong in another partition.
    pub(crate) fn conditions(&self, options: &AppendOptions) -> wire::AppendConditions {
        wire::AppendConditions { means_topic: !self.names_single_logs(), ..options.to_wire() }
    }
}
