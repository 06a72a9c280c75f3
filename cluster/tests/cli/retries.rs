//! Queues with many waiting retries, and what workers do about failing and slow jobs.

use std::time::Duration;

use quorate_client::{AppendPart, Batch, Client, Consumer, ErrorKind, MAX_DELAY};

use crate::{
    cluster::Cluster,
    sites::{Site, block_on},
};

const HOUR: Duration = Duration::from_secs(3600);

async fn append(client: &Client, jobs: u64) {
    client.create_log("jobs", true).await.unwrap();
    let batch = Batch::of((0..jobs).map(|job| job.to_string())).unwrap();
    client.append("jobs", batch).await.unwrap();
}

async fn worker(client: &Client) -> Consumer {
    client.consume("jobs", "c").shared().max_records(400).open().await.unwrap()
}

/// Appends jobs and works on them. Every second one waits for `delay`.
async fn fail_half(client: &Client, jobs: u64, delay: Duration) {
    append(client, jobs).await;
    let (mut worker, mut seen) = (worker(client).await, 0);
    while seen < jobs {
        let delivery = worker.next().await.unwrap();
        for offset in delivery.batch.offsets() {
            seen += 1;
            if offset % 2 == 0 {
                worker.done_with(&delivery, offset..offset + 1);
            } else {
                worker.give_back(&delivery, offset..offset + 1, delay);
            }
        }
    }
    worker.close().await.unwrap();
}

async fn result(client: &Client) -> Vec<AppendPart> {
    let (log, batch) = ("{jobs}-out".to_owned(), Batch::of(["result"]).unwrap());
    client.create_log(&log, true).await.unwrap();
    vec![AppendPart { log, batch, options: Default::default() }]
}

fn jobs(cluster: &Cluster) -> [u64; 3] {
    let cursor = cluster.json(&["cursor", "show", "jobs", "c"]);
    ["ready", "running", "delayed"].map(|state| cursor["jobs"][state].as_u64().unwrap())
}

#[test]
fn a_mirror_carries_thousands_of_waiting_retries() {
    let (eu, us) = Site::pair();
    block_on(async { fail_half(&eu.client(), 3000, HOUR).await });
    let _runner = us.mirror("dr", &eu, "jobs");
    block_on(async { fail_half(&eu.client(), 3000, HOUR).await });
    assert_eq!(jobs(&eu), [0, 0, 3000]);
    us.ok(&["mirror", "verify", "dr", "--from", &eu.profile]);
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    assert_eq!(jobs(&us), [0, 0, 3000]);
    assert!(us.ok(&["cursor", "show", "jobs", "c"]).contains("0 running, 3,000 delayed, 0 dead"));

    us.ok(&["cursor", "move", "jobs", "c", "--to", "end"]);
    assert_eq!(jobs(&us), [0, 0, 0]);
}

#[test]
fn an_archive_carries_thousands_of_waiting_retries() {
    let cluster = Cluster::of(1);
    let folder = cluster.path("archive").display().to_string();
    for _ in 0..2 {
        block_on(async { fail_half(&cluster.client(), 3000, HOUR).await });
        cluster.ok(&["archive", "run", "--once", "--to", &folder]);
    }
    cluster.ok(&["log", "delete", "jobs", "--yes"]);
    let plan = cluster.ok(&["restore", "--yes", "--from", &folder]);
    assert!(!plan.contains("cursors"), "the pages of retries don't count as cursors: {plan}");
    let printed = cluster.ok(&["consume", "jobs", "--cursor", "c", "--shared", "--limit", "3000"]);
    let mut values: Vec<u64> = printed.lines().map(|line| line.parse().unwrap()).collect();
    values.sort_unstable();
    assert!(values.into_iter().eq((1..3000).step_by(2).flat_map(|value| [value, value])));
    assert_eq!(jobs(&cluster), [0, 0, 0]);
}

#[test]
fn idle_workers_and_waiters_for_a_lock_write_nothing() {
    let cluster = Cluster::of(1);
    block_on(async {
        let client = cluster.client();
        fail_half(&client, 2, HOUR).await;
        let lock = client.lock("job").lease(HOUR).acquire().await.unwrap();
        let admin = client.admin(&client.endpoints()[0]);
        let entries = async || -> u64 {
            admin.status().await.unwrap().groups.iter().map(|group| group.last_log_index).sum()
        };
        let before = entries().await;
        for _ in 0..20 {
            assert!(client.claim("jobs", "c", &Default::default()).await.unwrap().claim.is_none());
            let attempt = client.lock("job").acquire_within(Duration::ZERO).await.unwrap();
            let quorate_client::LockAttempt::Taken(holder) = attempt else { panic!("two holders") };
            assert_eq!(holder.token, Some(lock.token()));
        }
        // The node's own chores may write a few.
        assert!(entries().await - before < 10);
    });
}

