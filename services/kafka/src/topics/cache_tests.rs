use std::cell::Cell;

use futures::future::join_all;
use quorate_client::topic::Settings;
use tokio::time::{advance, sleep};

use super::*;
use crate::topics::unknown;

const ROUND_TRIP: Duration = Duration::from_millis(10);

async fn topic_with(partitions: u32) -> Result<Topic, Refusal> {
    sleep(ROUND_TRIP).await;
    Ok(Topic::new("t", partitions, Settings::default()))
}

async fn no_quorum() -> Result<Topic, Refusal> {
    std::future::pending().await
}

#[tokio::test(start_paused = true)]
async fn concurrent_lookups_share_one_but_never_one_that_began_before_them() {
    let (view, lookups) = (&View::default(), &Cell::new(0));
    let ask = |after_ms| async move {
        sleep(Duration::from_millis(after_ms)).await;
        let find = async {
            lookups.set(lookups.get() + 1);
            topic_with(lookups.get()).await
        };
        view.refresh(find).await.unwrap().partitions
    };
    assert_eq!(join_all([0, 1, 2, 3].map(ask)).await, [1, 2, 2, 2]);
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_waited_for_once_and_never_makes_a_topic_unknown() {
    let view = View::default();
    let began = Instant::now();
    for refused in join_all((0..5).map(|_| view.refresh_or_recall(0, no_quorum()))).await {
        assert!(is_outage(&refused.unwrap_err()));
    }
    assert_eq!(began.elapsed(), TIMEOUT);

    view.refresh(topic_with(2)).await.unwrap();
    advance(MAX_AGE).await;
    assert!(view.recent().is_none());
    assert_eq!(view.refresh_or_recall(1, no_quorum()).await.unwrap().partitions, 2);
    assert!(view.recent().is_some());
    // The topic may have grown since.
    assert!(is_outage(&view.refresh_or_recall(2, no_quorum()).await.unwrap_err()));
}

#[tokio::test(start_paused = true)]
async fn a_missing_topic_is_neither_cached_nor_recalled() {
    let view = View::default();
    view.refresh(topic_with(2)).await.unwrap();
    let missing = view.refresh_or_recall(0, async { Err(unknown("t")) }).await;
    assert_eq!(missing.unwrap_err(), unknown("t"));
    assert!(view.recent().is_none());
    assert!(view.refresh_or_recall(0, no_quorum()).await.is_err());
    assert_eq!(view.refresh(topic_with(3)).await.unwrap().partitions, 3);
}

#[test]
fn callers_share_no_view_and_only_unused_views_are_evicted() {
    let topics = Topics::default();
    let view = |topic: &str, caller| topics.generations.lock().view(topic, caller);
    let (busy, idle) = (view("t", 1), view("t", 2));
    assert!(!Arc::ptr_eq(&busy, &idle));
    for other in 0..3 * GENERATION {
        view(&other.to_string(), 1);
        assert!(Arc::ptr_eq(&view("t", 1), &busy));
    }
    assert!(!Arc::ptr_eq(&view("t", 2), &idle));
    let Generations { young, old, .. } = &*topics.generations.lock();
    assert!(young.len() + old.len() <= 2 * GENERATION);
}
