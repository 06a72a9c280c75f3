//! A rehearsed restore, and what it advises, leave production as it is.

use super::{append, archive, document, ok, read, refused, words};
use crate::{
    advice::listed_commands,
    cluster::{Cluster, Guard},
};

#[test]
fn the_printed_commands_change_only_the_restored_cluster() {
    let production = Cluster::of(1);
    let drill = Cluster::another(1);
    ok(&production, "log create orders --max-records 10");
    ok(&production, "access add former --allow read:*");
    let restore = archive(&production);
    ok(&production, "log retention orders --none");
    ok(&production, "access revoke former");
    let settings =
        |cluster: &Cluster| [ok(cluster, "log retention orders"), ok(cluster, "access list")];
    let before = settings(&production);

    production.paste_ok(&listed_commands(&ok(&drill, &restore)));
    assert_eq!(settings(&production), before);
    assert_eq!(document(&drill, "log describe orders")["retention"]["max_records"], 10);
    assert!(ok(&drill, "access list").contains("former"));

    let next_to_originals = ok(&production, &format!("{restore} --prefix drill/"));
    production.paste_ok(&listed_commands(&next_to_originals));
    assert_eq!(settings(&production), before);
}

#[test]
fn restored_dead_letters_never_reach_the_live_queue_unless_it_is_named() {
    let cluster = Cluster::of(1);
    ok(&cluster, "log create failed");
    append(&cluster, "mails", "a");
    let consume = "consume mails --cursor w --shared --dead-letter failed --attempts 1 -- false";
    let worker = Guard(cluster.command(&words(consume)).spawn().unwrap());
    cluster.wait("a dead letter", |cluster| read(cluster, "failed") == "a");
    drop(worker);
    let restore = archive(&cluster);

    ok(&cluster, &format!("{restore} --prefix drill/"));
    assert_eq!(ok(&cluster, "redrive drill/failed"), "sent 1 to drill/mails\n");
    ok(&cluster, &format!("{restore} --prefix alone/ --logs failed"));
    refused(&cluster, "redrive alone/failed", &["--to LOG"]);
    assert_eq!([read(&cluster, "mails"), read(&cluster, "drill/mails")], ["a", "a a"]);
    assert_eq!(ok(&cluster, "redrive alone/failed --to mails"), "sent 1 to mails\n");

    ok(&cluster, "log delete failed --yes");
    ok(&cluster, &format!("{restore} --logs failed"));
    assert_eq!(ok(&cluster, "redrive failed"), "sent 1 to mails\n");
}
