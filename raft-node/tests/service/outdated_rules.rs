//! A node whose rules may be outdated refuses no caller with a final error.

use quorate_local::until;
use quorate_proto::v1::{DescribeLogRequest, Effect, ErrorKind};

use super::{
    access::{by, change, closed, principal},
    cluster::{Cluster, TIMEOUT, detail},
};

/// The kind of the first answer of node `n` that is final, or that is any refusal with `retryable`.
/// `None`: the call has succeeded.
async fn answer(cluster: &Cluster, n: usize, caller: &str, retryable: bool) -> Option<ErrorKind> {
    let answered = until(TIMEOUT, async || {
        let request = DescribeLogRequest { name: "orders/eu".to_owned(), consistency: None };
        let Err(status) = cluster.logs(n).describe_log(by(caller, request)).await else {
            return Ok(None);
        };
        if status.details().is_empty() || detail(&status).retryable && !retryable {
            return Err(status.to_string());
        }
        assert_eq!(detail(&status).effect(), Effect::None);
        Ok(Some(detail(&status).kind()))
    });
    answered.await.expect("an answer")
}

#[tokio::test]
async fn a_token_that_was_issued_while_a_node_was_down_is_never_called_revoked() {
    let (mut cluster, leader) = closed("").await;
    let late = (leader + 1) % 3;
    cluster.kill(late);
    let set = vec![principal("new", &[("read", "orders/*")])];
    // The change would wait for the missing node until its deadline.
    let is_made = async || match answer(&cluster, leader, "new", false).await {
        None => Ok(()),
        Some(kind) => Err(format!("{kind:?}")),
    };
    tokio::select! {
        changed = change(&cluster, leader, "root", set, &[]) => drop(changed.expect("a change")),
        made = until(TIMEOUT, is_made) => made.expect("a change"),
    }
    let others = [leader, (leader + 2) % 3];
    others.into_iter().for_each(|n| cluster.kill(n));
    cluster.run(late);
    assert_eq!(answer(&cluster, late, "new", true).await, Some(ErrorKind::Unavailable));

    others.into_iter().for_each(|n| cluster.run(n));
    assert_eq!(answer(&cluster, late, "new", false).await, None);
    assert_eq!(answer(&cluster, late, "mistyped", false).await, Some(ErrorKind::NotAuthenticated));
}

#[tokio::test]
async fn a_node_that_is_cut_off_does_not_claim_that_a_permission_is_missing() {
    let (mut cluster, _) = closed("").await;
    assert_eq!(answer(&cluster, 0, "guest", false).await, Some(ErrorKind::NotAllowed));
    (1..3).for_each(|n| cluster.kill(n));
    assert_eq!(answer(&cluster, 0, "guest", true).await, Some(ErrorKind::Unavailable));
}
