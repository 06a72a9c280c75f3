//! Example: a document that is edited at two sites and offline converges, and loses no edit.

use std::{collections::BTreeSet, time::Duration};

use quorate_client::{
    Client,
    merged::{Merged, Seen, View},
};
use tokio::time::timeout;

use super::{Site, block_on};
use crate::cluster::TIMEOUT;

const KEY: &str = "packing-list";

fn documents(client: &Client, site: &str) -> Merged {
    client.merged("{docs}", ["eu", "us"]).writing_at(site)
}

/// The document is a list of words. Concurrent versions are merged by keeping the words of all.
fn text(seen: &Seen) -> String {
    seen.merge(|versions| {
        let words = versions.into_iter().flat_map(|version| version.split(|byte| *byte == b' '));
        let words: BTreeSet<_> = words.map(String::from_utf8_lossy).collect();
        Vec::from_iter(words).join(" ")
    })
}

async fn add(view: &View, word: &str) {
    let seen = view.get(KEY).expect("a running view");
    let edited = format!("{} {word}", text(&seen));
    view.put(KEY, edited.trim().to_owned(), &seen).await.expect("a write");
}

async fn until(view: &View, what: &str, condition: impl FnMut(&Seen) -> bool) -> Seen {
    let waited = timeout(TIMEOUT, view.wait_for(KEY, condition)).await;
    waited.unwrap_or_else(|_| panic!("{what}: {:?}", view.get(KEY))).expect(what)
}

#[test]
fn a_document_edited_at_two_sites_and_offline_converges() {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "eu/{docs}"]);
    us.ok(&["log", "create", "us/{docs}"]);
    let links = [us.mirror("from-eu", &eu, "eu/*"), eu.mirror("from-us", &us, "us/*")];
    block_on(async {
        let in_eu = documents(&eu.client(), "eu").open().await.expect("a view");
        let in_us = documents(&us.client(), "us").open().await.expect("a view");
        add(&in_eu, "boots").await;
        until(&in_us, "the first version", |seen| text(seen) == "boots").await;
        until(&in_us, "a proven age", |seen| seen.age().is_some()).await;

        // A laptop takes a copy and goes offline: its only endpoint is a node that was never started.
        let copy = in_us.save().expect("a saved view");
        let offline = Client::builder().endpoints([us.address(5)]).build().expect("a client");
        let laptop = documents(&offline, "us").resume(copy).start().expect("it needs no network");
        let folder = us.path("laptop");
        let outbox = offline.outbox(&folder, "us/{docs}").open().await.expect("an outbox");
        let seen = laptop.get(KEY).expect("a running view");
        assert_eq!((text(&seen).as_str(), seen.age()), ("boots", None));
        let first = seen.draft(Some("boots tnet".into()));
        let second = first.revise(Some("boots tent".into())).expect("a draft");
        for edit in [first, second] {
            outbox.stage(edit).await.expect("the edit is on disk");
        }
        outbox.close().await;

        // The sites lose contact. Both keep reading and writing, and their ages show it.
        links.iter().for_each(|link| link.cut());
        add(&in_eu, "map").await;
        add(&in_us, "rope").await;
        let one_second = Some(Duration::from_secs(1));
        for (view, expected) in [(&in_eu, "boots map"), (&in_us, "boots rope")] {
            let seen = until(view, "a growing age", |seen| seen.age() > one_second).await;
            assert_eq!(text(&seen), expected);
        }
        let restarted = documents(&eu.client(), "eu").open().await.expect("it opens meanwhile");
        assert_eq!(text(&restarted.get(KEY).expect("a running view")), "boots map");

        // The laptop and the links come back. Three edits were concurrent; the typo was corrected offline.
        let outbox = us.client().outbox(&folder, "us/{docs}").open().await.expect("an outbox");
        timeout(TIMEOUT, outbox.flush()).await.expect("in time").expect("the edits are delivered");
        links.iter().for_each(|link| link.heal());
        let merged = |seen: &Seen| text(seen) == "boots map rope tent";
        let seen = until(&in_eu, "all edits in eu", merged).await;
        assert_eq!(seen.siblings().len(), 3);
        assert_eq!(until(&in_us, "all edits in us", merged).await.siblings(), seen.siblings());

        // The next edit has seen them all, and leaves one version everywhere.
        add(&in_eu, "water").await;
        for view in [&in_eu, &in_us, &restarted] {
            let settled = |seen: &Seen| seen.siblings().len() == 1 && text(seen).ends_with("water");
            assert_eq!(
                text(&until(view, "one version", settled).await),
                "boots map rope tent water"
            );
            until(view, "a small age", |seen| seen.age().is_some() && seen.age() < one_second)
                .await;
        }
    });
}

#[test]
fn views_agree_after_a_promotion_has_lost_an_edit() {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "eu/{docs}"]);
    us.ok(&["log", "create", "us/{docs}"]);
    let link = us.mirror("from-eu", &eu, "eu/*");
    block_on(async {
        let in_eu = documents(&eu.client(), "eu").open().await.expect("a view");
        let running = documents(&us.client(), "us").open().await.expect("a view");
        add(&in_eu, "boots").await;
        add(&in_eu, "map").await;
        until(&running, "both edits", |seen| text(seen) == "boots map").await;
        link.cut();
        add(&in_eu, "lost").await;
        let with_lost_edit = in_eu.save().expect("a saved view");
        us.ok(&["mirror", "promote", "from-eu", "--force"]);

        let new = documents(&us.client(), "eu").open().await.expect("a view");
        assert_eq!(new.get(KEY).expect("a running view").siblings().len(), 1);
        // It gets the offset of the lost edit.
        add(&new, "tent").await;
        let resumed = documents(&us.client(), "us").resume(with_lost_edit);
        for view in [new, running, resumed.open().await.expect("a view")] {
            let seen = until(&view, "the new edit", |seen| text(seen) == "boots map tent").await;
            assert_eq!(seen.siblings().len(), 1);
        }
    });
}
