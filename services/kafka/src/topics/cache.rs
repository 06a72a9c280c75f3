//! What each caller last saw of a topic, so that producing and fetching need no lookup in the cluster.

use std::{collections::HashMap, mem, sync::Arc, time::Duration};

use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use quorate_client::topic::{Topic, TopicError, check_index, check_name, log_name};
use quorate_proto::{topics::Mark, v1::LogInfo};
use tokio::{sync::OnceCell, time::Instant};
use uuid::Uuid;

use super::{
    Epochs, Identified, copies,
    each::before,
    find,
    ids::{Directory, topic_id},
    survey::{find_if_down, stated_replicas},
    topics_of,
};
use crate::{call::Call, codec::Rules, refusal::Refusal, scans::Scans};

/// Settings that were changed through another gateway take effect here within this time.
const MAX_AGE: Duration = Duration::from_secs(5);
/// Long enough for most elections. Requests wait this long while the cluster has no quorum.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Topics and partitions in each of the two generations. One takes a few hundred bytes.
const GENERATION: usize = 30_000;

/// A partition's log, and the settings that concern its records.
#[derive(Clone, Debug)]
pub(crate) struct Partition {
    pub log: Arc<str>,
    /// The id that Kafka's clients know.
    pub topic_id: Uuid,
    pub incarnation: u64,
    pub epochs: Epochs,
    /// Another site writes the topic.
    pub is_copy: bool,
    pub table: bool,
    /// What the settings require of new records.
    pub rules: Rules,
}

/// The part of a [`Topic`] that is cached.
#[derive(Clone, Debug)]
pub(super) struct Summary {
    /// The id with which the logs of its partitions are marked.
    pub id: Option<Uuid>,
    /// The Raft group of its first log.
    pub group: u32,
    pub partitions: i32,
    /// The number of replicas that Kafka's tools expect.
    pub replicas: u32,
    pub first: Partition,
}

impl Summary {
    pub fn of(topic: &Topic) -> Self {
        let first = Partition {
            log: topic.name().into(),
            topic_id: topic_id(&topic.log),
            incarnation: topic.log.incarnation,
            epochs: Epochs::of(&topic.log),
            is_copy: !topic.log.mirror.is_empty(),
            table: topic.is_table(),
            rules: Rules::of(&topic.settings),
        };
        Self {
            id: topic.id,
            group: topic.log.group,
            partitions: topic.partitions.cast_signed(),
            replicas: stated_replicas(topic),
            first,
        }
    }
}

/// Whether the cluster could not answer, which says nothing about the topic.
pub(super) fn is_outage(refusal: &Refusal) -> bool {
    refusal.error == ResponseError::RequestTimedOut
}

struct Lookup {
    began: Instant,
    ended: Instant,
    result: Result<Summary, Refusal>,
}

/// What a partition's log doesn't share with the first.
#[derive(Clone)]
struct Log {
    name: Arc<str>,
    incarnation: u64,
    epochs: Epochs,
    table: bool,
}

impl Log {
    fn of(log: &LogInfo) -> Self {
        Self {
            name: log.name.as_str().into(),
            incarnation: log.incarnation,
            epochs: Epochs::of(log),
            table: log.table.is_some(),
        }
    }
}

#[derive(Default)]
struct State {
    last: Option<Lookup>,
    /// From the last lookup that the cluster answered.
    known: Option<Summary>,
    /// When a surviving replica was last asked instead.
    asked_survivor: Option<Instant>,
    /// By the incarnation of the first log, and the index.
    logs: HashMap<(u64, u32), Arc<OnceCell<Log>>>,
}

/// One topic, as one caller sees it.
#[derive(Default)]
struct View {
    state: Mutex<State>,
    /// Held during a lookup.
    turn: tokio::sync::Mutex<()>,
}

impl View {
    /// The topic, if it was looked up recently. During an outage, that is its last known state.
    fn recent(&self) -> Option<Summary> {
        let state = self.state.lock();
        state.last.as_ref().filter(|last| last.ended.elapsed() < MAX_AGE).and(state.known.clone())
    }

