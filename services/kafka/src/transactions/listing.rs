//! ListTransactions, DescribeTransactions and DescribeProducers. A principal sees its own ids.

use std::collections::{BTreeMap, HashMap};

use futures::{StreamExt, future::join_all, stream};
use kafka_protocol::{
    ResponseError,
    messages::{
        DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest,
        DescribeTransactionsResponse, ListTransactionsRequest, ListTransactionsResponse,
        describe_producers_response::{PartitionResponse, ProducerState, TopicResponse},
        describe_transactions_response::{TopicData, TransactionState as Described},
        list_transactions_response::TransactionState as Listed,
    },
    protocol::StrBytes,
};

use super::{
    enlist::now_ms,
    names,
    row::{Row, State},
    store::{Entry, Table, unavailable},
    sweep,
};
use crate::{call::Call, groups, refusal::Refusal};

/// The most that one answer may take in memory.
const MAX_ANSWER_BYTES: usize = 32 << 20;
/// An estimate of the memory of an answer's entry, without its strings.
const ENTRY_BYTES: usize = 128;
/// Rows that are in memory at once for one request.
const LOOKUPS: usize = 8;
/// Kafka's states that no row has.
const OTHER_STATES: [&str; 3] = ["PrepareAbort", "PrepareEpochFence", "Dead"];
const STATES: [State; 5] =
    [State::Empty, State::Open, State::Committing, State::Committed, State::Aborted];

