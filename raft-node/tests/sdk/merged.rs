//! Merged views on real nodes. The logs of both sites are in one cluster.

use std::time::Duration;

use quorate_client::{
    Effect, ErrorKind, Record, Route,
    merged::{Merged, Seen, View},
};
use quorate_raft_node::runtime::timeout;

use super::{Cluster, client};

const LIMIT: Duration = Duration::from_secs(60);

async fn until(view: &View, what: &str, condition: impl FnMut(&Seen) -> bool) -> Seen {
    let waited = timeout(LIMIT, view.wait_for("k", condition)).await;
    waited.unwrap_or_else(|_| panic!("{what}: {:?}", view.get("k"))).expect(what)
}

async fn refusal(view: Merged) -> ErrorKind {
    let error = view.open().await.err().expect("a refusal");
    println!("{error}");
    error.kind()
}

fn values(seen: &Seen) -> String {
    seen.merge(|values| String::from_utf8_lossy(&values.join(&b' ')).into_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_merged_view_follows_its_logs_until_one_is_lost() {
    let cluster = Cluster::start(3, "").await;
    let client = client(&cluster);
    let plan = || client.merged("{v}", ["eu", "us"]).writing_at("eu");
    assert_eq!(refusal(plan()).await, ErrorKind::LogNotFound, "the own log must exist");
    client.create_log("eu/{v}", false).await.expect("a log");

    // The other site's log does not exist yet.
    let view = plan().open().await.expect("a view");
    let get = |view: &View| view.get("k").expect("a running view");
    for value in ["a", "b", "c"] {
        view.put("k", value, &get(&view)).await.expect("a write");
        assert_eq!((values(&get(&view)), view.age()), (value.to_owned(), None));
    }
    let wrong = view.put("other", "x", &get(&view)).await.expect_err("another key");
    assert_eq!((wrong.kind(), wrong.effect()), (ErrorKind::Invalid, Effect::None));

    client.create_log("us/{v}", false).await.expect("a log");
    let plain = [Record::from("no key"), Record::new("plain").with_key("k")];
    client.append("us/{v}", plain).await.expect("an append");
    let seen = until(&view, "two siblings", |seen| seen.siblings().len() == 2).await;
    assert_eq!(values(&seen), "c plain");
    until(&view, "a proven age", |seen| seen.age().is_some()).await;
    view.delete("k", &seen).await.expect("a deletion");
    assert_eq!((get(&view).siblings().len(), get(&view).last()), (1, None));
    assert!(view.keys().expect("keys").is_empty());

    let saved = view.save().expect("a saved view");
    client.trim_log("eu/{v}", 4, None).await.expect("a trim");
    assert_eq!(refusal(plan()).await, ErrorKind::Trimmed);
    view.put("k", "d", &get(&view)).await.expect("a write");
    let resumed = plan().resume(saved.clone()).open().await.expect("it needs no trimmed record");
    assert_eq!(get(&resumed).siblings(), get(&view).siblings());

    for invalid in [
        client.merged("{v}", (0..9).map(|n| n.to_string())),
        client.merged("{v}", [""; 0]),
        client.merged("{v}", ["e u"]),
        client.merged("{v}", ["eu"]).writing_at("us"),
        client.merged("{v}", ["eu"]).resume(saved.clone()),
        client.merged("{w}", ["eu", "us"]).resume(saved.clone()),
        plan().resume("damaged"),
    ] {
        assert_eq!(refusal(invalid).await, ErrorKind::Invalid);
    }

    client.delete_log("us/{v}", None).await.expect("a deletion");
    client.create_log("us/{v}", false).await.expect("a log");
    let stopped = timeout(LIMIT, view.wait_for("k", |_| false)).await.expect("the view stops");
    let stopped = stopped.expect_err("no condition was met");
    assert!(stopped.message().contains("can't follow \"us/{v}\""), "{stopped}");
    let refused = view.put("k", "e", &seen).await.expect_err("it has stopped");
    assert_eq!((refused.kind(), refused.effect()), (stopped.kind(), Effect::None));
    let at_leader = client.with_route(Route::Leader).merged("{v}", ["eu", "us"]);
    let resumed = at_leader.resume(saved).start().expect("a view");
    let stopped = timeout(LIMIT, resumed.wait_for("k", |_| false)).await.expect("the view stops");
    assert_eq!(stopped.expect_err("another incarnation").kind(), ErrorKind::LogRecreated);
}
