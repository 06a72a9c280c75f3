//! What clients and operators see of a mirror: bookmarks, sessions, refusals, and the link's age.

use quorate_client::{Consistency, ErrorKind, TailEvent};
use serde_json::Value;

use super::{Site, block_on};
use crate::cluster::text;

#[test]
fn bookmarks_sessions_and_tails_work_on_copies_that_show_one_incarnation() {
    let (eu, us) = Site::pair();
    let _link = us.mirror("dr", &eu, "m/*");
    block_on(async {
        let (source, mirror) = (eu.client(), us.client());
        let session = mirror.session();
        // The source has two groups, whose logs may have equal incarnations. The mirror has one.
        for log in ["m/a", "m/b", "m/c", "m/d"] {
            source.create_log(log, false).await.unwrap();
            let first = source.append(log, [log.to_owned()]).await.unwrap();
            let required = Consistency::eventual().bookmark(first.bookmark());
            let reader = session.read(log).consistency(required).open().await.unwrap();
            assert_eq!(reader.bookmark(), first.bookmark());
            assert_eq!(reader.collect().await.unwrap()[0].record.value, log);

            let mut tailer = session.tail(log).open().await.unwrap();
            let second = source.append(log, ["second"]).await.unwrap();
            while !matches!(tailer.next().await.unwrap(), TailEvent::Batch(_)) {}
            assert_eq!(tailer.bookmark(), second.bookmark());
        }
        // The session's newest point is in m/d. Its deletion must not keep the session from other logs.
        source.delete_log("m/d", None).await.unwrap();
        let gone = mirror.describe_log("m/d", &Consistency::linearizable()).await.unwrap_err();
        assert_eq!(gone.kind(), ErrorKind::LogNotFound, "{gone}");
        assert_eq!(session.read("m/a").open().await.unwrap().collect().await.unwrap().len(), 2);
    });
    us.ok(&["verify", "--deep"]);
}

#[test]
fn commands_await_a_bookmark_and_show_the_age_of_a_link() {
    let (eu, us) = Site::pair();
    let link = us.mirror("dr", &eu, "l");
    eu.ok(&["log", "create", "l"]);
    link.cut();
    assert!(eu.quorate_with(&["append", "l"], b"paid\n").status.success());
    let read = eu.quorate(&["read", "l", "--header", "--output", "json"]);
    let header: Value = serde_json::from_slice(&read.stderr).expect("JSON");
    let awaited = ["--consistency", "eventual", "--bookmark", header["bookmark"].as_str().unwrap()];
    let early = us.quorate(&[&["read", "l", "--timeout", "300ms"][..], &awaited[..]].concat());
    assert_eq!((early.status.code(), text(&early.stdout)), (Some(1), String::new()), "{early:?}");

    link.heal();
    assert_eq!(us.json(&[&["log", "describe", "l"][..], &awaited[..]].concat())["mirror"], "dr");
    assert_eq!(us.ok(&[&["read", "l"][..], &awaited[..]].concat()), "paid\n");
    let shown = |site: &Site| site.json(&["status"])["nodes"][0]["links"][0].clone();
    let (copy, source) = (shown(&us), shown(&eu));
    assert!(copy["role"] == "copy" && copy["age_ms"].is_u64(), "{copy}");
    assert!(source["role"] == "source" && source["age_ms"].is_null(), "{source}");

    drop(link);
    us.ok(&["mirror", "promote", "dr", "--force"]);
    us.wait("the alarm", |site| site.ok(&["status"]).contains("Link dr was promoted by force"));
}

#[test]
fn a_producer_keeps_its_order_while_the_mirror_is_behind() {
    let (eu, us) = Site::pair();
    us.ok(&["mirror", "create", "dr", "--from", &eu.profile, "--logs", "l", "--max-loss", "1s"]);
    eu.ok(&["log", "create", "l"]);
    // There is no runner yet, so nothing is confirmed.
    eu.wait("a refusal", |site| {
        let appended = site.quorate_with(&["append", "l", "--timeout", "300ms"], b"early\n");
        text(&appended.stderr).contains("quorate mirror status")
    });
    eu.wait("the alarm", |site| site.ok(&["status"]).contains("Link dr refuses appends"));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (producer, tickets) = runtime.block_on(async {
        let producer = eu.client().producer("l").open().await.unwrap();
        let mut tickets = Vec::new();
        for number in 0..20 {
            let batch = quorate_client::Batch::of([number.to_string()]).unwrap();
            tickets.push(producer.append_batch(batch).await.unwrap());
        }
        (producer, tickets)
    });
    let start = eu.next_offset("l");
    let _link = us.run("dr", &eu, &[]);
    runtime.block_on(async {
        for (offset, ticket) in (start..).zip(tickets) {
            assert_eq!(ticket.await.unwrap().first_offset, offset);
        }
        drop(producer);
    });
    assert_eq!(eu.next_offset("l"), start + 20);
}