fn kafka_name(state: State) -> &'static str {
    match state {
        State::Empty => "Empty",
        State::Open => "Ongoing",
        State::Committing => "PrepareCommit",
        State::Committed => "CompleteCommit",
        State::Aborted => "CompleteAbort",
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Counts the size of an answer.
#[derive(Default)]
struct Size(usize);

impl Size {
    fn add(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.0 += ENTRY_BYTES + bytes;
        if self.0 <= MAX_ANSWER_BYTES {
            return Ok(());
        }
        let message = format!(
            "an answer about transactions would exceed {MAX_ANSWER_BYTES} bytes; ask for fewer"
        );
        Err(Refusal::new(ResponseError::PolicyViolation, message))
    }
}

/// Visits the rows that the caller may see.
async fn visit_rows(
    call: &Call,
    tables: Vec<usize>,
    mut visit: impl FnMut(&str, &Row) -> Result<(), Refusal>,
) -> Result<(), Refusal> {
    for index in tables {
        let table = Table::new(&call.gateway, index);
        let Some(mut scanner) = table.scan(0).await.map_err(unavailable)? else { continue };
        let incarnation = scanner.header().incarnation;
        while let Some(stored) = scanner.next().await.map_err(unavailable)? {
            let Some(id) = names::id_of(&stored.key).filter(|_| !stored.deleted) else { continue };
            // The sweep reports a row that can't be decoded.
            if let Ok(seen) = table.decode(&stored, incarnation)
                && seen.row.is_visible_to(&call.caller.principal, call.caller.administrator)
            {
                visit(id, &seen.row)?;
            }
        }
    }
    Ok(())
}

/// Clients ask every broker, so each lists the tables that it sweeps.
pub(crate) async fn list_transactions(
    call: &Call,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    if let Err(refusal) = call.gateway.brokers.check_all_have(&call.listener) {
        return ListTransactionsResponse::default().with_error_code(refusal.code());
    }
    let is_filtered_for = |state: &State| {
        let filters = &request.state_filters;
        filters.is_empty() || filters.iter().any(|name| name.as_str() == kafka_name(*state))
    };
    let states: Vec<State> = STATES.into_iter().filter(is_filtered_for).collect();
    let mut producers: Vec<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    producers.sort_unstable();
    let pattern = request.transactional_id_pattern.as_deref().filter(|text| !text.is_empty());
    let pattern = match pattern.map(groups::compile_pattern).transpose() {
        Ok(pattern) => pattern,
        Err(refusal) => return ListTransactionsResponse::default().with_error_code(refusal.code()),
    };
    let now_ms = now_ms();
    let mut listed = Vec::new();
    let mut size = Size::default();
    let list = |id: &str, row: &Row| {
        let producer_id = row.transaction().producer_id;
        let is_old_enough = request.duration_filter < 0
            || (row.is_unfinished() && now_ms - row.started_ms > request.duration_filter);
        let is_wanted = producers.is_empty() || producers.binary_search(&producer_id).is_ok();
        let matches = pattern.as_ref().is_none_or(|pattern| pattern.is_match(id.as_bytes()));
        if is_wanted && is_old_enough && matches && states.contains(&row.state()) {
            size.add(id.len())?;
            let entry = Listed::default()
                .with_transactional_id(text(id).into())
                .with_producer_id(producer_id.into())
                .with_transaction_state(text(kafka_name(row.state())));
            listed.push(entry);
        }
        Ok(())
    };
    let tables = (0..names::TABLES).filter(|index| sweep::owns(&call.gateway, *index)).collect();
    if let Err(refusal) = visit_rows(call, tables, list).await {
        call.gateway.report(&format!("can't list the transactions: {}", refusal.message));
        return ListTransactionsResponse::default().with_error_code(refusal.code());
    }
    let known: Vec<&str> = STATES.into_iter().map(kafka_name).chain(OTHER_STATES).collect();
    let unknown = request.state_filters.iter().filter(|name| !known.contains(&name.as_str()));
    ListTransactionsResponse::default()
        .with_unknown_state_filters(unknown.cloned().collect())
        .with_transaction_states(listed)
}

pub(crate) async fn describe_transactions(
    call: &Call,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let ids = &request.transactional_ids;
    let lookups = stream::iter(0..ids.len()).map(|at| find(call, ids[at].as_str()));
    let mut rows = lookups.buffered(LOOKUPS);
    let mut described = Vec::with_capacity(ids.len());
    let mut size = Size::default();
    while let Some(found) = rows.next().await {
        let answer = found.and_then(|row| {
            size.add(row.targets.keys().map(|log| ENTRY_BYTES + log.len()).sum())?;
            Ok(describe(&row))
        });
        let answer = answer.unwrap_or_else(|why| Described::default().with_error_code(why.code()));
        described.push(answer.with_transactional_id(ids[described.len()].clone()));
    }
    DescribeTransactionsResponse::default().with_transaction_states(described)
}

async fn find(call: &Call, id: &str) -> Result<Row, Refusal> {
    let row = Entry::new(&call.gateway, id)?.read().await?.row;
    if row.producer.is_none() {
        return Err(Refusal::new(ResponseError::TransactionalIdNotFound, "the id is unknown"));
    }
    if !row.is_visible_to(&call.caller.principal, call.caller.administrator) {
        let code = ResponseError::TransactionalIdAuthorizationFailed;
        return Err(Refusal::new(code, "the id belongs to another principal"));
    }
    Ok(row)
}

fn describe(row: &Row) -> Described {
    let mut topics = BTreeMap::<&str, Vec<i32>>::new();
    for (topic, index) in row.targets.keys().map(|log| names::partition_of(log)) {
        topics.entry(topic).or_default().push(index);
    }
    let topics = topics.into_iter().map(|(topic, mut partitions)| {
        partitions.sort_unstable();
        TopicData::default().with_topic(text(topic).into()).with_partitions(partitions)
    });
    let producer = row.producer.unwrap_or_default();
    Described::default()
        .with_transaction_state(text(kafka_name(row.state())))
        .with_transaction_timeout_ms(row.timeout_ms.cast_signed())
        .with_transaction_start_time_ms(if row.is_unfinished() { row.started_ms } else { -1 })
        .with_producer_id(producer.id.into())
        .with_producer_epoch(producer.short_epoch())
        .with_topics(topics.collect())
}

/// A partition's producers are those that have it in an unfinished transaction.
pub(crate) async fn describe_producers(
    call: &Call,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let mut producers = HashMap::<String, Vec<ProducerState>>::new();
    let mut size = Size::default();
    let mut logs = Vec::new();
    for topic in &request.topics {
        let mut found = Vec::new();
        for indexes in topic.partition_indexes.chunks(LOOKUPS) {
            let mut lookups = Vec::new();
            for &index in indexes {
                lookups.push(call.gateway.topics.partition(call, &topic.name, index));
            }
            found.extend(join_all(lookups).await.into_iter().map(|it| it.map(|it| it.log)));
        }
        producers.extend(found.iter().flatten().map(|log| (log.to_string(), Vec::new())));
        logs.push(found);
    }
    let collect = |_: &str, row: &Row| {
        let producer = row.producer.unwrap_or_default();
        for (log, target) in &row.targets {
            let Some(active) = producers.get_mut(log) else { continue };
            size.add(0)?;
            let state = ProducerState::default()
                .with_producer_id(producer.id.into())
                .with_producer_epoch(producer.short_epoch().into())
                .with_last_sequence(-1)
                .with_last_timestamp(row.started_ms)
                .with_coordinator_epoch(0)
                .with_current_txn_start_offset(target.next_offset.cast_signed());
            active.push(state);
        }
        Ok(())
    };
    let visited = visit_rows(call, (0..names::TABLES).collect(), collect).await;
    let mut topics = Vec::new();
    for (topic, logs) in request.topics.into_iter().zip(logs) {
        let partitions = topic.partition_indexes.iter().zip(logs).map(|(&index, log)| {
            let answer = PartitionResponse::default().with_partition_index(index);
            match log.and_then(|log| visited.clone().map(|()| log)) {
                Ok(log) => {
                    let active = producers.remove(&*log).unwrap_or_default();
                    answer.with_error_message(None).with_active_producers(active)
                }
                Err(why) => answer.with_error_code(why.code()).with_error_message(why.text()),
            }
        });
        let partitions = partitions.collect();
        topics.push(TopicResponse::default().with_name(topic.name).with_partitions(partitions));
    }
    DescribeProducersResponse::default().with_topics(topics)
}
