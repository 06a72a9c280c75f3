//! Bookmarks in answers and in requests.

use serde_json::Value;

use super::client::Gateway;
use crate::{cluster::Cluster, sites::Site};

#[test]
fn a_writer_reads_its_append_through_the_gateway_of_a_mirror() {
    let (eu, us) = Site::pair();
    let link = us.mirror("dr", &eu, "l");
    let (source, mirror) = (Gateway::start(&eu, &[]), Gateway::start(&us, &[]));
    source.send("PUT", "/v1/logs/l", &[], b"").with(201);
    let bookmark = source.post("l", "text/plain", "a\nb").with(200)["bookmark"].clone();
    let bookmark = bookmark.as_str().unwrap();

    let read = mirror.get(&format!("/v1/logs/l/records?max_staleness=any&bookmark={bookmark}"));
    assert_eq!(read.header("quorate-bookmark"), Some(bookmark), "{read:?}");
    assert_eq!(read.with(200).as_array().map(Vec::len), Some(2));
    assert_eq!(mirror.get("/v1/logs/l").with(200)["mirror"], "dr");
    assert_eq!(mirror.post("l", "text/plain", "c").with(409)["kind"], "READ_ONLY");
    drop(link);
}

#[test]
fn a_bookmark_of_a_deleted_log_does_not_read_its_successor() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["log", "create", "l"]);
    let appended = gateway.post("l", "text/plain", "a");
    let bookmark = appended.header("quorate-bookmark").unwrap().to_owned();
    assert_eq!(appended.with(200)["bookmark"], bookmark.as_str());
    let shown = gateway.get(&format!("/v1/logs/l?bookmark={bookmark}"));
    assert_eq!(shown.header("quorate-bookmark"), Some(bookmark.as_str()));
    assert_eq!(shown.with(200)["mirror"], Value::Null);
    assert_eq!(gateway.get("/v1/logs/l/records?bookmark=7").with(400)["kind"], "INVALID");

    cluster.ok(&["log", "delete", "l", "--yes"]);
    cluster.ok(&["log", "create", "l"]);
    gateway.post("l", "text/plain", "b\nc").with(200);
    for path in ["records", "tail"] {
        let answer =
            gateway.get(&format!("/v1/logs/l/{path}?max_staleness=any&bookmark={bookmark}"));
        assert_eq!(answer.with(412)["kind"], "LOG_RECREATED", "{path}");
    }
}
