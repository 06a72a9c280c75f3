//! Logs trim what exceeds their limits, identically on all replicas, even if nobody appends.

use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use quorate_local::until;
use quorate_proto::v1::{
    AppendMultiRequest, CreateLogRequest, Effect, ErrorKind, LimitKind, LogInfo, OnFull, Retention,
    SetRetentionRequest, SetRetentionResponse, TrimLogRequest, UnsetLimits,
};
use tonic::Status;

use super::{
    Logs, append, append_if,
    cluster::{Cluster, TIMEOUT},
    detail,
    levels::describe,
    part, refused,
};

async fn create(logs: &mut Logs, name: &str, retention: Retention) -> LogInfo {
    let request = CreateLogRequest {
        name: name.to_owned(),
        retention: Some(retention),
        ..CreateLogRequest::default()
    };
    // A new cluster may not have reached the level yet.
    let began = Instant::now();
    loop {
        match logs.create_log(request.clone()).await {
            Ok(created) => return created.into_inner().log.expect("a log"),
            Err(status) if detail(&status).kind() == ErrorKind::Unsupported => {
                assert!(began.elapsed() < TIMEOUT, "{status}");
                quorate_raft_node::runtime::sleep(Duration::from_millis(50)).await;
            }
            Err(status) => panic!("{status}"),
        }
    }
}

async fn set(
    logs: &mut Logs,
    name: &str,
    retention: Option<Retention>,
    dry_run: bool,
) -> Result<SetRetentionResponse, Status> {
    let name = name.to_owned();
    let request = SetRetentionRequest { name, retention, dry_run, ..Default::default() };
    Ok(logs.set_retention(request).await?.into_inner())
}

