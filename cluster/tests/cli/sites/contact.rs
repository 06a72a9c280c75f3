//! What each site knows about the other, and tells its operator.

use std::{fs, time::Instant};

use quorate_client::copy::{Change, Cut, LinkKey, Open, ProveRequest, ProvenGroup, RunnerStatus};
use quorate_proto::admin::v1::RunnerCause;
use serde_json::{Value, json};

use super::{
    Site, block_on,
    commands::{has, line, link},
};
use crate::cluster::{Cluster, text};

pub(super) fn put(site: &Site, log: &str, lines: &str) {
    let args = ["append", log, "--create", "--timeout", "60s"];
    let output = site.quorate_with(&args, lines.as_bytes());
    assert!(output.status.success(), "{output:?}");
}

pub(super) fn alarms(site: &Cluster) -> String {
    site.json(&["status"])["alarms"].to_string()
}

fn await_attention(site: &Site, part: &str) {
    site.wait(part, |_| link(site)["attention"].to_string().contains(part));
}

async fn key(site: &Site) -> LinkKey {
    let row = site.client().list_links(true).await.unwrap().links.remove(0);
    LinkKey { name: row.name, id: row.id, patterns: row.patterns, splits: 0 }
}

#[test]
fn a_source_misses_its_mirror_although_the_runner_lives() {
    let (eu, mut us) = Site::pair();
    let _runner = us.mirror("dr", &eu, "a");
    us.ok(&line("set", &eu, &["--max-age", "2s"]));
    eu.wait("a contact", |_| link(&eu)["last_contact_ms"].is_u64());
    us.cluster.kill_node(1);
    await_attention(&eu, "no contact with its mirror");
    eu.wait("the alarm", |eu| alarms(eu).contains("no contact with its mirror"));
    us.cluster.start_node(1);
    eu.wait("no alarm", |eu| !alarms(eu).contains("link_behind"));
}

#[test]
fn a_runner_that_waits_for_a_hung_mirror_reports_no_contact() {
    let (eu, us) = Site::pair();
    us.ok(&line("create", &eu, &["--logs", "a", "--max-age", "2s"]));
    let _runner = us.run("dr", &eu, &["--timeout", "10m"]);
    eu.wait("a contact", |_| link(&eu)["last_contact_ms"].is_u64());
    us.pause_node(1);
    await_attention(&eu, "no contact with its mirror");
}

#[test]
fn a_restarted_source_remembers_how_long_its_mirror_has_been_silent() {
    let (mut eu, us) = Site::pair();
    let mut runner = us.mirror("dr", &eu, "a");
    us.ok(&line("set", &eu, &["--max-age", "4s"]));
    eu.wait("a contact", |_| link(&eu)["last_contact_ms"].is_u64());
    put(&eu, "a", "1\n");
    us.wait("the record", |_| us.quorate(&["read", "a"]).stdout == b"1\n");
    runner.stop();
    let stopped = Instant::now();
    await_attention(&eu, "no contact with its mirror");
    put(&eu, "a", "2\n");
    eu.cluster.kill_node(1);
    let silence_ms = stopped.elapsed().as_millis() as u64;
    eu.cluster.start_node(1);
    eu.ok(&["log", "list", "--timeout", "60s"]);
    eu.wait("the earlier silence", |_| link(&eu)["last_contact_ms"].as_u64() > Some(silence_ms));
}

#[test]
fn a_runner_that_only_confirms_cuts_is_a_contact() {
    let (us, eu) = Site::pair();
    us.ok(&line("create", &eu, &["--logs", "a", "--max-age", "1s"]));
    await_attention(&eu, "no contact with its mirror");
    assert_eq!(link(&eu)["last_contact_ms"], Value::Null);
    block_on(async {
        let key = key(&eu).await;
        let patterns = key.patterns.clone();
        let open = Open { patterns, link: Some(key.clone()), link_term: 1, ..Open::default() };
        let client = eu.client();
        let mut export = client.export(open, Vec::new()).await.unwrap();
        export.request(Cut::default());
        let confirm = export.next().await.unwrap().end.unwrap().confirm.expect("one is due");
        client.change_link(0, &key, Change::Confirm(confirm)).await.unwrap();
    });
    assert!(link(&eu)["last_contact_ms"].is_u64());
}

