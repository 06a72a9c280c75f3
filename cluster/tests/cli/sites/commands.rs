//! `quorate mirror`.

use std::fs;

use serde_json::{Value, json};

use super::{Site, block_on};
use crate::{
    advice::listed_commands,
    cluster::{Cluster, TIMEOUT, program, text},
};

fn append(site: &Site, log: &str, lines: &str) {
    let output = site.quorate_with(&["append", log, "--format", "json"], lines.as_bytes());
    assert!(output.status.success(), "{output:?}");
}

pub(super) fn link(site: &Site) -> Value {
    site.json(&["mirror", "status", "dr"])["links"][0].take()
}

/// `quorate mirror COMMAND dr --from PROFILE OPTIONS`.
pub(super) fn line<'a>(command: &'a str, other: &'a Site, options: &[&'a str]) -> Vec<&'a str> {
    [&["mirror", command, "dr", "--from", &other.profile], options].concat()
}

#[track_caller]
pub(super) fn has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}

#[test]
fn a_link_is_created_run_changed_switched_and_deleted() {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "a/1"]);
    append(&eu, "a/1", "{\"value\":\"first\"}\n");
    has(&us.ok(&["mirror", "status"]), "no links");
    has(&us.fails(&["mirror", "status", "dr"], 1), "no link \"dr\"");
    has(&us.fails(&line("run", &eu, &[]), 1), "dr");
    has(&us.fails(&line("create", &eu, &["--logs", "a*b"]), 1), "names no logs");
    has(&us.fails(&line("create", &us, &["--logs", "a/*"]), 1), "same cluster");

    let create = line("create", &eu, &["--logs", "a/*", "--logs", "b"]);
    has(&us.ok(&create), &format!("\n  {} --from {} dr", us.printed("mirror run"), eu.profile));
    has(&us.ok(&create), "already exists");
    let status = us.quorate(&["mirror", "status"]);
    assert_eq!(status.status.code(), Some(1));
    has(&text(&status.stdout), "The copy has no proven age");

    let mut runner = us.run("dr", &eu, &["--output", "json", "--runner-name", "r\x1b[2J"]);
    us.wait("a healthy link", |us| us.quorate(&["mirror", "status"]).status.success());
    assert_eq!(us.ok(&["read", "a/1"]), "first\n");
    let copy = link(&us);
    assert_eq!((&copy["role"], &copy["patterns"]), (&json!("copy"), &json!(["a/*", "b"])));
    assert_eq!((&copy["max_age_ms"], &link(&eu)["role"]), (&json!(60_000), &json!("source")));
    has(&us.ok(&["mirror", "status"]), "r\\u{1b}[2J");

    us.ok(&line("set", &eu, &["--max-age", "1us", "--max-loss", "1h"]));
    runner.cut();
    us.wait("an old copy", |us| !us.quorate(&["mirror", "status"]).status.success());
    has(link(&us)["attention"].as_str().expect("a text"), "older than 1.00 ms");
    runner.heal();
    assert_eq!(link(&eu)["max_loss_ms"], 3_600_000);
    has(&eu.ok(&["mirror", "set", "dr", "--max-loss", "0"]), "this site only");
    assert_eq!((&link(&eu)["max_loss_ms"], &link(&eu)["max_age_ms"]), (&json!(0), &json!(1)));

    has(&us.ok(&line("switch", &eu, &[])), "Nothing was lost");
    has(&us.ok(&line("switch", &eu, &[])), "already the source");
    append(&us, "a/1", "{\"value\":\"second\"}\n");
    assert_eq!(eu.ok(&["read", "a/1", "--timeout", "60s"]), "first\nsecond\n");

    assert!(block_on(runner.0.stop(TIMEOUT)).expect("it ran").success());
    let log = runner.0.output().expect("a file");
    let events: Vec<Value> = log.lines().map(|l| serde_json::from_str(l).expect(l)).collect();
    let copying = events.iter().filter(|event| event["event"] == "copying");
    let mut reversed: Vec<_> = copying.map(|event| event["reversed"].as_bool()).collect();
    reversed.dedup();
    assert_eq!(reversed, [Some(false), Some(true)], "{log}");
    assert!(events.len() < 20, "only changes are logged: {log}");

    has(&us.fails(&line("delete", &eu, &[]), 1), "--delete-copies");
    assert_eq!(us.json(&line("delete", &eu, &["--delete-copies"]))["logs"], 1);
    assert_eq!(eu.json(&["mirror", "status"]), json!({ "links": [] }));
    assert_eq!(us.next_offset("a/1"), 2);
}

