//! Where reads go: routes, ejected replicas and hedging.

use std::time::Duration;

use quorate_client::{Client, Consistency, ErrorKind, Hedging, OnUnmet, Route};
use tokio::time::{Instant, sleep};

use crate::sdk::replicas::{Replicas, endpoint};

fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

async fn look(client: &Client) -> u64 {
    let eventual = Consistency::eventual();
    client.describe_log("l", &eventual).await.unwrap().1.served_by
}

async fn served_by(client: &Client, reads: usize) -> [usize; 3] {
    let mut served = [0; 3];
    for _ in 0..reads {
        served[look(client).await as usize] += 1;
    }
    served
}

#[tokio::test(start_paused = true)]
async fn by_default_only_linearizable_reads_go_to_the_leader() {
    let replicas = Replicas::new();
    let client = replicas.client();
    assert_eq!(served_by(&client, 9).await, [3, 3, 3]);
    let newest = Consistency::linearizable();
    for _ in 0..3 {
        let (_, header) = client.describe_log("l", &newest).await.unwrap();
        assert_eq!(header.served_by, 0);
    }
    let leader = client.with_route(Route::Leader);
    assert_eq!(served_by(&leader, 3).await, [3, 0, 0]);
    // Any replica can serve it.
    let spread = client.with_route(Route::Spread);
    let mut served = [0; 3];
    for _ in 0..3 {
        served[spread.describe_log("l", &newest).await.unwrap().1.served_by as usize] += 1;
    }
    assert_eq!(served, [1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn the_nearest_is_found_by_measuring_and_followed_when_it_changes() {
    let replicas = Replicas::new();
    for (n, delay) in [40, 2, 30].into_iter().enumerate() {
        replicas.set(n, |replica| replica.delay = ms(delay));
    }
    let client = replicas.client().with_route(Route::Nearest);
    look(&client).await;
    sleep(ms(100)).await;
    replicas.reads();
    assert_eq!(served_by(&client, 20).await, [0, 20, 0]);
    assert_eq!(replicas.reads(), [0, 20, 0], "the others get no reads");
    // Its round trip gets longer. Reads show that, and probes measure the others.
    replicas.set(1, |replica| replica.delay = ms(60));
    served_by(&client, 10).await;
    assert_eq!(served_by(&client, 10).await, [0, 0, 10]);
    replicas.set(0, |replica| replica.delay = ms(1));
    for _ in 0..5 {
        sleep(Duration::from_secs(11)).await;
        look(&client).await;
        sleep(ms(100)).await;
    }
    assert_eq!(served_by(&client, 10).await, [10, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn the_nearest_is_in_the_clients_own_zone_while_a_replica_works_there() {
    let replicas = Replicas::new();
    for (n, (delay, zone)) in [(2, "us-1"), (30, "eu-1"), (40, "eu-1")].into_iter().enumerate() {
        replicas.set(n, |replica| (replica.delay, replica.zone) = (ms(delay), zone));
    }
    let in_zone = async |zone: &str| {
        let client = replicas.builder().route(Route::Nearest).zone(zone).build().unwrap();
        look(&client).await;
        sleep(ms(100)).await;
        client
    };
    let client = in_zone("eu-1").await;
    assert_eq!(served_by(&client, 10).await, [0, 10, 0]);
    let (_, header) = client.describe_log("l", &Consistency::eventual()).await.unwrap();
    assert_eq!(header.zone, "eu-1");
    for zone in ["us-1", "nowhere", ""] {
        assert_eq!(served_by(&in_zone(zone).await, 10).await, [10, 0, 0], "{zone}");
    }
    replicas.set(1, |replica| replica.down = true);
    assert_eq!(served_by(&client, 10).await, [0, 0, 10]);
    replicas.set(2, |replica| replica.down = true);
    assert_eq!(served_by(&client, 10).await, [10, 0, 0], "the other zones are better than none");
    (1..3).for_each(|n| replicas.set(n, |replica| replica.down = false));
    let lost = Instant::now();
    while served_by(&client, 3).await != [0, 3, 0] {
        assert!(lost.elapsed() < Duration::from_secs(40), "it comes back");
        sleep(ms(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_names_no_log_does_not_hide_the_zones() {
    let replicas = Replicas::new();
    replicas.set(1, |replica| (replica.delay, replica.zone) = (ms(30), "eu-1"));
    let client = replicas.builder().route(Route::Nearest).zone("eu-1").build().unwrap();
    // Only its probes matter, which the replicas refuse without a header.
    client.who_am_i().await.unwrap_err();
    sleep(ms(100)).await;
    look(&client).await;
    sleep(ms(100)).await;
    assert_eq!(served_by(&client, 10).await, [0, 10, 0]);
}

#[tokio::test(start_paused = true)]
async fn calls_that_name_no_log_do_not_keep_the_nearest_replica_ejected() {
    let replicas = Replicas::new();
    replicas.set(1, |replica| replica.zone = "eu-1");
    let client = replicas.builder().route(Route::Nearest).zone("eu-1").build().unwrap();
    let read = async || {
        let (_, header) = client.describe_log("l", &Consistency::linearizable()).await.unwrap();
        sleep(ms(100)).await;
        header.served_by
    };
    read().await;
    replicas.set(1, |replica| replica.down = true);
    assert_ne!(read().await, 1);
    replicas.set(1, |replica| replica.down = false);
    for _ in 0..200 {
        client.who_am_i().await.unwrap_err();
        sleep(ms(100)).await;
    }
    read().await;
    assert_eq!(read().await, 1);
}

#[tokio::test(start_paused = true)]
async fn the_least_loaded_has_the_fewest_unanswered() {
    let replicas = Replicas::new();
    (0..3).for_each(|n| replicas.set(n, |replica| replica.delay = ms(10)));
    replicas.set(2, |replica| replica.delay = ms(40));
    let client = replicas.client().with_route(Route::LeastLoaded);
    let reads = futures::future::join_all((0..30).map(|_| look(&client)));
    let watch = async {
        sleep(ms(5)).await;
        assert_eq!(replicas.unanswered(), [10, 10, 10]);
        sleep(ms(15)).await;
        let eventual = Consistency::eventual();
        let (_, header) = client.describe_log("l", &eventual).await.unwrap();
        assert_ne!(header.served_by, 2, "it has not answered yet");
    };
    tokio::join!(reads, watch);
    // A tail counts as load while it lasts.
    let client = replicas.client().with_route(Route::LeastLoaded);
    let tailer = client.tail("l").consistency(Consistency::eventual()).open().await.unwrap();
    let home = (0..3).find(|n| *tailer.endpoint() == endpoint(*n)).unwrap();
    assert_eq!(served_by(&client, 10).await[home], 0);
    drop(tailer);
    assert_ne!(served_by(&client, 10).await[home], 0);
}

#[tokio::test(start_paused = true)]
async fn a_key_is_pinned_to_a_replica_for_every_client() {
    let replicas = Replicas::new();
    let home = |key: &str| {
        let client = replicas.client().with_route(Route::pinned_by(key));
        async move { look(&client).await }
    };
    let mut homes = [0; 3];
    for n in 0..30 {
        let key = format!("user-{n}");
        let first = home(&key).await;
        assert_eq!(home(&key).await, first);
        homes[first as usize] += 1;
    }
    assert!(homes.iter().all(|keys| *keys > 3), "{homes:?}");
}

#[tokio::test(start_paused = true)]
async fn a_dead_replica_is_ejected_until_a_probe_succeeds() {
    let replicas = Replicas::new();
    let client = replicas.client();
    replicas.set(1, |replica| replica.down = true);
    let served = served_by(&client, 30).await;
    assert_eq!(served[1], 0);
    // One read failed there, and a few probes. No other read went there.
    let met = replicas.reads()[1];
    assert!(met <= 2, "{met}");
    for _ in 0..100 {
        sleep(ms(100)).await;
        look(&client).await;
    }
    let met = replicas.reads()[1];
    assert!((2..=8).contains(&met), "probes back off: {met} in ten seconds");
    replicas.set(1, |replica| replica.down = false);
    assert_eq!(served_by(&client, 3).await[1], 0, "time alone does not bring it back");
    let down = Instant::now();
    while served_by(&client, 3).await[1] == 0 {
        sleep(ms(100)).await;
        assert!(down.elapsed() < Duration::from_secs(16), "a probe finds it");
    }
    // Now it gets as many reads as the others.
    assert_eq!(served_by(&client, 9).await, [3, 3, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_silent_replica_is_ejected() {
    let replicas = Replicas::new();
    let client = replicas.client();
    replicas.set(2, |replica| replica.mute = true);
    let began = Instant::now();
    assert_eq!(served_by(&client, 30).await[2], 0);
    assert!(began.elapsed() < Duration::from_secs(4), "one timeout, not ten");
    // But a replica is not ejected because a caller had too little time.
    let replicas = Replicas::new();
    (0..3).for_each(|n| replicas.set(n, |replica| replica.delay = ms(50)));
    let client = replicas.client();
    let hasty = client.with_timeout(ms(10));
    for _ in 0..3 {
        let error = hasty.describe_log("l", &Consistency::eventual()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Deadline);
    }
    assert_eq!(served_by(&client, 9).await, [3, 3, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_stale_replica_is_ejected_only_for_reads_that_need_more() {
    let replicas = Replicas::new();
    let client = replicas.client();
    replicas.set(0, |replica| replica.age = ms(300));
    let bounded = |bound| Consistency::bounded(ms(bound)).on_unmet(OnUnmet::Redirect);
    let served = async |bound| {
        let mut served = [0; 3];
        for _ in 0..12 {
            let (_, header) = client.describe_log("l", &bounded(bound)).await.unwrap();
            served[header.served_by as usize] += 1;
        }
        served
    };
    let strict = served(100).await;
    assert_eq!(strict[0], 0);
    assert_eq!(replicas.reads()[0], 1, "it was asked once");
    assert_eq!(served(1000).await, [4, 4, 4], "it is good enough for these");
    assert_eq!(served_by(&client, 12).await, [4, 4, 4]);
    // The probe requests the same bound, so the replica stays ejected until it can meet it.
    replicas.reads();
    for _ in 0..20 {
        sleep(ms(100)).await;
        assert_eq!(served(100).await[0], 0);
    }
    let met = replicas.reads()[0];
    assert!(met <= 5, "only probes went there: {met} in two seconds");
    replicas.set(0, |replica| replica.age = Duration::ZERO);
    for _ in 0..20 {
        sleep(Duration::from_secs(1)).await;
        served(100).await;
    }
    assert_eq!(served(100).await, [4, 4, 4]);
    // A pinned client gets the error, and no other replica is asked.
    replicas.set(0, |replica| replica.age = ms(300));
    let pinned = client.pinned_to(&endpoint(0));
    let error = pinned.describe_log("l", &bounded(100)).await.unwrap_err();
    assert_eq!((error.kind(), error.age()), (ErrorKind::TooStale, Some(ms(300))));
}

#[tokio::test(start_paused = true)]
async fn a_read_is_sent_even_if_all_replicas_are_ejected() {
    let replicas = Replicas::new();
    let client = replicas.client();
    (0..3).for_each(|n| replicas.set(n, |replica| replica.down = true));
    let error = client
        .with_timeout(Duration::from_secs(2))
        .describe_log("l", &Consistency::eventual())
        .await
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(replicas.reads().iter().all(|reads| *reads > 0), "all were tried");
    (0..3).for_each(|n| replicas.set(n, |replica| replica.down = false));
    look(&client).await;
}

#[tokio::test(start_paused = true)]
async fn hedging_sends_slow_reads_to_a_second_replica() {
    let replicas = Replicas::new();
    (0..3).for_each(|n| replicas.set(n, |replica| replica.delay = ms(200)));
    served_by(&replicas.client(), 9).await;
    assert_eq!(replicas.reads().iter().sum::<u64>(), 9, "off by default");

    let hedging = Hedging::after(ms(20)).at_most_percent(100);
    let client = replicas.builder().hedging(hedging).route(Route::Leader).build().unwrap();
    replicas.set(1, |replica| replica.delay = ms(10));
    replicas.set(2, |replica| replica.delay = ms(10));
    let began = Instant::now();
    assert_ne!(look(&client).await, 0, "the other one was quicker");
    assert_eq!(began.elapsed(), ms(30));
    assert_eq!(replicas.unanswered(), [0; 3], "the slow read is cancelled");
    assert_eq!(replicas.reads().iter().sum::<u64>(), 2);
    // Streams, too.
    let began = Instant::now();
    let reader = client.read("l").consistency(Consistency::eventual()).open().await.unwrap();
    assert_ne!(reader.header().served_by, 0);
    assert_eq!(began.elapsed(), ms(30));
    // Fast reads are sent once.
    replicas.set(0, |replica| replica.delay = ms(19));
    replicas.reads();
    assert_eq!(served_by(&client, 5).await, [5, 0, 0]);
    assert_eq!(replicas.reads(), [5, 0, 0]);
    // If the first attempt gets no answer, the second one counts.
    replicas.set(0, |replica| replica.mute = true);
    replicas.set(1, |replica| replica.delay = ms(100));
    replicas.set(2, |replica| replica.delay = ms(100));
    let began = Instant::now();
    assert_ne!(look(&client).await, 0);
    assert_eq!(began.elapsed(), ms(120));
    // A pinned client asks only its node.
    let pinned = client.pinned_to(&endpoint(0)).with_timeout(ms(500));
    replicas.reads();
    pinned.describe_log("l", &Consistency::eventual()).await.unwrap_err();
    assert_eq!(replicas.reads(), [1, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn hedging_keeps_to_its_budget() {
    let replicas = Replicas::new();
    (0..3).for_each(|n| replicas.set(n, |replica| replica.delay = ms(50)));
    let client = replicas.builder().hedging(Hedging::after(ms(10))).build().unwrap();
    served_by(&client, 200).await;
    assert_eq!(replicas.reads().iter().sum::<u64>(), 210, "5 of 100");
}
