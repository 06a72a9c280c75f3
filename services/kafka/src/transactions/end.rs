//! EndTxn.

use kafka_protocol::{
    ResponseError,
    messages::{EndTxnRequest, EndTxnResponse},
};

use super::{
    access, admission, error_of,
    finish::{self, Finished},
    row::{Producer, Row, State, Transaction},
    store::{Entry, MAX_ATTEMPTS, contended},
    transitions::{Sender, StagingEnd, is_untrusted},
};
use crate::{call::Call, refusal::Refusal};

/// What a request has found when it began to wait for the end of its connection.
#[derive(Clone, Copy)]
struct Held {
    transaction: Transaction,
    staged_to: Option<u64>,
}

pub(crate) async fn end_txn(call: &Call, request: EndTxnRequest) -> EndTxnResponse {
    let refused = end(call, &request).await.err();
    let error = refused.map(|refusal| error_of(call, &request.transactional_id, &refusal, 2));
    EndTxnResponse::default().with_error_code(error.map_or(0, |error| error.code()))
}

async fn end(call: &Call, request: &EndTxnRequest) -> Result<(), Refusal> {
    let entry = Entry::if_enabled(&call.gateway, &request.transactional_id)?;
    let producer = Producer::new(request.producer_id.0, request.producer_epoch);
    let sender = Sender { principal: &call.caller.principal, producer };
    let mut held: Option<Held> = None;
    for _ in 0..MAX_ATTEMPTS {
        let seen = entry.read().await?;
        let mut row = seen.row.clone();
        row.check(sender)?;
        let transaction = row.transaction();
        let end = staged_end(&entry, &row).await?;
        let staged_to = end.map(|end| end.next_offset);
        // A producer that still stages records is not waiting for this request.
        let quiet = held.filter(|held| held.staged_to == staged_to);
        let via = call.connection.via(quiet.map(|held| held.transaction));
        match row.end(sender, via, request.committed, staged_to) {
            Err(refusal)
                if is_untrusted(&refusal)
                    && held.is_none_or(|held| held.transaction == transaction) =>
            {
                call.connection.hold().await?;
                held = Some(Held { transaction, staged_to });
                continue;
            }
            ended => ended?,
        }
        if seen.row.state() == State::Open && row.state() == State::Committing {
            access::check_commit(call, &row).await?;
            if let Some(end) = end {
                admission::check_staged(&entry.table, &row, end).await?;
                row.staged_bytes = end.stored_bytes;
            }
        }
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
            Finished::Otherwise => outcome(&entry, sender, transaction).await,
        };
    }
    Err(contended())
}

/// Every batch that the client knows to be staged is before this end. `None`: the transaction is not open, has no
/// partitions, or has lost its staging log.
async fn staged_end(entry: &Entry, row: &Row) -> Result<Option<StagingEnd>, Refusal> {
    let has_range = row.state() == State::Open && !row.targets.is_empty();
    match row.staging.filter(|_| has_range) {
        Some(staging) => entry.table.end_of(staging).await,
        None => Ok(None),
    }
}

/// For a commit that another gateway has finished, or an operator has given up. Giving up fences the producer.
async fn outcome(entry: &Entry, sender: Sender<'_>, commit: Transaction) -> Result<(), Refusal> {
    let row = entry.read().await?.row;
    if row.is_in(State::Committed, commit) {
        return Ok(());
    }
    row.check(sender)
}
