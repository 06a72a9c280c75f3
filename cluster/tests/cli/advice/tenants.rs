//! Hints work for a principal whose rules cover only a prefix.

use std::{fs, process::Output};

use super::command_in;
use crate::cluster::{Cluster, text};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// A secured cluster with the principal `ten`, which may do anything to the logs `ten.*`.
fn with_tenant(id: &str) -> Cluster {
    let cluster = Cluster::secured_as(id, 1);
    crate::large_records::await_level(&cluster);
    add(&cluster, "ten", "create,append,read,configure:ten.*");
    let profile = format!(
        "endpoints = ['{}']\nca = 'certs/ca.pem'\n\
         certificate = 'certs/client-root.pem'\nkey = 'certs/client-root.key'\n",
        cluster.address(1)
    );
    fs::write(cluster.path("admin.toml"), profile).unwrap();
    fs::write(cluster.path("input"), "record\n").unwrap();
    cluster
}

fn add(cluster: &Cluster, principal: &str, rule: &str) {
    cluster.ok(&["access", "add", principal, "--allow", rule]);
    fs::write(cluster.path(principal), cluster.ok(&["access", "token", principal])).unwrap();
}

fn run_as(cluster: &Cluster, principal: &str, line: &str) -> Output {
    let mut command = cluster.command(&words(line));
    command.env_remove("QUORATE_CERTIFICATE").env_remove("QUORATE_KEY");
    command.env("QUORATE_TOKEN_FILE", cluster.path(principal));
    command.stdin(fs::File::open(cluster.path("input")).unwrap()).output().unwrap()
}

/// Runs a command that is refused, has an administrator follow its hint, and runs it again.
#[track_caller]
fn succeeds_after_one_hint(cluster: &Cluster, principal: &str, line: &str) {
    let refusal = text(&run_as(cluster, principal, line).stderr);
    let hint = command_in(&refusal, "quorate --profile", "\n").split("; ").next().unwrap();
    cluster.paste_ok(&hint.replace("ADMIN_PROFILE", &cluster.path("admin.toml").to_string_lossy()));
    let repeated = run_as(cluster, principal, line);
    assert!(repeated.status.success(), "{line}, after {hint}: {repeated:?}");
}

#[test]
fn one_hint_grants_all_that_scheduled_records_need() {
    let cluster = with_tenant("6e1f4b27-93ac-4d05-b8e2-0c7a5d39f164");
    cluster.ok(&words("topic create ten.events --partitions 3"));
    let later = "append ten.events --after 1d --id a";
    assert!(run_as(&cluster, "ten", later).status.success());
    add(&cluster, "writer", "read:other");
    succeeds_after_one_hint(&cluster, "writer", later);

    add(&cluster, "stranger", "read:other");
    succeeds_after_one_hint(&cluster, "stranger", "scan ten.events --scheduled");
    succeeds_after_one_hint(&cluster, "stranger", "delete-key ten.events a --scheduled");
}

#[test]
fn one_hint_grants_what_a_command_needs_in_all_partitions() {
    let cluster = with_tenant("1b7c2e90-5d34-4a68-8f17-92e6c0d4a3b5");
    cluster.ok(&words("topic create t --partitions 3"));
    fs::write(cluster.path("input"), "ada:1\nbob:2\nabc:3\n").unwrap();
    add(&cluster, "narrow", "append,delete:t");
    succeeds_after_one_hint(&cluster, "narrow", "append t --key-separator :");
    succeeds_after_one_hint(&cluster, "narrow", "log delete t --yes");
}

#[test]
fn a_tenant_may_create_the_dead_letter_log_of_the_hint() {
    let cluster = with_tenant("d84a0c65-27b1-4f93-9e50-b3f6172ce8a4");
    cluster.wait("a split", |c| c.quorate(&words("group split --until 2")).status.success());
    assert!(run_as(&cluster, "ten", "append ten.jobs --create").status.success());
    let group_of = |log: &str| crate::placement_services::group_of(&cluster, log);
    let is_elsewhere = |log: &String| {
        cluster.ok(&["log", "create", log]);
        group_of(log) != group_of("ten.jobs")
    };
    let elsewhere = (0..).map(|n| format!("ten.failed-{n}")).find(is_elsewhere).unwrap();
    let work = |dead_letters: &str| {
        let line =
            format!("consume ten.jobs --cursor c --limit 1 --dead-letter {dead_letters} -- true");
        run_as(&cluster, "ten", &line)
    };
    let refusal = text(&work(&elsewhere).stderr);
    let hint = command_in(&refusal, "quorate log create", "\n");
    assert!(hint.contains("--token-file"), "{hint}");
    cluster.paste_ok(hint);
    let worked = work(hint.rsplit(' ').next().unwrap().trim_matches('\''));
    assert!(worked.status.success(), "{worked:?}");

    let uncovered = text(&work("{ten.jobs}-failed").stderr);
    assert_eq!(super::quoted_command(&uncovered), hint, "{uncovered}");
    let missing = text(&work("ten.dead{ten.jobs}").stderr);
    cluster.paste_ok(command_in(&missing, "quorate log create", "\n"));
    cluster.ok(&["log", "describe", "ten.dead{ten.jobs}"]);

    let status = text(&run_as(&cluster, "ten", "status").stdout);
    assert!(
        status.contains("1 of 1 nodes answer") && status.contains("ask an operator"),
        "{status}"
    );
}
