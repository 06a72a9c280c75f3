//! `quorate access` on a cluster with certificates from `quorate cert`.

use std::{fs, path::Path, process::Output, time::Duration};

use quorate_client::Client;

use crate::cluster::{self, Cluster, text};

/// Runs `quorate` with this token.
pub fn with_token(cluster: &Cluster, token: &Path, args: &[&str]) -> Output {
    let mut command = cluster::program(cluster.endpoints(), args);
    command.env("QUORATE_CA", cluster.path("certs/ca.pem")).env("QUORATE_TOKEN_FILE", token);
    command.output().expect("quorate runs")
}

/// The same, which must fail with exit code 1. Returns its stderr.
#[track_caller]
fn refused(cluster: &Cluster, token: &Path, args: &[&str]) -> String {
    let output = with_token(cluster, token, args);
    assert_eq!(output.status.code(), Some(1), "{args:?}: {output:?}");
    text(&output.stderr)
}

/// Issues a token for `billing` into a file and returns its id.
fn issue(cluster: &Cluster, file: &Path) -> String {
    let issued = cluster.json(&["access", "token", "billing", "--valid", "1h"]);
    fs::write(file, issued["token"].as_str().expect("a token")).expect("a file");
    issued["id"].as_str().expect("an id").to_owned()
}

#[test]
fn a_viewer_sees_records_and_lag_but_cannot_empty_a_queue() {
    let cluster = Cluster::secured();
    let token = cluster.path("token");
    cluster.ok(&["log", "create", "jobs"]);
    assert!(cluster.quorate_with(&["append", "jobs"], b"a\nb\n").status.success());
    cluster.ok(&["cursor", "move", "jobs", "work", "--to", "oldest"]);
    let added = cluster.ok(&["access", "add", "billing", "--allow", "access,view:*"]);
    assert_eq!(added, "billing may view,access:*\n");
    issue(&cluster, &token);
    let shown = |args: &[&str]| {
        let output = with_token(&cluster, &token, args);
        assert!(output.status.success(), "{args:?}: {output:?}");
        text(&output.stdout)
    };
    assert_eq!(shown(&["read", "jobs"]), "a\nb\n");
    assert!(shown(&["log", "list"]).contains("jobs"));
    assert!(shown(&["cursor", "list", "jobs"]).contains("work"));

    for line in [
        "consume jobs --cursor work",
        "consume jobs --cursor other",
        "cursor move jobs work --to end",
        "access add helper --allow read:jobs",
    ] {
        refused(&cluster, &token, &line.split(' ').collect::<Vec<_>>());
    }
    assert_eq!(cluster.json(&["cursor", "show", "jobs", "work"])["offset"], 0);
    assert!(!cluster.ok(&["cursor", "list", "jobs"]).contains("other"));

    shown(&["access", "add", "helper", "--allow", "view:jobs"]);
    cluster.ok(&["access", "add", "worker", "--allow", "read:jobs"]);
    assert_eq!(cluster.ok(&["access", "explain", "worker", "view", "jobs"]), "yes: read:jobs\n");
}

#[test]
fn a_sponsor_and_an_exclusive_group_are_shown_and_explained() {
    let cluster = Cluster::secured();
    let token = cluster.path("token");
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    let add = "access add billing --allow access --allow own:kafka:b.* --stored-bytes 1MiB";
    assert_eq!(cluster.ok(&words(add)), "billing may access:* own:kafka:b.*\n");
    issue(&cluster, &token);
    let output = with_token(&cluster, &token, &words("access add app --allow own:kafka:b.eu"));
    assert!(output.status.success(), "{output:?}");
    let refusal = refused(&cluster, &token, &words("access add app --allow own:kafka:other"));
    assert!(refusal.contains("ask an administrator") && !refusal.contains("admin:"), "{refusal}");
    assert_eq!(cluster.ok(&words("access explain app own kafka:b.eu")), "yes: own:kafka:b.eu\n");

    let shown = cluster.ok(&words("access show app"));
    assert!(shown.contains("also charged to billing, stored 0 B of 1"), "{shown}");
    assert_eq!(cluster.json(&words("access show app"))["charged_to"][0], "billing");
    let free = words("access add app --no-sponsor");
    assert!(refused(&cluster, &token, &free).contains("can't change the sponsor of app"));
    cluster.ok(&free);
    assert!(cluster.json(&words("access show app"))["sponsor"].is_null());
}

