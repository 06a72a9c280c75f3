//! The outbox, and files whose producer has expired: every record is appended exactly once.

use std::{fs, io::Write as _, path::Path, process::Stdio, time::Duration};

use quorate_client::{Acknowledgement, ClaimOptions, Client, OutboxError, Record};
use quorate_proto::reserved::LAGGING_STATE;

use crate::{
    cluster::{Cluster, Guard, TIMEOUT, text},
    sites::{Site, block_on},
};

const ID: &str = "0123456789abcdef0123456789abcdef";

fn lines(numbers: std::ops::Range<u64>) -> String {
    numbers.map(|number| format!("line {number}\n")).collect()
}

/// Waits until the cluster has reached the format level that progress cursors need, and creates the log `l`.
fn prepare(cluster: &Cluster) {
    cluster.wait("the format level", |c| {
        let node = &c.json(&["status"])["nodes"][0];
        node["groups"][0]["level"] == node["supported_level"]
    });
    cluster.ok(&["log", "create", "l"]);
}

fn client_of(cluster: &Cluster) -> Client {
    Client::builder().endpoints([cluster.address(1)]).build().unwrap()
}

/// Makes the log forget the producer of its last batch, as it does after a day.
fn expire(cluster: &Cluster) {
    block_on(async {
        let client = client_of(cluster);
        let mut reader = client.read("l").last(1).open().await.unwrap();
        let (id, _) = reader.next_batch().await.unwrap().unwrap().producer().unwrap();
        client.end_producer("l", id, None).await.unwrap();
    });
}

/// Returns the exit code, and stdout with stderr.
fn stage(cluster: &Cluster, dir: &Path, options: &[&str], input: &str) -> (i32, String) {
    let args = [&["append", "l", "--outbox", dir.to_str().unwrap()], options].concat();
    let output = cluster.quorate_with(&args, input.as_bytes());
    (output.status.code().unwrap(), text(&output.stdout) + &text(&output.stderr))
}