#[test]
fn lost_records_are_named_saved_and_can_be_appended_again() {
    const LOST: &str = "{\"key\":\"k\",\"value_hex\":\"ff0a\",\"headers\":[{\"name\":\"h\",\
                        \"value\":\"x\"}]}\n{\"value\":\"last\"}\n";
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "a/1"]);
    append(&eu, "a/1", "{\"value\":\"copied\"}\n");
    let runner = us.mirror("dr", &eu, "a/*");
    assert_eq!(us.ok(&["read", "a/1"]), "copied\n");
    us.ok(&line("set", &eu, &["--max-loss", "1h"]));
    drop(runner);
    append(&eu, "a/1", LOST);
    eu.ok(&["log", "create", "a/2"]);
    append(&eu, "a/2", "{\"value\":\"never copied\"}\n");

    let preview = us.quorate(&["mirror", "promote", "dr"]);
    assert_eq!(preview.status.code(), Some(1));
    has(&text(&preview.stdout), "Nothing was changed");
    let ends = json!([{ "log": "a/1", "next_offset": 1, "partial": false, "incomplete": false }]);
    assert_eq!(us.json(&["mirror", "promote", "dr"])["logs"], ends);
    assert_eq!(link(&us)["role"], "copy");
    let promoted = us.ok(&["mirror", "promote", "dr", "--force"]);
    assert!(promoted.starts_with("Last proven age: "), "{promoted}");
    has(&promoted, "--max-loss (1h 00m) is suspended until the mirror has caught up");
    has(link(&us)["attention"].as_str().expect("a text"), &us.printed("mirror rejoin"));

    has(&us.ok(&line("rejoin", &eu, &["--dry-run"])), "a/1: offsets 1 to 2\n  a/2: offsets 0 to 0");
    has(&us.fails(&line("rejoin", &eu, &[]), 1), "--save-lost DIR, or --discard-lost");
    assert_eq!(link(&eu)["role"], "source");

    // Another file is in the way of the second log's, so the first attempt stops half way.
    let (dir, loss) = (us.path("new/lost"), eu.json(&line("rejoin", &us, &["--dry-run"])));
    let blocked = dir.join(format!("a%2F2.{}.0-1.jsonl", loss["lost"][1]["incarnation"]));
    fs::create_dir_all(&dir).expect("a folder");
    fs::write(&blocked, "other data").expect("a file");
    let rejoin = line("rejoin", &us, &["--save-lost", dir.to_str().expect("UTF-8")]);
    has(&eu.fails(&rejoin, 1), "has other content");
    assert_eq!(fs::read_to_string(&blocked).expect("a file"), "other data");
    assert_eq!(link(&us)["role"], "forced");
    fs::remove_file(&blocked).expect("a file");
    let report = eu.ok(&rejoin);
    has(&report, "Lost records: 3\n");
    has(&report, "may have repeated some");
    has(&eu.ok(&rejoin), "no lost records");
    assert_eq!(fs::read_dir(&dir).expect("a folder").count(), 2);

    let file = dir.join(format!("a%2F1.{}.1-3.jsonl", loss["lost"][0]["incarnation"]));
    let read = ["read", "a/1", "--from", "1", "--consistency", "eventual", "--output", "json"];
    assert_eq!(fs::read_to_string(file).expect("a file"), eu.ok(&read));
    eu.paste_ok(&listed_commands(&report));
    assert_eq!(us.ok(&["read", "a/2"]), "never copied\n");
    assert_eq!(us.ok_bytes(&["read", "a/1"]), b"copied\n\xff\n\nlast\n");

    // The same in the other direction, without saving.
    eu.ok(&["mirror", "promote", "dr", "--force"]);
    let report = us.json(&line("rejoin", &eu, &["--discard-lost"]));
    assert_eq!((&report["rejoined"], &report["lost"][0]["file"]), (&json!(true), &Value::Null));
}

#[test]
fn a_mirror_of_the_old_source_keeps_its_own_cursors_after_a_promotion() {
    let ((eu, us), asia) = (Site::pair(), Site::with_groups(3));
    eu.ok(&["log", "create", "a/1"]);
    append(&eu, "a/1", "{\"value\":\"before\"}\n");
    let mut runner = us.mirror("dr", &eu, "a/*");
    let _feed = asia.mirror("feed", &eu, "a/*");
    for site in [&us, &asia] {
        assert_eq!(site.ok(&["read", "a/1"]), "before\n");
    }
    asia.ok(&["cursor", "move", "a/1", "local", "--to", "1"]);

    runner.stop();
    us.ok(&["mirror", "promote", "dr", "--force"]);
    let _runner = us.run("dr", &eu, &[]);
    us.ok(&line("rejoin", &eu, &["--discard-lost"]));
    append(&us, "a/1", "{\"value\":\"after\"}\n");
    asia.wait("the new source's record", |site| {
        site.quorate(&["read", "a/1", "--consistency", "eventual"]).stdout == b"before\nafter\n"
    });
    has(&asia.ok(&["cursor", "list", "a/1"]), "local");
}

