//! InitProducerId with a transactional id.

use kafka_protocol::{
    ResponseError,
    messages::{InitProducerIdRequest, InitProducerIdResponse},
};

use super::{
    access, error_of, finish, readiness,
    row::Producer,
    store::{Entry, MAX_ATTEMPTS, MAX_TRANSACTION_TIMEOUT, contended, unavailable},
    transitions::Init,
};
use crate::{call::Call, produce, refusal::Refusal};

pub(crate) async fn init_producer_id(
    call: &Call,
    id: &str,
    request: &InitProducerIdRequest,
) -> InitProducerIdResponse {
    let answer = InitProducerIdResponse::default();
    match init(call, id, request).await {
        Ok(producer) => {
            answer.with_producer_id(producer.id.into()).with_producer_epoch(producer.short_epoch())
        }
        Err(refusal) => answer
            .with_error_code(error_of(call, id, &refusal, 4).code())
            .with_producer_id((-1).into())
            .with_producer_epoch(-1),
    }
}

fn check_timeout(timeout_ms: i32) -> Result<u32, Refusal> {
    let limit = MAX_TRANSACTION_TIMEOUT.as_millis() as u32;
    let valid = u32::try_from(timeout_ms).ok().filter(|ms| (1..=limit).contains(ms));
    valid.ok_or_else(|| {
        let message = format!("transaction.timeout.ms must be 1 to {limit}, not {timeout_ms}");
        Refusal::new(ResponseError::InvalidTransactionTimeout, message)
    })
}

async fn init(call: &Call, id: &str, request: &InitProducerIdRequest) -> Result<Producer, Refusal> {
    let entry = Entry::if_enabled(&call.gateway, id)?;
    let presented = Producer::new(request.producer_id.0, request.producer_epoch);
    if (presented.id < 0) != (presented.epoch < 0) {
        let message = "a producer presents both its id and its epoch, or neither";
        return Err(Refusal::new(ResponseError::InvalidRequest, message));
    }
    let init = Init {
        principal: &call.caller.principal,
        title: access::check_id(call, id)?,
        presented: (presented.id >= 0).then_some(presented),
        timeout_ms: check_timeout(request.transaction_timeout_ms)?,
        fresh_id: produce::issue_producer_id(),
    };
    readiness::check(&call.gateway, init.principal).await?;
    for _ in 0..MAX_ATTEMPTS {
        let Some(seen) = entry.read_if_table_exists().await? else {
            entry.table.create().await.map_err(unavailable)?;
            continue;
        };
        let mut row = seen.row.clone();
        match row.init(init) {
            // The new producer must find everything that the old one has committed.
            Err(refusal) if refusal.error == ResponseError::ConcurrentTransactions => {
                finish::wait(&call.gateway, &entry, seen).await?;
            }
            Err(refusal) => return Err(refusal),
            Ok(producer) => {
                if entry.write_for(call, &seen, row).await?.is_some() {
                    return Ok(producer);
                }
            }
        }
    }
    Err(contended())
}
