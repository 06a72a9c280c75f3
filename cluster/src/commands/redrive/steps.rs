//! Sends dead letters to a log in another group, such as a topic's partition. The append and the acknowledgement are
//! two steps then.
//!
//! The cursor's state names the append before it is made. If a run is interrupted between the steps, the next one
//! repeats exactly that append, and the log recognises it.

use std::ops::Range;

use bytes::Bytes;
use quorate_client::{Acknowledgement, AppendPart, Client, Error, ErrorKind, ProducerId};
use serde_json::{Value, json};

/// An append that may have been made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Intent {
    /// Of the dead letters.
    pub offsets: Range<u64>,
    pub to: String,
    pub producer: (ProducerId, u64),
}

impl Intent {
    /// `None` if the state names no append.
    pub fn of_state(state: &[u8]) -> Option<Self> {
        let state: Value = serde_json::from_slice(state).ok()?;
        Some(Self {
            offsets: state["from_offset"].as_u64()?..state["to_offset"].as_u64()?,
            to: state["log"].as_str()?.to_owned(),
            producer: (state["producer"].as_str()?.parse().ok()?, state["sequence"].as_u64()?),
        })
    }

    fn to_state(&self) -> Bytes {
        let (id, sequence) = self.producer;
        let state = json!({
            "from_offset": self.offsets.start,
            "to_offset": self.offsets.end,
            "log": self.to,
            "producer": id.to_string(),
            "sequence": sequence,
        });
        state.to_string().into()
    }

    /// Carries out the intent of an earlier run. Returns false if the log has forgotten its producer.
    pub async fn repeat(
        &self,
        client: &Client,
        part: AppendPart,
        claim: &Acknowledgement,
    ) -> Result<bool, Error> {
        match self.carry_out(client, part, claim).await {
            Err(error)
                if matches!(error.kind(), ErrorKind::ProducerUnknown | ErrorKind::SequenceGap) =>
            {
                Ok(false)
            }
            done => done.map(|()| true),
        }
    }

    /// Stores the intent, which also checks the claim, appends `part` with its producer, and acknowledges.
    pub async fn carry_out(
        &self,
        client: &Client,
        mut part: AppendPart,
        claim: &Acknowledgement,
    ) -> Result<(), Error> {
        let announced = Acknowledgement { state: Some(self.to_state()), ..claim.clone() };
        client.acknowledge(&announced).await?;
        part.options.producer = Some(self.producer);
        client.append_with(&part.log, part.batch, &part.options).await?;
        let done = std::iter::once(self.offsets.clone()).collect();
        let finished = Acknowledgement { done, state: Some(Bytes::new()), ..claim.clone() };
        client.acknowledge(&finished).await.map(drop)
    }
}