/// Waits until the log is as wanted on each replica; `None`: it does not exist.
async fn everywhere(cluster: &Cluster, name: &str, wanted: impl Fn(Option<&LogInfo>) -> bool) {
    for n in 0..3 {
        let began = Instant::now();
        loop {
            let asked = super::levels::consistency(
                quorate_proto::v1::Level::Eventual,
                None,
                quorate_proto::v1::OnUnmet::Wait,
            );
            let answer = describe(&mut cluster.logs(n), name, asked, TIMEOUT).await;
            let log = match answer {
                Ok(answer) => answer.log,
                Err(status) if detail(&status).kind() == ErrorKind::LogNotFound => None,
                Err(status) => panic!("{status}"),
            };
            if wanted(log.as_ref()) {
                break;
            }
            assert!(began.elapsed() < TIMEOUT, "node {}: {log:?}", n + 1);
            quorate_raft_node::runtime::sleep(Duration::from_millis(50)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_records_expire_automatically() {
    let cluster = Cluster::start(3, "").await;
    let logs = &mut cluster.logs(cluster.leader().await);

    let few = Retention { max_records: Some(3), ..Retention::default() };
    assert_eq!(
        create(logs, "few", few).await.retention.map(|kept| kept.max_records),
        Some(Some(3))
    );
    for values in [&["a", "b"][..], &["c"], &["d", "e"]] {
        append(logs, "few", values).await;
    }
    everywhere(&cluster, "few", |log| log.is_some_and(|log| log.start_offset == 2)).await;

    // Nobody appends, and the records expire all the same; then the log is deleted.
    let short =
        Retention { max_age_ms: Some(1000), delete_idle_ms: Some(3000), ..Retention::default() };
    create(logs, "short", short).await;
    append(logs, "short", &["a", "b"]).await;
    everywhere(&cluster, "short", |log| log.is_none_or(|log| log.start_offset == 2)).await;
    everywhere(&cluster, "short", |log| log.is_none()).await;
    refused(append_if(logs, "short", &["c"], Default::default()).await, ErrorKind::LogNotFound);
    everywhere(&cluster, "few", |log| log.is_some_and(|log| log.start_offset == 2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_log_refuses_appends_until_a_change_names_that() {
    let cluster = Cluster::start(3, "").await;
    let logs = &mut cluster.logs(cluster.leader().await);
    let full = Retention {
        max_records: Some(2),
        on_full: OnFull::RefuseAppends.into(),
        ..Retention::default()
    };
    create(logs, "queue", full).await;
    append(logs, "queue", &["a", "b"]).await;
    let status = append_if(logs, "queue", &["c"], Default::default()).await.expect_err("full");
    let error = detail(&status);
    assert_eq!((error.kind(), error.effect()), (ErrorKind::LogFull, Effect::None), "{error:?}");
    let trim = TrimLogRequest {
        name: "queue".to_owned(),
        before_offset: 1,
        incarnation: None,
        single_log: false,
    };
    logs.trim_log(trim).await.expect("room");
    append(logs, "queue", &["c"]).await;

    let one = Retention { max_records: Some(1), ..Retention::default() };
    let kept = set(logs, "queue", Some(one), false).await.expect("a new limit");
    assert_eq!(kept.first_kept_offset, 1);
    let refusing = Retention { max_records: Some(1), ..full };
    assert_eq!(kept.log.expect("a log").retention, Some(refusing));

    // The SDKs of 0.10.0 send this, whether or not their callers know that the log refuses appends.
    let whole = Retention { on_full: OnFull::TrimOldest.into(), ..one };
    for dry_run in [true, false] {
        refused(set(logs, "queue", Some(whole), dry_run).await, ErrorKind::Invalid);
    }

    let unset = |limit: LimitKind, dry_run| SetRetentionRequest {
        name: "queue".to_owned(),
        retention: Some(one),
        unset: Some(UnsetLimits { limits: vec![limit.into()] }),
        dry_run,
        ..Default::default()
    };
    for wrong in [LimitKind::MaxRecords, LimitKind::DefaultTtl, LimitKind::Unspecified] {
        let answer = logs.set_retention(unset(wrong, false)).await;
        refused(answer.map(|answer| answer.into_inner()), ErrorKind::Invalid);
    }
    let shown = logs.set_retention(unset(LimitKind::RefuseWhenFull, true)).await;
    let shown = shown.expect("a dry run").into_inner();
    assert_eq!(shown.first_kept_offset, 2);
    assert_eq!(shown.log.expect("a log").retention, Some(refusing));
    let done = logs.set_retention(unset(LimitKind::RefuseWhenFull, false)).await;
    assert_eq!(done.expect("new limits").into_inner().first_kept_offset, 2);
    everywhere(&cluster, "queue", |log| log.is_some_and(|log| log.start_offset == 2)).await;
    let none = set(logs, "queue", None, false).await.expect("no limits");
    assert_eq!(none.log.expect("a log").retention, None);

    let nothing = Retention { max_bytes: Some(0), ..Retention::default() };
    refused(set(logs, "queue", Some(nothing), false).await, ErrorKind::Invalid);
    refused(set(logs, "nobody", Some(one), true).await, ErrorKind::LogNotFound);
    refused(set(logs, "nobody", Some(one), false).await, ErrorKind::LogNotFound);
}

/// Without other voters, nothing moves the clock of an idle group.
#[tokio::test]
async fn a_dry_run_counts_the_time_in_which_the_group_was_idle() {
    let cluster = Cluster::start(1, "").await;
    let logs = &mut cluster.logs(cluster.leader().await);
    create(logs, "idle", Retention { max_records: Some(9), ..Retention::default() }).await;
    append(logs, "idle", &["a", "b"]).await;
    let young = Retention { max_age_ms: Some(3_600_000), ..Retention::default() };
    assert_eq!(set(logs, "idle", Some(young), true).await.expect("a dry run").first_kept_offset, 0);
    let old = Some(Retention { max_age_ms: Some(500), ..Retention::default() });
    let first_kept = async || {
        let shown = set(&mut logs.clone(), "idle", old, true).await.expect("a dry run");
        (shown.first_kept_offset == 2).then_some(()).ok_or(shown.first_kept_offset)
    };
    until(TIMEOUT / 4, first_kept).await.expect("both would go");
}

/// Busy logs are due again at once, and come first in the list of those that are due.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_busy_logs_do_not_hold_up_the_retention_of_others() {
    const BUSY: usize = 4000;
    let cluster = Cluster::start(3, "").await;
    let logs = cluster.logs(cluster.leader().await);
    let create_with =
        async |name: String, retention| create(&mut logs.clone(), &name, retention).await;
    let one = Retention { max_records: Some(1), ..Retention::default() };
    let created = stream::iter(0..BUSY).map(|n| create_with(n.to_string(), one));
    created.buffer_unordered(64).count().await;
    create_with("idle".to_owned(), Retention { max_age_ms: Some(3000), ..Retention::default() })
        .await;
    append(&mut logs.clone(), "idle", &["a"]).await;
    let appends = stream::iter((0..BUSY).step_by(16).cycle()).map(|first| {
        let parts = (first..first + 16).map(|n| part(&n.to_string(), &["v"], Default::default()));
        let request = AppendMultiRequest { parts: parts.collect(), ..Default::default() };
        let mut logs = logs.clone();
        async move { logs.append_multi(request).await }
    });
    tokio::select! {
        _ = appends.buffer_unordered(64).count() => unreachable!("the appends don't end"),
        () = everywhere(&cluster, "idle", |log| log.is_some_and(|log| log.start_offset == 1)) => {}
    }
}