#[test]
fn an_idle_source_stays_stopped_through_a_split_and_a_restart() {
    let (mut eu, mut us) = Site::pair();
    put(&eu, "a", "1\n");
    us.mirror("dr", &eu, "a").stop();
    us.ok(&line("set", &eu, &["--max-loss", "2s"]));
    eu.ok(&["group", "split", "--until", "4"]);
    await_attention(&eu, "Appends are refused");
    for site in [&mut eu, &mut us] {
        site.cluster.kill_node(1);
        site.cluster.start_node(1);
        site.ok(&["log", "list", "--timeout", "60s"]);
    }
    has(&link(&eu)["attention"].to_string(), "Appends are refused");
    eu.wait("the refusal", |eu| {
        let output = eu.quorate_with(&["append", "a", "--timeout", "1s"], b"refused\n");
        assert!(!output.status.success());
        text(&output.stderr).contains("--max-loss")
    });
    has(&text(&us.quorate(&["mirror", "promote", "dr"]).stdout), "at most the last 2");
    us.wait("an error that names the link", |us| {
        let error = text(&us.quorate(&["read", "a", "--timeout", "3s"]).stderr);
        error.contains("link \"dr\"") && error.contains("--consistency eventual")
    });
    let _runner = us.run("dr", &eu, &[]);
    put(&eu, "a", "2\n");
}

#[test]
fn a_copy_knows_of_an_unfinished_switch_and_of_a_promotion_without_a_runner() {
    let (us, eu) = Site::pair();
    us.mirror("dr", &eu, "a").stop();
    block_on(async { eu.client().change_link(0, &key(&eu).await, Change::Seal(2)).await.unwrap() });
    let mut runner = us.run("dr", &eu, &[]);
    await_attention(&us, "A switch to this site is unfinished");
    runner.stop();
    assert_eq!(us.quorate(&["mirror", "status"]).status.code(), Some(1));
    us.ok(&line("switch", &eu, &[]));

    eu.ok(&["mirror", "promote", "dr", "--force"]);
    let mut runner = us.run("dr", &eu, &[]);
    await_attention(&us, "until this one has rejoined");
    runner.stop();
    us.ok(&line("rejoin", &eu, &[]));
    await_attention(&us, "no proven age");
}

#[test]
fn a_standby_replaces_a_runner_that_cannot_reach_the_source() {
    let (eu, us) = Site::pair();
    us.mirror("dr", &eu, "a").stop();
    let run = block_on(async { us.client().list_links(true).await.unwrap().links[0].run });
    let report = async || {
        let problem = "groups 0, 1 of the source: no node answers".into();
        let request = ProveRequest {
            link: Some(key(&us).await),
            groups: vec![ProvenGroup { group: 0, run, log_index: 0 }],
            runner: Some(RunnerStatus {
                name: "cut off".into(),
                problem,
                cause: RunnerCause::SourceGroups.into(),
                groups: vec![0, 1],
                ..Default::default()
            }),
            ..ProveRequest::default()
        };
        let client = us.client();
        client.prove(&client.endpoints()[0], request).await.unwrap().links[0].run
    };
    block_on(report());
    let _standby = us.run("dr", &eu, &[]);
    us.wait("the standby's run", |_| block_on(report()) > run);
}

#[test]
fn changes_of_a_link_are_audited_and_the_end_of_a_token_is_announced() {
    let cluster = Cluster::secured_as("ac5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10", 1);
    let eu = Site::of(cluster, "ca = \"certs/ca.pem\"\ntoken_file = \"token\"\n");
    let us = Site::with_groups(1);
    let issue = |valid| {
        let token = eu.ok(&["access", "token", "mirror", "--valid", valid]);
        fs::write(eu.path("token.new"), token).expect("a file");
        fs::rename(eu.path("token.new"), eu.path("token")).expect("a file");
    };
    eu.ok(&["access", "add", "mirror", "--allow", "replicate:*", "--allow", "operate:*"]);
    issue("20d");
    let mut runner = us.mirror("dr", &eu, "a");
    for site in [&eu, &us] {
        await_attention(site, "A token of the runner expires in");
    }
    issue("90d");
    us.wait("a healthy link", |_| link(&us)["attention"].is_null());
    runner.stop();

    for _ in 0..2 {
        us.ok(&line("extend", &eu, &["--logs", "b"]));
    }
    us.ok(&["mirror", "promote", "dr", "--force"]);
    us.ok(&line("rejoin", &eu, &[]));
    eu.ok(&line("switch", &us, &[]));
    let audit = eu.ok(&["read", "_quorate/audit"]);
    let records = audit.lines().map(|line| serde_json::from_str::<Value>(line).expect(line));
    let records: Vec<Value> = records.filter(|record| record["link"] == "dr").collect();
    let events: Value = records.iter().map(|record| record["event"].clone()).collect();
    assert_eq!(events, json!(["created", "extended", "sealed", "switched"]));
    assert_eq!(records[1]["by"], "mirror");
    assert_eq!(records[1]["patterns"], json!(["a", "b"]));
    assert_eq!(records[1]["peer_cluster_id"], link(&eu)["peer_cluster_id"]);
}
