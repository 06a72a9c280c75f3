//! Links, switches, promotions and rejoins.

use quorate_client::copy::{Change, ExtendLink, LinkKey};
use serde_json::json;

use super::{add_partitions, fill, has, has_alarm, is_filled, is_whole, words};
use crate::{
    advice::listed_commands,
    sites::{Site, block_on},
};

/// `quorate mirror COMMAND OPTIONS dr --from PROFILE`.
pub(super) fn line<'a>(command: &'a str, other: &'a Site) -> Vec<&'a str> {
    [vec!["mirror"], words(command), vec!["dr", "--from", &other.profile]].concat()
}

#[test]
fn a_link_takes_present_and_later_partitions_and_leaves_other_logs_alone() {
    let (eu, us) = Site::pair();
    add_partitions(&eu, "t", 0..2);
    fill(&eu, "t/7");
    fill(&us, "t/8");
    let _runner = us.mirror("dr", &eu, "t,later");
    assert!(is_whole(&us, "t", 2));
    add_partitions(&eu, "t", 2..3);
    add_partitions(&eu, "later", 0..3);
    us.wait("all partitions", |us| is_whole(us, "t", 3) && is_whole(us, "later", 3));
    has(&us.ok(&line("create --logs t,later", &eu)), "already exists");

    has(&us.ok(&line("switch", &eu)), "Nothing was lost");
    assert!(!eu.quorate_with(&["append", "later/2"], b"x").status.success());
    fill(&us, "later/2");
    assert!(!is_filled(&us, "t/7") && is_filled(&us, "t/8"));
    fill(&eu, "t/7");
    assert_eq!(eu.next_offset("t/7"), 2);
}

#[test]
fn a_partial_link_raises_an_alarm_is_not_switched_unnoticed_and_can_be_extended() {
    let (eu, us) = Site::pair();
    fill(&us, "t/1");
    let mut runner = us.mirror("dr", &eu, "t");
    runner.stop();
    add_partitions(&eu, "t", 0..3);
    let runner = us.run("dr", &eu, &[]);
    us.wait("the alarm", |us| has_alarm(us, "link_partial") && has_alarm(&eu, "link_partial"));
    has(&runner.0.output().unwrap(), "only a part of topic t");
    assert_eq!(us.json(&words("mirror status"))["links"][0]["partial_topics"], json!(["t"]));
    let expected = json!([{ "topic": "t", "missing_partitions": [1, 2] }]);
    assert_eq!(us.json(&words("mirror promote dr"))["incomplete_topics"], expected);
    has(&us.fails(&line("extend", &eu), 1), "has a log \"t/1\" of its own");
    has(&us.fails(&line("switch", &eu), 1), "--allow-partial-topics");
    assert!(is_filled(&us, "t/1"));

    us.ok(&words("log delete t/1 --yes"));
    eu.ok(&line("extend", &us));
    us.wait("all partitions", |us| is_whole(us, "t", 3));
    us.wait("no alarm", |us| !has_alarm(us, "link_partial") && !has_alarm(&eu, "link_partial"));
}

#[test]
fn a_switch_extends_its_link_or_names_what_stays_behind() {
    let (eu, us) = Site::pair();
    us.ok(&line("create --logs t", &eu));
    add_partitions(&eu, "t", 0..3);
    let partial = us.ok(&line("switch --allow-partial-topics", &eu));
    has(&partial, "topic t lacks partitions 1, 2");
    assert!(!partial.contains("Nothing was lost"), "{partial}");
    eu.fails(&line("extend", &us), 1);
    eu.ok(&line("switch --allow-partial-topics", &us));
    has(&us.ok(&line("switch", &eu)), "Nothing was lost");
    assert!(is_whole(&us, "t", 3));
}

#[test]
fn a_runner_finishes_an_interrupted_extension() {
    let (us, eu) = Site::pair();
    us.ok(&line("create --logs t", &eu));
    add_partitions(&eu, "t", 0..3);
    block_on(async {
        let client = us.client();
        let row = client.list_links(true).await.unwrap().links.remove(0);
        let key = LinkKey { name: row.name, id: row.id, patterns: vec!["t/#".into()], splits: 0 };
        client.change_link(1, &key, Change::Extend(ExtendLink {})).await.unwrap();
    });
    has(&us.fails(&line("switch", &eu), 1), "extension of the link is unfinished");
    let _runner = us.run("dr", &eu, &[]);
    us.wait("all partitions", |us| is_whole(us, "t", 3));
}

#[test]
fn the_commands_of_a_rejoin_bring_back_new_topics_and_new_partitions() {
    let (eu, us) = Site::pair();
    add_partitions(&eu, "shop.old", 0..2);
    let mut runner = us.mirror("dr", &eu, "shop.*");
    assert!(is_whole(&us, "shop.old", 2));
    runner.stop();
    add_partitions(&eu, "shop.old", 2..3);
    add_partitions(&eu, "shop.new", 0..3);
    us.ok(&words("mirror promote dr --force"));
    let rejoin = format!("rejoin --save-lost {}", us.path("lost").display());
    us.paste_ok(&listed_commands(&us.ok(&line(&rejoin, &eu))));
    for name in ["shop.old", "shop.new"] {
        assert!(is_whole(&us, name, 3), "{name}");
        block_on(async {
            let topics = us.client().topics();
            let topic = topics.find(name).await.unwrap();
            topics.partition(&topic, 2).await.unwrap();
        });
    }
}

#[test]
fn the_commands_of_a_rejoin_keep_newer_changes_in_any_partition() {
    let (eu, us) = Site::pair();
    let put = |site: &Site, row: &str, partition: u32| {
        site.ok(&words(&format!("put t {row} --partition {partition}")));
    };
    eu.ok(&words("topic create t --partitions 2 --table"));
    put(&eu, "moved early", 0);
    put(&eu, "twice early", 0);
    put(&eu, "twice early", 1);
    let mut runner = us.mirror("dr", &eu, "t");
    runner.stop();
    eu.ok(&words("delete-key t twice"));
    put(&eu, "regrown early", 0);
    eu.ok(&words("topic grow t --partitions 3"));
    for row in ["moved lost", "set lost", "deleted lost", "beyond lost"] {
        put(&eu, row, 1);
    }
    put(&eu, "grown lost", 2);
    put(&eu, "regrown lost", 2);
    put(&eu, "returned early", 2);
    put(&eu, "returned lost", 0);
    us.ok(&words("mirror promote dr --force"));
    for row in ["set new", "deleted new", "grown new"] {
        put(&us, row, 0);
    }
    us.ok(&words("delete-key t deleted"));
    us.ok(&words("topic grow t --partitions 4"));
    put(&us, "beyond new", 3);

    let rejoin = format!("rejoin --save-lost {}", us.path("lost").display());
    let commands = listed_commands(&us.ok(&line(&rejoin, &eu)));
    for _ in 0..2 {
        let printed = us.paste_ok(&commands);
        for key in ["set", "grown", "beyond"] {
            assert_eq!(us.ok(&["get", "t", key]).trim(), "new", "{key}");
            has(&printed, &format!("{key:?}"));
        }
        for key in ["moved", "regrown", "returned"] {
            assert_eq!(us.ok(&["get", "t", key]).trim(), "lost", "{key}");
        }
        for key in ["deleted", "twice"] {
            let found = us.quorate(&["get", "t", key]);
            has(&String::from_utf8_lossy(&found.stderr), "no row");
        }
    }
}
