//! Links of sites that scale out.

use quorate_client::{
    ErrorKind,
    copy::{Change, Cut, LinkKey, Open},
};

use super::{Site, block_on};
use crate::{
    cluster::Cluster,
    placement_services::{append_to_all, logs, move_leader, scale_out, under_load},
};

/// Reads are linearizable, so each one at the copy needs a new proof.
#[track_caller]
fn assert_copied(source: &Site, copy: &Site) {
    for log in logs() {
        let records = source.ok(&["read", &log]);
        for node in copy.endpoints().split(',') {
            assert_eq!(copy.ok(&["read", &log, "--node", node, "--timeout", "60s"]), records);
        }
    }
    let link = &copy.json(&["mirror", "status", "dr"])["links"][0];
    assert!(link["role"] == "copy" && link["age_ms"].is_u64(), "{link}");
}

#[test]
fn both_sites_scale_out_while_the_mirror_runs_and_then_change_roles() {
    let eu = Site::of(Cluster::of(4), "");
    let us = Site::of(Cluster::secured_as("00000000-6f3a-4e0e-9a51-1d2f0b3c7a10", 4), "");
    let log = &logs()[3];
    append_to_all(&eu, "first");
    let mut runner = us.mirror("dr", &eu, "*");
    us.ok(&["mirror", "set", "dr", "--from", &eu.profile, "--max-loss", "30s"]);
    for site in [&eu, &us] {
        under_load(&eu, || {
            scale_out(site, 2);
            move_leader(site, log);
        });
        assert_copied(&eu, &us);
    }
    eu.wait("confirmations", |eu| {
        eu.json(&["mirror", "status", "dr"])["links"][0]["unconfirmed_ms"].is_null()
    });

    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    append_to_all(&us, "switched");
    assert_copied(&us, &eu);

    runner.stop();
    append_to_all(&us, "lost");
    eu.ok(&["mirror", "promote", "dr", "--force"]);
    eu.ok(&["group", "split", "--until", "4"]);
    append_to_all(&eu, "promoted");
    let lost = us.path("lost").display().to_string();
    let loss = us.json(&["mirror", "rejoin", "dr", "--from", &eu.profile, "--save-lost", &lost]);
    assert_eq!(loss["lost_records"], 4, "{loss}");
    let _runner = us.run("dr", &eu, &[]);
    assert_copied(&eu, &us);
}

#[test]
fn a_caller_that_has_missed_a_split_is_refused_and_an_interrupted_switch_includes_the_new_groups() {
    let (eu, us) = Site::pair();
    append_to_all(&eu, "first");
    us.mirror("dr", &eu, "*").stop();
    block_on(async {
        let client = eu.client();
        let link = client.list_links(true).await.unwrap().links.remove(0);
        let key = LinkKey { name: link.name, id: link.id, patterns: link.patterns, splits: 0 };
        client.change_link(0, &key, Change::Seal(2)).await.unwrap();
        eu.ok(&["group", "split", "--until", "4"]);

        let sealed = client.change_link(1, &key, Change::Seal(2)).await;
        assert_eq!(sealed.unwrap_err().kind(), ErrorKind::Conflict);
        let patterns = key.patterns.clone();
        let open = Open { group: 1, patterns, link: Some(key), link_term: 1, ..Open::default() };
        let mut export = client.export(open, Vec::new()).await.unwrap();
        export.request(Cut::default());
        let refusal = export.next().await.unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::Conflict);
        assert!(refusal.message().contains("a group of the source"), "{refusal}");

        assert_eq!(
            client.append(&logs()[2], ["no"]).await.unwrap_err().kind(),
            ErrorKind::ReadOnly
        );
        client.append(&logs()[3], ["second"]).await.unwrap();
    });
    us.ok(&["group", "split", "--until", "3"]);
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    append_to_all(&us, "third");
    assert_eq!(us.ok(&["read", &logs()[3]]), "first\nsecond\nthird\n");
    let _runner = us.run("dr", &eu, &[]);
    assert_copied(&us, &eu);
}