#[test]
fn from_certificates_to_principals_to_tokens_to_revocation() {
    let mut cluster = Cluster::secured();
    let token = cluster.path("token");
    cluster.ok(&["log", "create", "orders/eu"]);
    cluster.ok(&["log", "create", "prices"]);

    // Nobody else gets in: neither without a credential, nor without TLS.
    let certificate = cluster.path("certs/ca.pem");
    let output = cluster::program(cluster.endpoints(), &["log", "list"])
        .env("QUORATE_CA", &certificate)
        .output();
    let output = output.expect("quorate runs");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(text(&output.stderr).contains("requires authentication"), "{output:?}");
    let output = cluster::program(cluster.endpoints(), &["log", "list"]).output();
    assert_eq!(output.expect("quorate runs").status.code(), Some(1));

    let rules = ["--allow", "append,read:orders/*", "--allow", "read:prices"];
    assert!(cluster.fails(&["access", "token", "billing"], 1).contains("no principal is named"));
    let added = cluster.ok(&[&["access", "add", "billing"], &rules[..]].concat());
    assert_eq!(added, "billing may read,append:orders/* read:prices\n");
    let listed = cluster.json(&["access", "list"]);
    assert_eq!((&listed["enforced"], &listed["caller"]), (&true.into(), &"root".into()));

    cluster.ok(&["access", "add", "billing", "--bytes-per-s", "10m", "--appends-per-s", "0"]);
    let shown = cluster.json(&["access", "show", "billing"]);
    assert_eq!(
        (&shown["bytes_per_s"], shown["rules"].as_array().map(Vec::len)),
        (&10_485_760.into(), Some(2))
    );

    let id = issue(&cluster, &token);
    assert!(cluster.ok(&["access", "show", "billing"]).contains(&id));
    let read = with_token(&cluster, &token, &["read", "orders/eu"]);
    assert!(read.status.success(), "{read:?}");
    let message = refused(&cluster, &token, &["read", "elsewhere"]);
    assert!(message.contains("no rule allows \"billing\" to read"), "{message}");
    assert!(refused(&cluster, &token, &["access", "list"]).contains("no rule allows"));
    // The lists of others are shorter.
    let logs = with_token(&cluster, &token, &["log", "list", "--output", "json"]);
    let logs: serde_json::Value = serde_json::from_slice(&logs.stdout).expect("JSON");
    assert_eq!(logs["logs"].as_array().map(Vec::len), Some(2), "{logs}");

    let explain =
        |rest: &[&str]| cluster.quorate(&[&["access", "explain", "billing"], rest].concat());
    let yes = explain(&["append", "orders/eu"]);
    assert_eq!(
        (yes.status.code(), text(&yes.stdout)),
        (Some(0), "yes: read,append:orders/*\n".into())
    );
    assert_eq!(explain(&["append", "prices"]).status.code(), Some(1));
    assert_eq!(explain(&["observe"]).status.code(), Some(1));

    // A mistyped token is not sent.
    let right = fs::read_to_string(&token).expect("a file");
    fs::write(&token, right.replacen("qrt_", "qrt_x", 1)).expect("a file");
    assert!(refused(&cluster, &token, &["read", "prices"]).contains("wrong or missing"));
    fs::write(&token, &right).expect("a file");

    cluster.ok(&["access", "revoke", "billing", "--token", &id]);
    assert!(refused(&cluster, &token, &["read", "prices"]).contains("the token is not known"));

    // A node that does not run can't confirm that it knows.
    let leader = cluster.leader();
    let dead = leader % 3 + 1;
    cluster.kill_node(dead);
    let revoked = cluster.quorate(&["access", "revoke", "billing", "--timeout", "5s"]);
    assert_eq!(revoked.status.code(), Some(3), "{revoked:?}");
    assert!(text(&revoked.stderr).contains(&format!("node {dead} did not confirm")), "{revoked:?}");
    assert!(cluster.fails(&["access", "show", "billing"], 1).contains("no principal"));
}

/// Everything is prepared while the cluster is still open.
#[test]
fn a_running_cluster_is_closed_without_an_interruption() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l"]);
    cluster.ok(&["access", "add", "root", "--allow", "admin"]);
    cluster.ok(&["access", "add", "billing", "--allow", "append,read:l"]);
    cluster.ok(&["log", "list"]);
    assert!(cluster.fails(&["access", "enforce"], 1).contains("you would lock yourself out"));

    let issue = |name: &str| {
        let file = cluster.path(name);
        fs::write(&file, cluster.ok(&["access", "token", name])).expect("a file");
        file
    };
    let (root, billing) = (issue("root"), issue("billing"));
    let run = |token: &Path, args: &[&str]| {
        let mut command = cluster.command(args);
        command.env("QUORATE_TOKEN_FILE", token).output().expect("quorate runs").status.code()
    };
    assert_eq!(run(&billing, &["access", "enforce"]), Some(1), "it is no administrator");
    assert_eq!(run(&root, &["access", "enforce"]), Some(0));
    assert!(cluster.fails(&["log", "list"], 1).contains("requires authentication"));
    assert_eq!(run(&billing, &["read", "l"]), Some(0));
    assert_eq!(run(&root, &["access", "enforce", "--off"]), Some(0));
    cluster.ok(&["log", "list"]);
}

/// Add, deploy, revoke: no call fails.
#[test]
fn a_token_is_replaced_while_a_program_appends() {
    let cluster = Cluster::secured();
    let token = cluster.path("token");
    cluster.ok(&["log", "create", "l"]);
    cluster.ok(&["access", "add", "billing", "--allow", "append,read:l"]);
    let old = issue(&cluster, &token);
    let client = Client::builder()
        .endpoints(cluster.endpoints().split(','))
        .ca_file(cluster.path("certs/ca.pem"))
        .token_file(&token)
        .request_timeout(Duration::from_secs(30));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let client = client.build().expect("good settings");
        client.append("l", ["first"]).await.expect("the old token");
        client.read("l").last(1).open().await.expect("the old token");
        issue(&cluster, &token);
        cluster.ok(&["access", "revoke", "billing", "--token", &old]);
        client.append("l", ["second"]).await.expect("the new token");
        client.read("l").last(1).open().await.expect("the new token");
        client.close().await;
    });
    assert_eq!(cluster.ok(&["read", "l"]), "first\nsecond\n");
}

#[test]
fn add_says_when_it_creates_a_principal_or_replaces_its_rules() {
    let cluster = Cluster::secured();
    let said = |more: &[&str]| {
        let added =
            cluster.quorate(&[&["access", "add", "typo", "--allow", "read:l"], more].concat());
        crate::cluster::text(&added.stderr)
    };
    assert_eq!(said(&[]), "created the new principal typo\n");
    assert_eq!(said(&[]), "");
    assert!(said(&["--only"]).starts_with("this replaces the earlier rules: read"));
}
