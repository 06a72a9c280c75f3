//! Fetch: waiting until there is enough to answer with.

use std::time::Duration;

use futures::StreamExt;
use kafka_protocol::{ResponseError, messages::FetchRequest};
use tokio::{
    task::yield_now,
    time::{Instant, timeout_at},
};

use super::{
    CONCURRENT_CHECKS,
    gather::gather,
    log::{STEP_TIMEOUT, report, signed},
    news::TopicKey,
    response::{Part, Response, Watermarks},
    session::{Basis, Session},
    sessions::NO_SESSION,
    slot::{Freshness, Slot, Source},
    watch::LINGER,
};
use crate::call::Call;

/// A request runs to its end even if its client has gone. An early empty answer is harmless.
const MAX_WAIT: Duration = Duration::from_secs(30);

/// Only the next request finds out that a partition's group is back.
const MAX_WAIT_IF_DOWN: Duration = Duration::from_millis(500);

/// A waiting request uses its watches this often.
const MAX_SLEEP: Duration = Duration::from_secs(10);

const _: () = assert!(MAX_SLEEP.as_secs() < LINGER.as_secs(), "watches outlast a request's sleep");

pub(crate) async fn fetch(call: &Call, request: FetchRequest) -> Response {
    let sessions = &call.gateway.fetcher.sessions;
    let opened = sessions.open(call.caller.id, &request).and_then(|opened| {
        let is_consistent = !opened.is_incremental || opened.session.continues_in(call.version);
        is_consistent.then_some(opened).ok_or(ResponseError::FetchSessionTopicIdError)
    });
    let mut opened = match opened {
        Ok(opened) => opened,
        Err(error) => {
            let error_code = error.code();
            return Response { error_code, session_id: NO_SESSION, parts: Vec::new() };
        }
    };
    let session = &mut opened.session;
    fill(call, session, &request).await;
    session.rotate();
    let mut slots: Vec<_> = session.active.iter_mut().collect();
    match opened.is_incremental {
        true => slots.sort_unstable_by(|one, other| one.name.cmp(&other.name)),
        false => slots.sort_unstable_by_key(|slot| slot.position),
    }
    let max_bytes = size(request.max_bytes);
    let parts = slots.into_iter().filter_map(|slot| answer(call, slot, max_bytes)).collect();
    let session_id = opened.id;
    sessions.keep(call.caller.id, opened);
    Response { error_code: 0, session_id, parts }
}

fn size(number: i32) -> usize {
    usize::try_from(number).unwrap_or(0)
}

/// Returns when the active slots hold the answer.
///
/// A waiting request holds no memory. Records that are too few are only counted, and read again for the answer.
async fn fill(call: &Call, session: &mut Session, request: &FetchRequest) {
    let min_bytes = size(request.min_bytes);
    let max_wait = Duration::from_millis(size(request.max_wait_ms) as u64).min(MAX_WAIT);
    let began = Instant::now();
    let mut deadline = began + max_wait;
    // A watch hears of an append a moment after the producer does. That must not hide it from a request that won't wait.
    let never_waits = max_wait.is_zero() || min_bytes == 0;
    let freshness = Freshness { began, must_ask: never_waits };
    let mut is_due = never_waits;
    let mut counted = 0;
    loop {
        let topic_changes = call.gateway.topics.changes();
        let redirections = call.gateway.brokers.redirections(&call.listener, &request.rack_id);
        let basis = Basis { request_version: call.version, topic_changes, redirections };
        session.activate(basis, never_waits);
        let slots = &mut session.active[..];
        check(call, slots, &request.rack_id, freshness).await;
        if slots.iter().any(Slot::is_down) {
            deadline = deadline.min(began + MAX_WAIT_IF_DOWN);
        }
        is_due |= Instant::now() >= deadline || slots.iter().any(Slot::is_urgent);
        if is_due {
            slots.iter_mut().for_each(|slot| slot.next = slot.offset);
        }
        let is_whole = slots.iter().all(|slot| slot.next == slot.offset);
        let gathered = gather(call, slots, size(request.max_bytes), freshness).await;
        counted += gathered.bytes;
        is_due |= counted >= min_bytes || gathered.is_full || slots.iter().any(Slot::is_urgent);
        if is_due && is_whole {
            return;
        }
        slots.iter_mut().for_each(|slot| slot.chunk = None);
        let wake_at = deadline.min(Instant::now() + MAX_SLEEP);
        if !is_due && timeout_at(wake_at, session.wait()).await.is_ok() {
            // One message of a node has records for many logs. Their tasks go first, so that one answer has them all.
            yield_now().await;
        }
    }
}

async fn check(call: &Call, slots: &mut [Slot], rack: &str, freshness: Freshness) {
    let unchecked: Vec<_> = slots.iter_mut().filter(|slot| slot.needs_check(freshness)).collect();
    if unchecked.is_empty() {
        return;
    }
    let deadline = Instant::now() + STEP_TIMEOUT;
    futures::stream::iter(unchecked)
        .for_each_concurrent(CONCURRENT_CHECKS, |slot| slot.check(call, rack, freshness, deadline))
        .await;
}

/// The topic's name for the operator, or its id if the gateway knows no name.
fn topic_name(call: &Call, topic: &TopicKey) -> String {
    match topic {
        TopicKey::Name(name) => name.to_string(),
        TopicKey::Id(id) => {
            call.gateway.topics.name_behind(*id).map_or(id.to_string(), |name| name.to_string())
        }
    }
}

/// The partition's part of the answer. `None` if the client knows all of it.
fn answer(call: &Call, slot: &mut Slot, max_bytes: usize) -> Option<Part> {
    let mut part = Part {
        name: slot.name.clone(),
        error_code: 0,
        watermarks: Watermarks::UNKNOWN,
        preferred_replica: None,
        batches: Vec::new(),
    };
    let chunk = slot.chunk.take();
    match slot.source.as_ref().expect("every active slot has been checked") {
        Source::Refused(refusal) => {
            part.error_code = report(call, &topic_name(call, &slot.name.topic), refusal)
        }
        Source::Redirected { replica, watermarks } => {
            part.preferred_replica = Some(*replica);
            part.watermarks = *watermarks;
        }
        Source::Watched(log, watch) => {
            if let Some((chunk, share)) = chunk {
                if chunk.next < chunk.bounds.end {
                    let memory = &call.gateway.fetcher.memory.of(&call.caller.tenant);
                    watch.read_ahead(log, chunk.next, slot.limit_within(max_bytes), memory);
                } else {
                    watch.note_consumer_at_end();
                }
                call.hold(share);
                part.batches = chunk.batches;
            }
            let bounds = watch.bounds();
            // Records from an archive are below the log's start.
            let start = log.earliest(bounds).min(slot.offset);
            part.watermarks = Watermarks { start: signed(start), end: signed(bounds.end) };
        }
    }
    let has_moved = slot.reported.replace(part.watermarks) != Some(part.watermarks);
    (has_moved || slot.is_turned_away() || !part.batches.is_empty()).then_some(part)
}