#[test]
fn the_time_that_a_waiter_has_waited_is_recorded_for_the_next_leader() {
    let cluster = Cluster::of(1);
    block_on(async {
        let client = cluster.client();
        drop(client.lock("job").lease(Duration::from_secs(6)).acquire().await.unwrap());
        let attempt = client.lock("job").acquire_within(Duration::from_secs(3)).await.unwrap();
        assert!(matches!(attempt, quorate_client::LockAttempt::Taken(_)));
        // This is as of the last entry.
        let left_ms = client.cursor("_locks/job", "lock").await.unwrap().claims[0].lease_left_ms;
        assert!(left_ms < 4500, "{left_ms}");
    });
}

#[test]
fn jobs_behind_a_hung_one_go_to_an_idle_worker_and_results_stay_exact() {
    let cluster = Cluster::of(1);
    block_on(async {
        let client = cluster.client();
        append(&client, 10).await;
        let mut slow = worker(&client).await;
        let delivery = slow.next().await.unwrap();
        let mut jobs = delivery.jobs();
        assert_eq!(jobs.next(), Some(0));

        let mut idle = worker(&client).await;
        let rest = idle.next().await.unwrap();
        assert_eq!((rest.batch.offsets(), rest.deliveries), (1..10, 1));
        assert_eq!(jobs.next(), None);

        slow.append(&delivery, result(&client).await).await.unwrap();
        assert_eq!(client.cursor("jobs", "c").await.unwrap().offset, 1);

        let too_long = idle.fail(&rest, 1, "503", MAX_DELAY + HOUR).await.unwrap_err();
        assert_eq!(too_long.kind(), ErrorKind::Invalid);
        idle.done(&rest);
        idle.close().await.unwrap();
        assert_eq!(client.cursor("jobs", "c").await.unwrap().offset, 10);
    });
}

#[test]
fn no_results_are_appended_for_a_loop_that_has_ended_early_unasked() {
    let cluster = Cluster::of(1);
    block_on(async {
        let client = cluster.client();
        append(&client, 1).await;
        let mut slow = worker(&client).await;
        let first = slow.next().await.unwrap();
        slow.done(&first);
        append(&client, 3).await;
        let delivery = slow.next().await.unwrap();
        let mut records = delivery.records();
        assert_eq!(records.next().unwrap().unwrap().offset, 1);
        let mut idle = worker(&client).await;
        assert_eq!(idle.next().await.unwrap().batch.offsets(), 2..4);
        let refused = slow.append(&delivery, result(&client).await).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ClaimLost);

        // From then on, a slow loop gets its whole delivery.
        append(&client, 2).await;
        let again = slow.next().await.unwrap();
        assert_eq!((again.batch.offsets().start, again.deliveries), (1, 1));
        let whole = slow.next().await.unwrap();
        let mut records = whole.records();
        records.next();
        tokio::time::sleep(Duration::from_millis(1500)).await;
        assert_eq!(records.next().unwrap().unwrap().offset, 5);
    });
}

#[test]
fn a_commands_exit_code_rejects_or_postpones_its_record() {
    let cluster = Cluster::of(1);
    block_on(async { append(&cluster.client(), 2).await });
    cluster.ok(&["log", "create", "{jobs}-dead"]);
    let options = "consume jobs --cursor c --dead-letter {jobs}-dead --attempts 2 --limit 1 \
                   --reject-on 65 --postpone-on 75 --retry-after 10ms..20ms -- sh -c";
    let script = r#"echo "$1/$QUORATE_RECORD_DELIVERIES" >>"$2"
        [ "$1" = 0 ] && exit 65; [ "$(wc -l <"$2")" -ge 5 ] || exit 75"#;
    let runs = cluster.path("runs").display().to_string();
    let words: Vec<_> = options.split_whitespace().chain([script, "sh", "{}", &runs]).collect();
    cluster.ok(&words);
    assert_eq!(std::fs::read_to_string(runs).unwrap(), "0/1\n1/1\n1/1\n1/1\n1/1\n");
    assert_eq!(cluster.ok(&["read", "{jobs}-dead"]), "0\n");
    let refusal =
        cluster.fails(&["consume", "jobs", "--cursor", "c", "--retry-after", "1s..25h"], 2);
    assert!(refusal.contains("24 hours"), "{refusal}");
}

#[test]
fn a_lock_signals_its_loss() {
    let cluster = Cluster::of(1);
    block_on(async {
        let client = cluster.client();
        let take = async |name| client.lock(name).lease(Duration::from_secs(4)).acquire().await;
        let (evicted, cut_off) = (take("a").await.unwrap(), take("b").await.unwrap());
        cluster.ok(&["cursor", "move", "_locks/a", "lock", "--to", "oldest"]);
        assert_eq!(evicted.lost().await.kind(), ErrorKind::ClaimLost);

        cluster.pause_node(1);
        assert!(cut_off.lost().await.message().contains("could not be renewed in time"));
        cluster.resume_node(1);
        assert!(take("b").await.unwrap().token() > cut_off.token());
        assert!(cut_off.check().is_err(), "it stays lost");
    });
}

#[test]
fn a_number_after_node_is_the_id_of_a_node() {
    let cluster = Cluster::of(1);
    block_on(async { append(&cluster.client(), 1).await });
    assert_eq!(cluster.ok(&["read", "jobs", "--node", "1"]), "0\n");
}
