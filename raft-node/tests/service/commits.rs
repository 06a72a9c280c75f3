//! A reader keeps the offsets of its Kafka groups in cursors.

use quorate_proto::v1::{
    AppendRequest, CommitCursorRequest, CursorCommit, CursorPlace, DeleteCursorRequest,
    DescribeCursorsRequest, ErrorKind, SetCursorRequest, cursor_place::Place,
};

use super::{
    access::{by, closed},
    cluster::detail,
    part,
};

const CURSOR: &str = "kafka:shop";

#[tokio::test]
async fn a_reader_commits_and_deletes_and_an_operator_moves() {
    let (cluster, leader) = closed("").await;
    let (logs, log) = (|| cluster.logs(leader), || "prices".to_owned());
    let part = Some(part("prices", &["a", "b", "c"], Default::default()));
    logs().append(by("root", AppendRequest { part, ..Default::default() })).await.unwrap();
    let commit = async |cursor: &str, offset, epoch, state: usize| {
        let request = CommitCursorRequest {
            log: log(),
            cursor: cursor.to_owned(),
            incarnation: None,
            commit: Some(CursorCommit { offset, epoch }),
            state: vec![1; state].into(),
            decided: None,
            owner: None,
        };
        logs().commit_cursor(by("guest", request)).await.err().map(|why| detail(&why).kind())
    };
    // The committed offset and its epoch, the cursor's offset, and its lag.
    let shown = async || {
        let request = DescribeCursorsRequest { log: log(), ..Default::default() };
        let answer = logs().describe_cursors(by("guest", request)).await.unwrap();
        let cursor = answer.into_inner().cursors.pop()?;
        let commit = cursor.commit.expect("it was committed");
        Some((commit.offset, commit.epoch, cursor.offset, cursor.behind_records))
    };
    assert_eq!(commit(CURSOR, 1, 5, 4096).await, None);
    assert_eq!(commit(CURSOR, 2, 4, 0).await, Some(ErrorKind::ClaimLost));
    assert_eq!(commit(CURSOR, 2, 5, 4097).await, Some(ErrorKind::Invalid));
    assert_eq!(commit("billing", 2, 5, 0).await, Some(ErrorKind::Invalid));
    assert_eq!(shown().await, Some((1, 5, 1, 2)));
    assert_eq!(commit(CURSOR, 99, 6, 0).await, None);
    assert_eq!(shown().await, Some((99, 6, 3, 0)));

    let to = Some(CursorPlace { place: Some(Place::Oldest(true)) });
    let set = SetCursorRequest { log: log(), cursor: CURSOR.to_owned(), to, ..Default::default() };
    super::refused(logs().set_cursor(by("root", set)).await, ErrorKind::Invalid);
    assert_eq!(shown().await, Some((99, 6, 3, 0)));

    let delete = async |caller, cursor: &str| {
        let request = DeleteCursorRequest {
            log: log(),
            cursor: cursor.into(),
            incarnation: None,
            means_topic: false,
        };
        logs().delete_cursor(by(caller, request)).await.err().map(|why| detail(&why).kind())
    };
    assert_eq!(delete("guest", "billing").await, Some(ErrorKind::NotAllowed));
    assert_eq!(delete("billing", CURSOR).await, Some(ErrorKind::NotAllowed));
    assert_eq!(delete("guest", CURSOR).await, None);
    assert_eq!(shown().await, None);
}
