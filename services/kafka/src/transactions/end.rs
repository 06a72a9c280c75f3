//! EndTxn.

use kafka_protocol::{
    ResponseError,
    messages::{EndTxnRequest, EndTxnResponse},
};

use super::{
    connection::Late,
    error_of,
    finish::{self, Finished},
    row::{Producer, State},
    store::{Entry, MAX_ATTEMPTS, contended},
    transitions::Sender,
};
use crate::{call::Call, refusal::Refusal};

pub(crate) async fn end_txn(call: &Call, request: EndTxnRequest) -> EndTxnResponse {
    let refused = end(call, &request).await.err();
    let error = refused.map(|refusal| error_of(call, &request.transactional_id, &refusal, 2));
    EndTxnResponse::default().with_error_code(error.map_or(0, |error| error.code()))
}

async fn end(call: &Call, request: &EndTxnRequest) -> Result<(), Refusal> {
    let entry = Entry::if_enabled(&call.gateway, &request.transactional_id)?;
    let producer = Producer::new(request.producer_id.0, request.producer_epoch);
    let sender = Sender { principal: &call.caller.principal, producer };
    for _ in 0..MAX_ATTEMPTS {
        let seen = entry.read().await?;
        let mut row = seen.row.clone();
        row.check(sender)?;
        // Every batch that the client knows to be staged is before this end.
        let has_range = row.state() == State::Open && !row.targets.is_empty();
        let staged_to = match row.staging.filter(|_| has_range) {
            Some(staging) => entry.table.end_of(staging).await?.map(|end| end.next_offset),
            None => None,
        };
        call.connection.if_timely(Late::End, row.transaction(), |via| {
            row.end(sender, via, request.committed, staged_to)
        })?;
        let Some(decided) = entry.write(&seen, row).await? else { continue };
        if decided.row.producer != Some(producer) {
            let message = "the transaction was aborted, because its staging log has been deleted";
            return Err(Refusal::new(ResponseError::ProducerFenced, message));
        }
        if decided.row.state() != State::Committing {
            return Ok(());
        }
        // The request must not be evaluated again, because the row may have the next transaction by then.
        return match finish::wait(&call.gateway, &entry, decided).await? {
            Finished::Published => Ok(()),
            Finished::Otherwise => {
                let message = "the commit has ended elsewhere; a repetition gets its outcome";
                Err(Refusal::new(ResponseError::ConcurrentTransactions, message))
            }
        };
    }
    Err(contended())
}
