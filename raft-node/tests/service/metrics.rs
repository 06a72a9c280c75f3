//! Running nodes have every metric that the reference page lists.

use std::{collections::BTreeSet, time::Duration};

use quorate_client::{AckLevel, Client, CursorMode};
use quorate_local::until;
use quorate_proto::v1::{ErrorKind, Level, Retention, SetRetentionRequest, read_from::From};

use super::{all, append, cluster::Cluster, create, from, read, refused};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Names and types, without the suffixes that only the series have.
fn documented() -> BTreeSet<(String, String)> {
    let rows = include_str!("../../../docs/reference/metrics.md").lines();
    let rows = rows.filter_map(|line| {
        let (name, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
        let (kind, _) = rest.split_once(" | ")?;
        let family = name.strip_suffix("_total").or(name.strip_suffix("_info")).unwrap_or(name);
        Some((family.to_owned(), kind.to_owned()))
    });
    rows.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_documented_metric_is_scraped() {
    let cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "a").await;
    append(&mut cluster.logs(leader), "a", &["x"]).await;
    for n in 0..3 {
        let request = all("a", Level::Linearizable);
        let (values, _) = read(&mut cluster.logs(n), request).await.expect("a read");
        assert_eq!(values, ["x"]);
    }
    let mut scraped = BTreeSet::new();
    for n in 0..3 {
        let (status, page) = cluster.get(n, "/metrics").await;
        assert_eq!(status, 200);
        let types = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
        scraped.extend(types.map(|(name, kind)| (name.to_owned(), kind.to_owned())));
    }
    // These appear with the first read that is forwarded, the first caller that is refused, the first worker,
    // a certificate, a credential that expires soon, an archive, and a link.
    for (name, kind) in [
        ("quorate_read_forwarded", "counter"),
        ("quorate_access_refused", "counter"),
        ("quorate_cursor_claims", "counter"),
        ("quorate_cursor_acknowledgements", "counter"),
        ("quorate_tls_certificate_valid_seconds", "gauge"),
        ("quorate_credential_valid_seconds", "gauge"),
        ("quorate_archive_exposure_seconds", "gauge"),
        ("quorate_archive_exposure_limit_seconds", "gauge"),
        ("quorate_archive_gaps", "gauge"),
        ("quorate_archive_damaged", "gauge"),
        ("quorate_link_role", "gauge"),
        ("quorate_link_age_seconds", "gauge"),
        ("quorate_link_age_unknown", "gauge"),
        ("quorate_link_age_limit_seconds", "gauge"),
        ("quorate_link_behind_records", "gauge"),
        ("quorate_link_skipped_records", "gauge"),
        ("quorate_link_unconfirmed_seconds", "gauge"),
        ("quorate_link_silence_seconds", "gauge"),
        ("quorate_link_silence_limit_seconds", "gauge"),
        ("quorate_link_loss_limit_seconds", "gauge"),
    ] {
        assert!(scraped.insert((name.to_owned(), kind.to_owned())), "{name} is not there yet");
    }
    assert_eq!(scraped, documented());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_cursors_and_ack_levels_are_measured() {
    let cluster = Cluster::start(1, "").await;
    let client = Client::builder().endpoints([cluster.addresses(0).1]).build().expect("a client");
    let logs = &mut cluster.logs(0);
    let has = async |series: &str, wanted: f64| {
        let found = until(TIMEOUT, || async {
            let value = cluster.metric(0, series).await;
            if value == wanted { Ok(()) } else { Err(value) }
        });
        found.await.unwrap_or_else(|value| panic!("{series} is not {wanted}: {value:?}"));
    };
    for log in ["idle", "deleted", "a"] {
        create(logs, log).await;
        // A new cluster may not have reached the level yet.
        let set = || client.set_cursor(log, "c", CursorMode::Ordered, None, None);
        until(TIMEOUT, set).await.expect("a cursor");
    }
    let delete = quorate_proto::v1::DeleteLogRequest {
        name: "deleted".into(),
        incarnation: None,
        single_log: false,
    };
    logs.delete_log(delete).await.expect("it is there");
    for level in [AckLevel::Quorum, AckLevel::All, AckLevel::All, AckLevel::AllApplied] {
        client.with_acknowledgement(level).append("a", ["x", "y"]).await.expect("an append");
    }
    for (ack, appends) in [("all", 2.0), ("all_applied", 1.0)] {
        let labels = format!(r#"ack="{ack}",outcome="reached""#);
        has(&format!("quorate_ack_wait_duration_seconds_count{{{labels}}}"), appends).await;
    }
    has(r#"quorate_cursors_measured{group="0"}"#, 2.0).await;
    has(r#"quorate_cursor_lag_records{group="0"}"#, 8.0).await;
    let bytes = cluster.metric(0, r#"quorate_cursor_lag_bytes{group="0"}"#).await;
    assert!(bytes >= 8.0, "{bytes}");

    let retention = Some(Retention { max_records: Some(2), ..Retention::default() });
    let limit = SetRetentionRequest { name: "a".to_owned(), retention, ..Default::default() };
    logs.set_retention(limit).await.expect("a limit");
    has(r#"quorate_retention_removed_records_total{group="0"}"#, 6.0).await;
    has(r#"quorate_retention_removed_bytes_total{group="0"}"#, bytes * 0.75).await;
    has(r#"quorate_cursor_lag_records{group="0"}"#, 2.0).await;
    let age = cluster.metric(0, r#"quorate_cursor_lag_seconds{group="0"}"#).await;
    assert!(age > 0.0 && age < 600.0, "{age}");
    // The same before and after a worker has noticed.
    has(r#"quorate_cursor_missed_records{group="0"}"#, 6.0).await;
    let claim = quorate_proto::v1::ClaimRequest {
        log: "a".to_owned(),
        cursor: "c".to_owned(),
        attempt: vec![1; 16].into(),
        ..Default::default()
    };
    logs.claim(claim).await.expect("a claim");
    has(r#"quorate_cursor_missed_records{group="0"}"#, 6.0).await;
    refused(read(logs, from("a", From::Offset(1))).await, ErrorKind::Trimmed);
    has("quorate_read_missed_records_total", 5.0).await;
}
