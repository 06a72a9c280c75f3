//! FindCoordinator.

use kafka_protocol::{
    ResponseError as Error,
    messages::{
        FindCoordinatorRequest, FindCoordinatorResponse, find_coordinator_response::Coordinator,
    },
    protocol::StrBytes,
};

use super::{names, text};
use crate::{brokers::Broker, call::Call, refusal::Refusal, transactions};

const BATCHES_SINCE: i16 = 4;
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

pub(crate) async fn find_coordinator(
    call: &Call,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let answer = FindCoordinatorResponse::default();
    if call.version >= BATCHES_SINCE {
        let keys = request.coordinator_keys.into_iter();
        let coordinators = keys.map(|key| describe(call, request.key_type, key));
        return answer.with_coordinators(coordinators.collect());
    }
    let found = describe(call, request.key_type, request.key);
    answer
        .with_error_code(found.error_code)
        .with_error_message(found.error_message)
        .with_node_id(found.node_id)
        .with_host(found.host)
        .with_port(found.port)
}

fn describe(call: &Call, key_type: i8, key: StrBytes) -> Coordinator {
    let described = match locate(call, key_type, &key) {
        Ok(broker) => Coordinator::default()
            .with_error_message(None)
            .with_node_id(broker.id.into())
            .with_host(text(&broker.host))
            .with_port(broker.port.into()),
        Err(refusal) => Coordinator::default()
            .with_error_code(refusal.code())
            .with_error_message(refusal.text())
            .with_node_id((-1).into())
            .with_port(-1),
    };
    described.with_key(key)
}

fn locate(call: &Call, key_type: i8, key: &str) -> Result<Broker, Refusal> {
    let brokers = &call.gateway.brokers;
    match key_type {
        GROUP if brokers.may_coordinate() => {
            let log = names::log_name(names::hash(key) % names::LOGS);
            brokers.coordinator(&log, &call.listener)
        }
        TRANSACTION => {
            let log = transactions::coordinating_log(call, key)?;
            brokers.coordinator(&log, &call.listener)
        }
        GROUP => {
            Err(Refusal::new(Error::CoordinatorNotAvailable, "the gateway can't reach a quorum"))
        }
        _ => Err(Refusal::new(
            Error::InvalidRequest,
            "only consumer groups and transactions have coordinators",
        )),
    }
}