#[track_caller]
fn assert_ends((code, said): (i32, String), wanted: i32, part: &str) {
    assert!(code == wanted && said.contains(part), "exit code {code}: {said}");
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// Marks the cursor of the only outbox, as the promotion of a partial copy does.
fn mark_as_lagging(cluster: &Cluster) {
    let listing = cluster.ok(&["cursor", "list", "l"]);
    let cursor = listing.split_whitespace().find(|word| word.starts_with("_progress.")).unwrap();
    let client = client_of(cluster);
    cluster.wait("a claim on the outbox's cursor", |_| {
        block_on(async {
            let claimed = client.claim("l", cursor, &ClaimOptions::default()).await.unwrap();
            let Some(claim) = claimed.claim else { return false };
            let acknowledgement = Acknowledgement {
                log: "l".to_owned(),
                cursor: cursor.to_owned(),
                claim,
                state: Some([&[LAGGING_STATE], &claimed.state[..]].concat().into()),
                release: true,
                ..Acknowledgement::default()
            };
            client.acknowledge(&acknowledgement).await.unwrap();
            true
        })
    });
}

#[test]
fn an_outbox_whose_cursor_may_lag_stops_unless_it_has_no_later_records() {
    let mut cluster = Cluster::of(1);
    prepare(&cluster);
    let dir = cluster.path("outbox");
    assert_ends(stage(&cluster, &dir, &[], &lines(0..2)), 0, "delivered 2 records");
    mark_as_lagging(&cluster);
    assert_eq!(stage(&cluster, &dir, &[], "").0, 0);
    assert_ends(stage(&cluster, &dir, &[], &lines(2..4)), 0, "delivered 2 records");

    mark_as_lagging(&cluster);
    cluster.kill_node(1);
    assert_ends(stage(&cluster, &dir, &["--timeout", "200ms"], &lines(4..6)), 5, "only staged");
    cluster.start_node(1);
    let (code, said) = stage(&cluster, &dir, &["--timeout", "60s"], "");
    assert!(code != 0 && said.contains("--outbox-recover"), "exit code {code}: {said}");
    assert_eq!(cluster.ok(&["read", "l"]), lines(0..4));
    assert_ends(stage(&cluster, &dir, &["--outbox-recover"], ""), 0, "delivered 2 records");
    assert_eq!(cluster.ok(&["read", "l"]), lines(0..6));
}

#[test]
fn records_staged_offline_arrive_once_and_in_order() {
    let mut cluster = Cluster::of(1);
    prepare(&cluster);
    let (dir, old) = (cluster.path("outbox"), cluster.path("old"));
    assert_ends(stage(&cluster, &dir, &[], &lines(0..2)), 0, "delivered 2 records");
    assert!(cluster.ok(&["cursor", "list", "l"]).contains(" writer "), "it shows no lag");
    cluster.kill_node(1);
    let offline = ["--timeout", "200ms", "--outbox-max-bytes", "1KiB"];
    assert_ends(stage(&cluster, &dir, &offline, &lines(2..5)), 5, "3 records only staged");
    assert_ends(stage(&cluster, &dir, &offline, &"x".repeat(1000)), 1, "is full");
    cluster.start_node(1);
    copy(&dir, &old);
    assert_ends(stage(&cluster, &dir, &["--timeout", "60s"], ""), 0, "delivered 3 records");
    // The folder as it is after a crash that lost the answer, opened when the producer has expired.
    expire(&cluster);
    assert_ends(stage(&cluster, &old, &[], &lines(5..6)), 0, "staged 1 record");
    assert_eq!(cluster.ok(&["read", "l"]), lines(0..6));

    assert_ends(stage(&cluster, &dir, &[], &lines(6..7)), 3, "the folder was copied");
    assert_ends(stage(&cluster, &dir, &["--outbox-recover"], ""), 0, "delivered 1 record");
    // Many times the limit passes through while the cluster is up.
    let small = ["--outbox-max-bytes", "2KiB", "--batch-records", "20"];
    assert_ends(stage(&cluster, &dir, &small, &lines(7..600)), 0, "delivered 593 records");
    assert_eq!(cluster.ok(&["read", "l"]), lines(0..600));

    cluster.ok(&["log", "delete", "l", "--yes"]);
    assert_ends(stage(&cluster, &dir, &[], "new\n"), 3, "1 record undelivered");
    assert_ends(stage(&cluster, &dir, &["--create"], ""), 1, "does not know what this outbox");
    assert_ends(stage(&cluster, &dir, &["--outbox-recover"], ""), 0, "delivered 1 record");
    assert_eq!(cluster.ok(&["read", "l"]), "new\n");
}

#[test]
fn an_outbox_that_is_closed_in_flight_repeats_nothing() {
    let cluster = Cluster::of(1);
    prepare(&cluster);
    let dir = cluster.path("outbox");
    let test = async {
        let client = client_of(&cluster);
        for number in 0..60u64 {
            let outbox = client.outbox(&dir, "l").keep_delivered(0).open().await.unwrap();
            let staged = outbox.stage([format!("line {number}")]).await.unwrap();
            // The time limit chooses the point of the crash.
            let delivered =
                tokio::time::timeout(Duration::from_millis(number % 20), staged.delivered()).await;
            if let Ok(delivered) = delivered {
                assert_eq!(delivered.unwrap().unwrap().first_offset, number);
            }
            outbox.close().await;
        }
        let outbox = client.outbox(&dir, "l").keep_delivered(0).open().await.unwrap();
        outbox.flush().await.unwrap();
        assert_eq!(outbox.status().bytes, 0);
        let cursor = client.cursors("l").await.unwrap().remove(0);
        client.delete_cursor("l", &cursor.name).await.unwrap();
        let stopped = outbox.stage(["more"]).await.unwrap().delivered().await;
        assert!(matches!(stopped, Err(OutboxError::ProgressLost)), "{stopped:?}");
    };
    block_on(async { tokio::time::timeout(TIMEOUT, test).await.unwrap() });
    assert_eq!(cluster.ok(&["read", "l"]), lines(0..60));
}

#[test]
fn an_outbox_follows_a_switch_and_makes_up_for_a_promotion() {
    let (eu, us) = Site::pair();
    prepare(&eu);
    let (dir, link) = (eu.path("outbox"), us.mirror("dr", &eu, "l"));
    assert_ends(stage(&eu, &dir, &[], &lines(0..2)), 0, "delivered 2 records");
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    assert_ends(stage(&eu, &dir, &["--timeout", "300ms"], &lines(2..3)), 5, "1 record only staged");
    assert_ends(stage(&us, &dir, &[], ""), 0, "delivered 1 record");
    link.cut();
    assert_ends(stage(&us, &dir, &[], &lines(3..5)), 0, "delivered 2 records");
    eu.ok(&["mirror", "promote", "dr", "--force"]);
    assert_ends(stage(&eu, &dir, &[], &lines(5..6)), 0, "staged 1 record");
    assert_eq!(eu.ok(&["read", "l"]), lines(0..6));
}

#[test]
fn an_outbox_makes_up_for_a_promotion_that_has_lost_its_cursor() {
    let (eu, us) = Site::pair();
    prepare(&eu);
    assert!(eu.quorate_with(&["append", "l"], lines(0..1).as_bytes()).status.success());
    let link = us.mirror("dr", &eu, "l");
    us.wait("the copy", |c| text(&c.quorate_with(&["read", "l"], b"").stdout) == lines(0..1));
    link.cut();
    let dir = eu.path("outbox");
    assert_ends(stage(&eu, &dir, &[], &lines(1..3)), 0, "delivered 2 records");
    us.ok(&["mirror", "promote", "dr", "--force"]);
    assert_ends(stage(&us, &dir, &[], &lines(3..4)), 0, "staged 1 record");
    assert_eq!(us.ok(&["read", "l"]), lines(0..4));
}

#[test]
fn refused_records_are_set_aside_and_the_others_arrive_once() {
    let cluster = Cluster::of(1);
    prepare(&cluster);
    cluster.ok(&["log", "delete", "l", "--yes"]);
    cluster.ok(&["log", "create", "l", "--table"]);
    let dir = cluster.path("outbox");
    let folder = dir.to_str().unwrap();
    let keyed = ["--key-separator", "="];
    let records = r#"{"key": "a", "value": "1"} "no key" {"key": "b", "value": "2"}"#;
    assert_ends(stage(&cluster, &dir, &["--format", "json"], records), 3, "set aside 1 record");
    assert_ends(stage(&cluster, &dir, &keyed, "c=3\n"), 0, "has 1 record set aside");
    block_on(async {
        let outbox = client_of(&cluster).outbox(&dir, "l").open().await.unwrap();
        let together = [Record::new("good").with_key("d"), Record::new("bad")];
        let refused = outbox.stage(together).await.unwrap();
        let later = outbox.stage([Record::new("4").with_key("e")]).await.unwrap();
        assert!(matches!(refused.delivered().await, Err(OutboxError::SetAside { records: 2, .. })));
        assert_eq!(later.delivered().await.unwrap().unwrap().first_offset, 3);
        assert!(matches!(outbox.flush().await, Err(OutboxError::SetAside { records: 2, .. })));
        outbox.flush().await.unwrap();
        let status = cluster.quorate_with(&["outbox", "status", folder], b"");
        assert_ends(
            (status.status.code().unwrap(), text(&status.stdout)),
            1,
            "3 records set aside",
        );
        outbox.close().await;
    });
    let exported = cluster.ok(&["outbox", "export", folder]);
    cluster.quorate_with(&["append", "rest", "--create", "--format", "json"], exported.as_bytes());
    assert_eq!(cluster.ok(&["read", "rest"]), "no key\ngood\nbad\n");
    assert_eq!(cluster.json(&["outbox", "discard", folder, "--through", "4"])["discarded"], 2);
    assert_eq!(cluster.ok(&["outbox", "export", folder]).lines().count(), 1);
    assert_ends(stage(&cluster, &dir, &[], ""), 0, "delivered 0 records");
    assert_eq!(cluster.ok(&["read", "l"]), "1\n2\n3\n4\n");
}

#[test]
fn a_record_that_exceeds_a_whole_limit_is_set_aside_alone() {
    let cluster = Cluster::of(1);
    prepare(&cluster);
    let input = format!("a=1\nlarge={}\nb=2\n", "x".repeat(2000));
    let log = ["--max-bytes", "1000B", "--refuse-when-full"];
    let table = ["--table", "--max-table-bytes", "1000B"];
    for (folder, limit) in [("log", log), ("table", table)] {
        cluster.ok(&["log", "delete", "l", "--yes"]);
        cluster.ok(&[&["log", "create", "l"][..], &limit].concat());
        let staged = stage(&cluster, &cluster.path(folder), &["--key-separator", "="], &input);
        assert_ends(staged, 3, "set aside 1 record");
        assert_eq!(cluster.ok(&["read", "l"]), "1\n2\n");
    }
}

#[test]
fn a_mistyped_log_is_corrected_offline() {
    let mut cluster = Cluster::of(1);
    prepare(&cluster);
    cluster.kill_node(1);
    let dir = cluster.path("outbox");
    let folder = dir.to_str().unwrap();
    let typo = cluster.quorate_with(&["append", "typo", "--outbox", folder], b"line 0\n");
    assert_eq!(typo.status.code(), Some(5));
    assert_ends(stage(&cluster, &dir, &[], &lines(1..2)), 1, "quorate outbox redirect");
    assert!(cluster.ok(&["outbox", "export", folder, "--waiting"]).contains("line 0"));
    cluster.ok(&["outbox", "redirect", folder, "l"]);
    cluster.start_node(1);
    assert_ends(stage(&cluster, &dir, &["--timeout", "60s"], &lines(1..2)), 0, "staged 1");
    assert_eq!(cluster.ok(&["read", "l"]), lines(0..2));
}

#[test]
fn the_batches_after_a_damaged_one_arrive_after_the_advised_repair() {
    let mut cluster = Cluster::of(1);
    prepare(&cluster);
    let dir = cluster.path("outbox");
    assert_ends(stage(&cluster, &dir, &["--timeout", "60s"], &lines(0..1)), 0, "staged 1");
    cluster.kill_node(1);
    for number in 1..4 {
        assert_ends(
            stage(&cluster, &dir, &["--timeout", "100ms"], &lines(number..number + 1)),
            5,
            "staged 1",
        );
    }
    for path in fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path()) {
        let mut bytes = fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(6).position(|part| part == b"line 2") {
            bytes[at] ^= 1;
            fs::write(&path, bytes).unwrap();
        }
    }
    let (code, said) = stage(&cluster, &dir, &[], "");
    assert_eq!(code, 1, "{said}");
    let repaired = cluster.paste_ok(said.split('`').nth(1).expect("a command"));
    assert!(repaired.contains("gave up 1 record from number 2 on\n"), "{repaired}");
    cluster.start_node(1);
    assert_ends(stage(&cluster, &dir, &["--timeout", "60s"], &lines(4..5)), 0, "staged 1");
    assert_eq!(cluster.ok(&["read", "l"]), lines(0..2) + &lines(3..5));
}