    /// The topic as it is after this call began. Concurrent calls share a lookup.
    async fn refresh(
        &self,
        find: impl Future<Output = Result<Topic, Refusal>>,
    ) -> Result<Summary, Refusal> {
        let asked = Instant::now();
        let _turn = self.turn.lock().await;
        if let Some(last) = &self.state.lock().last {
            let failed_meanwhile = last.ended > asked && last.result.as_ref().is_err_and(is_outage);
            if last.began > asked || failed_meanwhile {
                return last.result.clone();
            }
        }
        let began = Instant::now();
        let result = before(began + TIMEOUT, find).await.map(|topic| Summary::of(&topic));
        let mut state = self.state.lock();
        if !result.as_ref().is_err_and(is_outage) {
            let incarnation =
                |known: &Option<Summary>| known.as_ref().map(|known| known.first.incarnation);
            let earlier = mem::replace(&mut state.known, result.clone().ok());
            if incarnation(&earlier) != incarnation(&state.known) {
                state.logs = HashMap::new();
            }
        }
        state.last = Some(Lookup { began, ended: Instant::now(), result: result.clone() });
        result
    }

    /// Like [`Self::refresh_or_recall`]. If the caller first uses the topic while the group of its first
    /// log is down, a surviving replica has the last known state. The other partitions need that.
    async fn look_up(&self, call: &Call, topic: &str, index: i32) -> Result<Summary, Refusal> {
        let refusal = match self.refresh_or_recall(index, find(call, topic)).await {
            Err(refusal) if is_outage(&refusal) && self.should_ask_survivor() => refusal,
            found => return found,
        };
        let survived = find_if_down(call, topic).await;
        let survived = survived.filter(|topic| copies::check_restored(&topic.log).is_ok());
        let mut state = self.state.lock();
        state.asked_survivor = Some(Instant::now());
        let is_still_down = |last: &Lookup| last.result.as_ref().is_err_and(is_outage);
        if state.known.is_none() && state.last.as_ref().is_some_and(is_still_down) {
            state.known = survived.as_ref().map(Summary::of);
        }
        state.known.clone().filter(|known| index < known.partitions).ok_or(refusal)
    }

    /// Asking takes a while if no replica has survived.
    fn should_ask_survivor(&self) -> bool {
        let state = self.state.lock();
        state.known.is_none() && state.asked_survivor.is_none_or(|at| at.elapsed() >= MAX_AGE)
    }

    /// Like [`Self::refresh`], but during an outage the last known state, if it has the partition `index`.
    async fn refresh_or_recall(
        &self,
        index: i32,
        find: impl Future<Output = Result<Topic, Refusal>>,
    ) -> Result<Summary, Refusal> {
        self.refresh(find).await.or_else(|refusal| {
            let known = self.state.lock().known.clone();
            known.filter(|known| is_outage(&refusal) && index < known.partitions).ok_or(refusal)
        })
    }
}

/// By topic and caller.
type Views = HashMap<Box<str>, HashMap<u64, Arc<View>>>;

/// When the young generation is full, it replaces the old one. A view that is used moves to the young one.
#[derive(Default)]
struct Generations {
    young: Views,
    old: Views,
    /// At least the number of views and logs in `young`.
    size: usize,
    /// How often a topic was forgotten.
    changes: u64,
}

impl Generations {
    fn view(&mut self, topic: &str, caller: u64) -> Arc<View> {
        if self.size >= GENERATION {
            (self.old, self.size) = (mem::take(&mut self.young), 0);
        }
        if let Some(view) = self.young.get(topic).and_then(|views| views.get(&caller)) {
            return view.clone();
        }
        let view =
            self.old.get_mut(topic).and_then(|views| views.remove(&caller)).unwrap_or_default();
        self.size += 1 + view.state.lock().logs.len();
        self.young.entry(topic.into()).or_default().insert(caller, view.clone());
        view
    }
}

/// The lookup of topics. Callers share nothing, because they may be allowed to see different topics.
#[derive(Default)]
pub(crate) struct Topics {
    generations: Mutex<Generations>,
    pub(super) directory: Directory,
    pub(super) listings: Scans<Vec<Identified>, Refusal>,
}

