//! Appends of producers whose sequences count records, as in Kafka. The caller numbers the batches, so a retry is
//! recognised whichever client sends it.

use quorate_proto::v1 as wire;

use crate::{
    append::Appended, batch::Batch, call::Call, client::Client, errors::Result,
    position::ProducerId, retry::Safety,
};

/// Identifies a batch of a producer that counts records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CountingOptions {
    /// The producer's id. It can't be used for sequences that count batches.
    pub producer: ProducerId,
    /// A higher epoch begins at sequence 0, and fences the lower ones.
    pub epoch: u32,
    /// The number of records in the earlier batches of this epoch, modulo 2³¹.
    pub sequence: u32,
    /// If the log does not know the producer, it accepts any sequence. Set it only if no earlier
    /// batch is unanswered or has failed, or that batch can never be appended.
    pub may_resume: bool,
    /// Must be the log's incarnation.
    pub incarnation: Option<u64>,
}

impl Client {
    /// Appends one batch of a producer that counts records, and retries as necessary. The log takes
    /// a batch for a retry if it has the sequence and the number of records of one of the last 16.
    ///
    /// # Errors
    /// Those of [`Self::append_with`], and [`ProducerFenced`](crate::ErrorKind::ProducerFenced).
    pub async fn append_counting(
        &self,
        log: &str,
        batch: Batch,
        options: &CountingOptions,
    ) -> Result<Appended> {
        let request = self.counting_request(log, batch, options);
        let call = Call { producer: true, ..Call::write("Append", log, Safety::Repeatable) };
        let (answer, endpoint) = self.send(call, &request).await?;
        self.confirm(log, &endpoint, answer.stamp.as_ref());
        Appended::from_wire(answer)
    }

    pub(crate) fn counting_request(
        &self,
        log: &str,
        batch: Batch,
        options: &CountingOptions,
    ) -> wire::AppendRequest {
        let CountingOptions { producer, epoch, sequence, may_resume, incarnation } = *options;
        let producer = Some(wire::Producer {
            id: producer.0.to_vec().into(),
            sequence: sequence.into(),
            counts_records: Some(wire::RecordSequence { epoch, may_resume }),
        });
        let conditions = wire::AppendConditions { producer, incarnation, ..Default::default() };
        let (part, ack) =
            (Some(batch.into_part(log, conditions)), self.acknowledgement().to_wire());
        wire::AppendRequest { part, ack, ..Default::default() }
    }
}