#[test]
fn commands_share_a_folder_with_one_that_keeps_running() {
    let cluster = Cluster::of(1);
    prepare(&cluster);
    let dir = cluster.path("outbox");
    let mut command = cluster.command(&["append", "l", "--outbox", dir.to_str().unwrap()]);
    let mut run = Guard(command.stdin(Stdio::piped()).spawn().unwrap());
    let mut input = run.0.stdin.take().unwrap();
    for number in [0, 2] {
        input.write_all(lines(number..number + 1).as_bytes()).unwrap();
        cluster.wait("the pipe's line", |c| c.next_offset("l") == number + 1);
        assert_ends(stage(&cluster, &dir, &[], &lines(number + 1..number + 2)), 0, "staged 1");
    }
    drop(input);
    assert!(run.0.wait().unwrap().success());
    assert_eq!(cluster.ok(&["read", "l"]), lines(0..4));
}

#[test]
fn a_file_resumes_after_its_producer_has_expired() {
    let cluster = Cluster::of(1);
    prepare(&cluster);
    let file = cluster.path("input");
    let append =
        ["append", "l", file.to_str().unwrap(), "--producer-id", ID, "--batch-records", "7"];
    // A run that is killed while it waits for more input.
    let mut command =
        cluster.command(&["append", "l", "--producer-id", ID, "--batch-records", "7"]);
    let mut run = Guard(command.stdin(Stdio::piped()).spawn().unwrap());
    run.0.stdin.as_mut().unwrap().write_all(lines(0..24).as_bytes()).unwrap();
    cluster.wait("three batches", |c| c.next_offset("l") == 21);
    drop(run);
    let mut before = 21;
    for (end, expired) in
        [(50, true), (50, true), (53, false), (80, false), (90, true), (90, false)]
    {
        if expired {
            expire(&cluster);
        }
        fs::write(&file, lines(0..end).replacen("line 1", "line I", 1)).unwrap();
        assert!(
            cluster.fails(&append, 1).contains("are not those that this producer has appended")
        );
        fs::write(&file, lines(0..end)).unwrap();
        assert_eq!(cluster.json(&append)["already_there"], before, "up to {end}");
        assert_eq!(cluster.ok(&["read", "l"]), lines(0..end));
        before = end;
    }
    // The checkpoint of a finished run needs none of its records.
    expire(&cluster);
    block_on(async { client_of(&cluster).trim_log("l", 90, None).await.unwrap() });
    assert_eq!(cluster.json(&append)["already_there"], 90);
}

