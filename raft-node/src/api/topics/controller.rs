//! Finishes the changes of the topics whose partition 0 this node leads.
//!
//! A leader learns of a change when it stores the flag, and of earlier ones by looking through its group's logs at the
//! start of its term.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use quorate_client::topic::{Topic, TopicError};
use quorate_proto::topics::{APPLYING, DELETING, is_topic_name};
use quorate_state_machine::{
    level::FormatLevel,
    store::ReadView,
    types::{GroupId, LogName, Term},
};
use tokio::sync::Semaphore;

use super::{
    errors::refused,
    job::{Job, is_pending},
    limits::Cause,
    partitions::are_due,
};
use crate::{
    api::{
        context::{Context, Deadline},
        errors::ApiError,
        logs, read,
    },
    raft::group::Role,
    runtime,
};

const CHECK_EVERY: Duration = Duration::from_millis(500);

/// After a failure that an operator has to fix, such as a log in the place of a partition.
const PAUSE_WHEN_BLOCKED: Duration = Duration::from_secs(30);

/// Topics that are finished at a time.
const CONCURRENCY: usize = 16;

const PAGE_LOGS: usize = 1_000;

/// The topics that may have an unfinished change.
#[derive(Default)]
pub struct Unfinished {
    names: Mutex<BTreeSet<String>>,
    /// There may be others, in any group.
    is_incomplete: AtomicBool,
}

impl Unfinished {
    /// Call it before a write that may set a flag of this log.
    pub(super) fn note(&self, log: &str) {
        if is_topic_name(log) {
            self.names.lock().insert(log.to_owned());
        }
    }

    /// Call it after a change of a link, with which this site may have taken topics over.
    pub(in crate::api) fn look_again(&self) {
        self.is_incomplete.store(true, Ordering::Relaxed);
    }
}

fn has_steps(topic: &Topic) -> bool {
    are_due(topic) || is_pending(topic, DELETING) || is_pending(topic, APPLYING)
}

fn unfinished_in(view: &ReadView, group: GroupId) -> Result<Vec<String>, ApiError> {
    let mut names = Vec::new();
    let mut after: Option<LogName> = None;
    loop {
        let page = view.list("", after.as_ref().map(LogName::as_str), PAGE_LOGS)?;
        let Some(last) = page.last() else { return Ok(names) };
        after = Some(last.name.clone());
        for log in page {
            if log.attributes_version > 0 && is_topic_name(log.name.as_str()) {
                let topic = Topic::of(logs::info(group, &view.with_attributes(log)?));
                names.extend(topic.ok().filter(has_steps).map(|topic| topic.log.name));
            }
        }
    }
}

async fn look_through(context: &Context, group: GroupId) -> Result<(), ApiError> {
    // A new leader may not have applied its predecessor's last entries yet.
    let view = read::view(context, group, None, Deadline::within(CHECK_EVERY)).await?;
    let names = runtime::in_place(|| unfinished_in(&view.state, group))?;
    context.unfinished_topics.names.lock().extend(names);
    Ok(())
}

fn leads(context: &Context, name: &str) -> bool {
    let replica = context.locate(name).ok().and_then(|(_, id)| context.replicas.get(id).ok());
    replica.is_some_and(|replica| replica.group().role() == Role::Leader)
}

async fn finish(job: &Job, name: &str) -> Result<(), TopicError> {
    while let Some(topic) = job.topics().lookup(name).await?.filter(has_steps) {
        if is_pending(&topic, DELETING) {
            job.delete_logs(&topic).await?;
        } else if are_due(&topic) {
            job.create_partitions(&topic).await?;
        } else {
            job.apply(topic.clone(), Cause::Resumption).await?;
            job.save_settings(&topic).await;
        }
        tracing::info!(topic = name, "finished an interrupted change of a topic");
    }
    Ok(())
}

/// Makes attempts until the topic has no steps left, or another node leads.
async fn pursue(node: Weak<Context>, name: String, slots: Arc<Semaphore>) {
    while let Some(context) = running(&node).filter(|context| leads(context, &name)) {
        let attempt = async {
            // The request that has begun the change has the turn until it has ended.
            let _turn = context.topic_turns.take(&name).await;
            let _slot = slots.acquire().await;
            finish(&Job::of_node(&context).map_err(refused)?, &name).await
        };
        let pause = match context.stop.run_until_cancelled(attempt).await {
            None | Some(Ok(())) => return,
            Some(Err(error)) if error.is_outage() => CHECK_EVERY,
            Some(Err(error)) => {
                tracing::warn!(topic = name, %error, "a change of a topic can't be finished yet");
                PAUSE_WHEN_BLOCKED
            }
        };
        drop(context);
        runtime::sleep(pause).await;
    }
}

fn running(node: &Weak<Context>) -> Option<Arc<Context>> {
    node.upgrade().filter(|context| !context.stop.is_cancelled())
}

/// Runs until the node stops.
pub async fn finish_changes(node: Weak<Context>) {
    let mut looked: BTreeMap<GroupId, Term> = BTreeMap::new();
    let mut pursued: BTreeMap<String, Weak<()>> = BTreeMap::new();
    let slots = Arc::new(Semaphore::new(CONCURRENCY));
    loop {
        runtime::sleep(CHECK_EVERY).await;
        let Some(context) = running(&node) else { return };
        if context.levels.of_cluster() < FormatLevel::V0_11 {
            continue;
        }
        if context.unfinished_topics.is_incomplete.swap(false, Ordering::Relaxed) {
            looked.clear();
        }
        for group in context.replicas.local_groups() {
            let term = group.term();
            if group.role() != Role::Leader || looked.get(&group.id) == Some(&term) {
                continue;
            }
            match look_through(&context, group.id).await {
                Ok(()) => _ = looked.insert(group.id, term),
                Err(error) => {
                    tracing::debug!(?error, "can't look for unfinished changes of topics")
                }
            }
        }
        pursued.retain(|_, task| task.strong_count() > 0);
        // A topic that is being pursued stays noted, because that task may just be ending.
        let mut noted = context.unfinished_topics.names.lock();
        let new: BTreeSet<String>;
        (*noted, new) = mem::take(&mut *noted).into_iter().partition(|it| pursued.contains_key(it));
        for name in new {
            let alive = Arc::new(());
            pursued.insert(name.clone(), Arc::downgrade(&alive));
            let task = pursue(node.clone(), name, slots.clone());
            runtime::spawn(async move {
                task.await;
                drop(alive);
            });
        }
    }
}