#[test]
fn a_chain_refuses_what_would_not_work_at_its_end_or_would_destroy_it() {
    let ((eu, us), asia) = (Site::pair(), Site::with_groups(3));
    us.ok(&["mirror", "create", "up", "--from", &eu.profile, "--logs", "a/*"]);
    let bounded = line("create", &us, &["--logs", "a/b/*", "--max-loss", "2s"]);
    has(&asia.fails(&bounded, 1), "would have no effect");
    asia.ok(&line("create", &us, &["--logs", "a/b/*"]));
    has(&asia.fails(&line("set", &us, &["--max-loss", "2s"]), 1), "would have no effect");
    has(&asia.fails(&line("switch", &us, &[]), 1), "switch that link there first");
    let back = |logs| ["mirror", "create", "back", "--from", asia.profile.as_str(), "--logs", logs];
    has(&eu.fails(&back("a/b/c"), 1), "would close a ring with the links \"up\" and \"dr\"");
    // These logs don't travel from us to asia, so asia writes them.
    eu.ok(&back("a/c/*"));
    eu.ok(&["mirror", "delete", "back", "--from", &asia.profile]);
    let delete = ["mirror", "delete", "up", "--from", &eu.profile, "--delete-copies"];
    has(&us.fails(&delete, 1), "delete that link first");
    asia.ok(&line("delete", &us, &[]));
    us.ok(&delete);
}

#[test]
fn each_site_has_its_own_authority_and_credentials() {
    let secured = |id: char, credentials| {
        let id = format!("{id}c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10");
        Site::of(Cluster::secured_as(&id, 1), credentials)
    };
    let eu = secured('a', "ca = \"certs/ca.pem\"\ntoken_file = \"token\"\n");
    let us = secured('b', "");
    eu.ok(&["log", "create", "a"]);
    append(&eu, "a", "{\"value\":\"secret\"}\n");
    eu.ok(&["access", "add", "mirror", "--allow", "replicate:a", "--allow", "operate:*"]);
    fs::write(eu.path("token"), eu.ok(&["access", "token", "mirror"])).expect("a file");
    let mut runner = us.mirror("dr", &eu, "a");
    assert_eq!(us.ok(&["read", "a"]), "secret\n");
    runner.stop();

    // The environment has an administrator's certificate for eu, which --from must not use.
    let anonymous = eu.path("anonymous.toml");
    let profile = format!("endpoints = [\"{}\"]\nca = \"certs/ca.pem\"\n", eu.address(1));
    fs::write(&anonymous, profile).expect("a file");
    let from = anonymous.to_str().expect("UTF-8");
    let error = eu.fails(&["mirror", "switch", "dr", "--from", from, "--output", "json"], 1);
    has(&error, "NOT_AUTHENTICATED");
    has(&error, "the other site");

    // A link that is hidden from the caller is not reported as deleted.
    eu.ok(&["access", "add", "reader", "--allow", "read:*"]);
    let runner_token = fs::read(eu.path("token")).expect("a file");
    fs::write(eu.path("token"), eu.ok(&["access", "token", "reader"])).expect("a file");
    let alone = crate::access::with_token(&eu, &eu.path("token"), &["mirror", "delete", "dr"]);
    assert_eq!(alone.status.code(), Some(1), "{alone:?}");
    has(&text(&alone.stderr), "nothing was deleted");
    let at_both = ["mirror", "delete", "dr", "--from", &eu.profile, "--keep-copies"];
    has(&us.fails(&at_both, 1), "nothing was deleted");

    // With the permission, a deletion that has reached only one site can be finished.
    fs::write(eu.path("token"), runner_token).expect("a file");
    assert_eq!(eu.json(&["mirror", "delete", "dr"])["deleted"], true);
    assert_eq!(us.json(&at_both)["deleted"], true);
}

#[test]
fn bad_input_is_refused_before_any_site_is_called() {
    let dir = tempfile::tempdir().expect("a folder");
    let ports = quorate_local::Ports::reserve(1).expect("a free port");
    let here = ports.first().to_string();
    for (name, content) in [
        ("empty", String::new()),
        ("typo", "endpoint = []".to_owned()),
        ("keyless", format!("endpoints = [\"{here}\"]\ncertificate = \"c.pem\"")),
        ("no-ca", format!("endpoints = [\"{here}\"]\nca = \"gone.pem\"")),
    ] {
        fs::write(dir.path().join(name), content).expect("a file");
    }
    for (line, code, message) in [
        ("create dr --from empty", 2, "--logs"),
        ("create dr --from empty --logs a --max-loss soon", 2, "is not a duration"),
        ("run dr", 2, "--from"),
        ("run dr --from empty --runner-name=", 2, "1 to 255 bytes"),
        ("delete dr --keep-copies --delete-copies", 2, "cannot be used with"),
        ("delete dr --discard-lost", 2, "--delete-copies"),
        ("set dr", 2, "--max-loss"),
        ("rejoin dr --from empty --save-lost d --discard-lost", 2, "cannot be used with"),
        ("switch dr --from missing", 1, "--from: can't read the profile missing"),
        ("switch dr --from empty", 1, "--from: empty has no endpoints"),
        ("delete dr --from typo", 1, "line 1: unknown field `endpoint`"),
        ("run dr --from keyless", 2, "the key of the certificate c.pem is missing"),
        ("run dr --from ./no-ca", 1, "./gone.pem"),
    ] {
        let args: Vec<_> = ["mirror"].into_iter().chain(line.split(' ')).collect();
        let output = program(&here, &args).current_dir(&dir).output().expect("quorate runs");
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        has(&text(&output.stderr), message);
    }
}