impl Topics {
    /// A partition's log. Only a linearizable read reports it as missing. A success is no authorization: the caller
    /// may have had only one of `read` and `append`, and may have lost that.
    pub async fn partition(
        &self,
        call: &Call,
        topic: &str,
        index: i32,
    ) -> Result<Partition, Refusal> {
        let view = self.view(call, topic)?;
        let Summary { id, partitions, first, .. } = match view.recent() {
            Some(recent) if index < recent.partitions => recent,
            // Boxed, so that a lookup that is answered from the cache is a small future.
            _ => Box::pin(view.look_up(call, topic, index)).await?,
        };
        let index = check_index(topic, partitions.cast_unsigned(), index.into())?;
        let Some(id) = id.filter(|_| index > 0) else { return Ok(first) };
        let cell = view.state.lock().logs.get(&(first.incarnation, index)).cloned();
        let cell = cell.unwrap_or_else(|| {
            self.generations.lock().size += 1;
            view.state.lock().logs.entry((first.incarnation, index)).or_default().clone()
        });
        let Log { name, incarnation, epochs, table } = match cell.get() {
            Some(log) => log.clone(),
            None => {
                let find = || Box::pin(find_log(call, topic, id, index));
                let log = async { cell.get_or_try_init(find).await.cloned() };
                let log = before(Instant::now() + TIMEOUT, log).await;
                if log
                    .as_ref()
                    .is_err_and(|why| why.error == ResponseError::UnknownTopicOrPartition)
                {
                    self.forget(topic);
                }
                log?
            }
        };
        Ok(Partition { log: name, incarnation, epochs, table, ..first })
    }

    /// The number of partitions. It may lack those that were added in the last few seconds.
    pub async fn count(&self, call: &Call, topic: &str) -> Result<i32, Refusal> {
        match self.recent(call, topic)? {
            Some(recent) => Ok(recent.partitions),
            None => Ok(Box::pin(self.current(call, topic)).await?.partitions),
        }
    }

    /// The topic, if the caller has looked it up recently.
    pub(super) fn recent(&self, call: &Call, topic: &str) -> Result<Option<Summary>, Refusal> {
        Ok(self.view(call, topic)?.recent())
    }

    /// The topic as it is now, or during an outage as it was last known.
    pub(super) async fn current(&self, call: &Call, topic: &str) -> Result<Summary, Refusal> {
        let found = self.view(call, topic)?.look_up(call, topic, 0).await?;
        self.directory.note(found.first.topic_id, topic);
        Ok(found)
    }

    /// Makes the next lookup of any caller ask the cluster.
    pub fn forget(&self, topic: &str) {
        let mut generations = self.generations.lock();
        generations.young.remove(topic);
        generations.old.remove(topic);
        generations.changes += 1;
    }

    /// Rises whenever the results of earlier lookups must not be used any more.
    pub fn changes(&self) -> u64 {
        self.generations.lock().changes
    }

    fn view(&self, call: &Call, topic: &str) -> Result<Arc<View>, Refusal> {
        check_name(topic)?;
        Ok(self.generations.lock().view(topic, call.caller.id))
    }
}

async fn find_log(call: &Call, topic: &str, id: Uuid, index: u32) -> Result<Log, Refusal> {
    let topics = topics_of(call);
    let name = log_name(topic, index);
    if let Some(copy) = copies::describe_copy(call, &name).await?
        && Mark::of(&copy).is_some_and(|mark| Uuid::parse_str(mark.id) == Ok(id))
    {
        return Ok(Log::of(&copy));
    }
    let error = match topics.later_partition(topic, id, index).await {
        Ok(log) => return copies::check_restored(&log).map(|()| Log::of(&log)),
        Err(error) if error.is_outage() => return Err(error.into()),
        Err(error) => error,
    };
    let refusal = match error {
        TopicError::Unknown(_) => return Err(error.into()),
        TopicError::Lost { .. } | TopicError::Blocked(_) => {
            Refusal::new(ResponseError::KafkaStorageError, error.to_string())
        }
        _ => {
            // A caller that may not see the log is refused. One that only can't create it has to
            // retry, because somebody else still may.
            topics.lookup(&name).await?;
            let message = format!("the log {name:?} is not ready: {error}");
            Refusal::new(ResponseError::NotLeaderOrFollower, message)
        }
    };
    call.gateway.report(&refusal.message);
    Err(refusal)
}

#[cfg(test)]
#[path = "cache_tests.rs"]
mod tests;
