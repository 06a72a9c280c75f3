//! Sessions without a cluster: the tests move the watches themselves.

use std::{collections::BTreeMap, net::TcpListener, sync::Arc, time::Duration};

use kafka_protocol::{
    ResponseError::{self, FetchSessionIdNotFound, InvalidFetchSessionEpoch},
    messages::{
        FetchRequest, TopicName,
        fetch_request::{FetchPartition, FetchTopic, ForgottenTopic},
    },
    protocol::StrBytes,
};
use quorate_client::{Client, Level, LogInfo};
use rand::{Rng, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, advance};

use super::{
    log::{Bounds, Log},
    session::{Basis, Session},
    sessions::{CALLER_BYTES, KEPT_FOR, NO_SESSION, Sessions},
    slot::Source,
    watch::{TRUSTED_FOR, Watch},
};
use crate::{
    call::Caller,
    security::Rights,
    topics::{Epochs, Partition},
};

const OWNER: u64 = 1;
const STRANGER: u64 = 2;

fn topic() -> TopicName {
    TopicName(StrBytes::from_static_str("t"))
}

/// Names partitions, each with its offset.
fn naming(partitions: impl IntoIterator<Item = (i32, u64)>) -> FetchRequest {
    let partitions = partitions.into_iter().map(|(index, offset)| {
        FetchPartition::default().with_partition(index).with_fetch_offset(offset as i64)
    });
    let wanted = FetchTopic::default().with_topic(topic()).with_partitions(partitions.collect());
    FetchRequest::default().with_topics(vec![wanted])
}

fn request(id: i32, epoch: i32, partitions: i32) -> FetchRequest {
    naming((0..partitions).map(|index| (index, 0))).with_session_id(id).with_session_epoch(epoch)
}

/// The session id in the answer.
fn serve(sessions: &Sessions, caller: u64, request: &FetchRequest) -> Result<i32, ResponseError> {
    let opened = sessions.open(caller, request)?;
    let id = opened.id;
    sessions.keep(caller, opened);
    Ok(id)
}

#[tokio::test(start_paused = true)]
async fn a_session_continues_only_with_its_owner_and_its_next_epoch() {
    let sessions = Sessions::default();
    let id = serve(&sessions, OWNER, &request(NO_SESSION, 0, 1)).unwrap();
    assert_ne!(id, NO_SESSION);
    let script = [
        (OWNER, 1, Ok(id)),
        (OWNER, 1, Err(InvalidFetchSessionEpoch)),
        (OWNER, 3, Err(InvalidFetchSessionEpoch)),
        (OWNER, -2, Err(InvalidFetchSessionEpoch)),
        (STRANGER, 2, Err(FetchSessionIdNotFound)),
        (STRANGER, -1, Ok(NO_SESSION)),
        (OWNER, 2, Ok(id)),
    ];
    for (caller, epoch, expected) in script {
        assert_eq!(serve(&sessions, caller, &request(id, epoch, 0)), expected, "{caller} {epoch}");
    }
    // The client reconnects while a request is still waiting.
    let waiting = sessions.open(OWNER, &request(id, 3, 0)).unwrap();
    assert_eq!(serve(&sessions, OWNER, &request(id, 4, 0)), Err(InvalidFetchSessionEpoch));
    assert_eq!(serve(&sessions, OWNER, &request(id, -1, 1)), Ok(NO_SESSION));
    sessions.keep(OWNER, waiting);
    assert_eq!(serve(&sessions, OWNER, &request(id, 4, 0)), Err(FetchSessionIdNotFound));
}

#[tokio::test(start_paused = true)]
async fn sessions_stay_within_their_budget_and_unused_ones_expire() {
    let sessions = Sessions::default();
    let opening = request(NO_SESSION, 0, 1000);
    let bytes = sessions.open(OWNER, &request(NO_SESSION, -1, 1000)).unwrap().session.bytes();
    let open = || serve(&sessions, OWNER, &opening).unwrap();
    let ids: Vec<_> = (0..CALLER_BYTES / bytes).map(|_| open()).collect();
    assert!(!ids.contains(&NO_SESSION));
    assert_eq!(open(), NO_SESSION);
    let is_granted = |_: &usize| serve(&sessions, STRANGER, &opening) != Ok(NO_SESSION);
    let granted_to_others = (0..ids.len()).take_while(is_granted).count();
    assert!((1..ids.len() / 2).contains(&granted_to_others), "{granted_to_others}");
    assert_eq!(serve(&sessions, OWNER, &request(ids[0], 1, 3000)), Err(FetchSessionIdNotFound));
    assert_ne!(open(), NO_SESSION, "the session that outgrew the budget has ended");

    assert_eq!(serve(&sessions, OWNER, &request(ids[1], 1, 0)), Ok(ids[1]));
    advance(KEPT_FOR / 2).await;
    assert_eq!(serve(&sessions, OWNER, &request(ids[1], 2, 0)), Ok(ids[1]));
    assert_eq!(serve(&sessions, OWNER, &request(ids[2], 1, 0)), Err(FetchSessionIdNotFound));
    assert_ne!(open(), NO_SESSION);
    advance(KEPT_FOR).await;
    assert_eq!(serve(&sessions, OWNER, &request(ids[1], 3, 0)), Err(FetchSessionIdNotFound));
}

