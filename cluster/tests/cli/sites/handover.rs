//! What a link carries in addition to records.

use std::time::Duration;

use quorate_client::{
    Acknowledgement, AppendOptions, ClaimOptions, Consistency, CursorHold, CursorMode, CursorPlace,
    ProducerId,
};

use super::{
    Site, block_on,
    commands::{has, line},
    contact::{alarms, put},
};

fn read(site: &Site, log: &str) -> String {
    site.ok(&["read", log, "--timeout", "60s"])
}

#[test]
fn claims_trimmed_producers_and_archive_reads_survive_a_switch_and_back() {
    let (eu, us) = Site::pair();
    put(&eu, "jobs", "1\n2\n");
    eu.ok(&["log", "create", "brief"]);
    us.ok(&line("create", &eu, &["--logs", "*"]));
    let worker = || ClaimOptions {
        lease: Duration::from_secs(3600),
        create: Some((CursorMode::Ordered, CursorPlace::Offset(0))),
        ..ClaimOptions::default()
    };
    let producer = ProducerId::random();
    let numbered =
        |sequence| AppendOptions { producer: Some((producer, sequence)), ..Default::default() };
    block_on(async {
        let claim = eu.client().claim("jobs", "c", &worker()).await.unwrap().claim.unwrap();
        eu.client().set_archive_reads("jobs", true, None).await.unwrap();
        for (round, from, to) in [(0, &eu, &us), (1, &us, &eu)] {
            let old = from.client();
            old.append_with("brief", ["x"], &numbered(round)).await.unwrap();
            old.trim_log("brief", round + 1, None).await.unwrap();
            to.ok(&line("switch", from, &[]));

            let new = to.client();
            new.append_with("brief", ["x"], &numbered(round)).await.unwrap();
            assert_eq!(to.next_offset("brief"), round + 1, "the retry is recognised");
            assert_eq!(new.claim("jobs", "c", &worker()).await.unwrap().claim, None);
            let mut ack = Acknowledgement {
                log: "jobs".into(),
                cursor: "c".into(),
                claim,
                ..Default::default()
            };
            ack.done.push(round..round + 1);
            assert_eq!(new.acknowledge(&ack).await.unwrap(), round + 1);
            let (jobs, _) = new.describe_log("jobs", &Consistency::linearizable()).await.unwrap();
            assert!(jobs.archive_reads);
        }
    });
}

#[test]
fn a_hold_keeps_records_at_the_mirror_and_skipped_ones_raise_an_alarm() {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "a", "--max-records", "1"]);
    put(&eu, "a", "1\n");
    let mut runner = us.mirror("dr", &eu, "a");
    assert_eq!(read(&us, "a"), "1\n");
    let hold = Some(CursorHold { max_bytes: Some(1 << 20), max_age: None });
    block_on(async {
        us.client().set_cursor("a", "c", CursorMode::Ordered, None, hold).await.unwrap()
    });
    let replace = |record: &str| {
        put(&eu, "a", record);
        eu.wait("the trim", |eu| eu.quorate(&["read", "a"]).stdout == record.as_bytes());
    };
    replace("2\n");
    assert_eq!(read(&us, "a"), "1\n2\n");

    runner.stop();
    replace("3\n");
    replace("4\n");
    assert!(!alarms(&us).contains("link_skipped"));
    let _runner = us.run("dr", &eu, &[]);
    us.wait("the alarm", |us| alarms(us).contains("link_skipped"));
}

#[test]
fn a_running_link_gets_more_patterns_and_overwrites_nothing() {
    let (eu, us) = Site::pair();
    for log in ["a", "b/1", "own"] {
        put(&eu, log, "eu\n");
    }
    put(&us, "own", "us\n");
    let _runner = us.mirror("dr", &eu, "a");
    has(&us.fails(&line("extend", &eu, &["--logs", "*"]), 1), "overwrites nothing");
    has(&us.fails(&line("extend", &eu, &["--logs", "a*b"]), 1), "names no logs");
    has(&eu.ok(&line("extend", &us, &["--logs", "b/*"])), "covers a, b/*");
    assert_eq!(["a", "b/1", "own"].map(|log| read(&us, log)), ["eu\n", "eu\n", "us\n"]);
}