/// Earlier releases, and runs with a generated id, store no checkpoint.
#[test]
fn a_run_without_a_checkpoint_is_found_in_the_log() {
    let cluster = Cluster::of(1);
    prepare(&cluster);
    let file = cluster.path("input");
    fs::write(&file, lines(0..5)).unwrap();
    let append = ["append", "l", file.to_str().unwrap()];
    let summary = cluster.json(&append);
    expire(&cluster);
    fs::write(&file, lines(0..9)).unwrap();
    cluster.ok(&[
        &append[..],
        &["--resume", "--producer-id", summary["producer_id"].as_str().unwrap()],
    ]
    .concat());
    assert_eq!(cluster.ok(&["read", "l"]), lines(0..9));
}

#[test]
fn permission_to_append_is_enough() {
    let cluster = Cluster::secured();
    prepare(&cluster);
    cluster.ok(&["access", "add", "till", "--allow", "append:l"]);
    let (token, file, dir) = (cluster.path("token"), cluster.path("input"), cluster.path("outbox"));
    fs::write(&token, cluster.json(&["access", "token", "till"])["token"].as_str().unwrap())
        .unwrap();
    fs::write(&file, "one\n").unwrap();
    let append = ["append", "l", file.to_str().unwrap(), "--token-file", token.to_str().unwrap()];
    for options in
        [["--producer-id", ID], ["--outbox", dir.to_str().unwrap()], ["--producer-id", ID]]
    {
        cluster.ok(&[&append[..], &options].concat());
    }
    assert_eq!(cluster.ok(&["read", "l"]), "one\none\n");
}