/// The partitions of a topic.
struct Watched {
    log: Log,
    watches: Vec<Arc<Watch>>,
    _never_called: TcpListener,
}

impl Watched {
    fn new(partitions: u64, trusted_for: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let client = Client::builder().endpoints([address.as_str()]).build().unwrap();
        let caller = Caller {
            id: OWNER,
            tenant: Default::default(),
            client,
            principal: String::new(),
            administrator: true,
            rights: Rights::new(None),
        };
        let partition = Partition {
            topic_id: uuid::Uuid::nil(),
            log: "t".into(),
            incarnation: 1,
            epochs: Epochs::of(&LogInfo::default()),
            is_copy: false,
            table: false,
            rules: Default::default(),
        };
        let level = Level::Linearizable;
        let log = Log { caller: Arc::new(caller), partition, level, takes_zstd: true };
        let watches = (0..partitions).map(|id| {
            let watch = Watch::new(id, Bounds::default(), Arc::default());
            watch.confirm(Bounds::default(), Instant::now() + trusted_for);
            Arc::new(watch)
        });
        Self { log, watches: watches.collect(), _never_called: listener }
    }

    fn end(&self, index: i32) -> u64 {
        self.watches[index as usize].bounds().end
    }

    /// The partitions that a request works on.
    fn active(&self, session: &mut Session, basis: Basis) -> Vec<i32> {
        session.activate(basis, false);
        let mut indexes = Vec::new();
        for slot in &mut session.active {
            let watch = self.watches[slot.name.index as usize].clone();
            slot.source = Some(Source::Watched(self.log.clone(), watch));
            indexes.push(slot.name.index);
        }
        session.rest();
        indexes.sort_unstable();
        indexes
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_works_on_exactly_the_partitions_that_it_names_or_that_have_records() {
    for seed in 0..20 {
        let mut random = StdRng::seed_from_u64(seed);
        let topic_logs = Watched::new(8, TRUSTED_FOR);
        let mut session = Session::new();
        let mut offsets = BTreeMap::new();
        for _ in 0..200 {
            let index: i32 = random.random_range(0..8);
            let end = topic_logs.end(index);
            let mut named = None;
            match random.random_range(0..5_u8) {
                0 => {
                    let forgotten = ForgottenTopic::default().with_topic(topic());
                    let forgotten = vec![forgotten.with_partitions(vec![index])];
                    session.forget(&FetchRequest::default().with_forgotten_topics_data(forgotten));
                    offsets.remove(&index);
                }
                1 => {
                    let appended = Bounds { end: end + 1, ..Bounds::default() };
                    topic_logs.watches[index as usize].observe(appended);
                }
                step => {
                    let offset = if step == 2 { end / 2 } else { end };
                    session.update(&naming([(index, offset)]));
                    offsets.insert(index, offset);
                    named = Some(index);
                }
            }
            let mut expected = offsets.clone();
            expected
                .retain(|index, offset| named == Some(*index) || *offset < topic_logs.end(*index));
            let active = topic_logs.active(&mut session, Basis::default());
            assert_eq!(active, Vec::from_iter(expected.into_keys()), "seed {seed}");
        }
        let mut fresh = Session::new();
        fresh.update(&naming(offsets));
        assert_eq!(session.bytes(), fresh.bytes(), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_partitions_are_checked_when_a_topic_changes_or_their_proof_expires() {
    let trusted_for = Duration::from_millis(100);
    let topic_logs = Watched::new(2, trusted_for);
    let mut session = Session::new();
    session.update(&naming([(0, 0), (1, 0)]));
    let changed = Basis { topic_changes: 1, ..Basis::default() };
    for basis in [Basis::default(), changed] {
        assert_eq!(topic_logs.active(&mut session, basis), [0, 1]);
        assert!(topic_logs.active(&mut session, basis).is_empty());
    }
    advance(trusted_for).await;
    assert_eq!(topic_logs.active(&mut session, changed), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_partition_with_proofs_is_never_looked_up_and_keeps_its_watch() {
    let topic_logs = Watched::new(1, TRUSTED_FOR);
    let watch = &topic_logs.watches[0];
    let mut session = Session::new();
    session.update(&naming([(0, 0)]));
    assert_eq!(topic_logs.active(&mut session, Basis::default()), [0]);
    for _ in 0..60 {
        advance(Duration::from_secs(1)).await;
        watch.confirm(Bounds::default(), Instant::now() + TRUSTED_FOR);
        assert!(topic_logs.active(&mut session, Basis::default()).is_empty());
        assert!(watch.is_wanted());
    }
}
