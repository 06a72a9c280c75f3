//! One proof replaces the headers of a group's quiet tails.

use quorate_proto::v1::{
    ErrorKind, GroupProof, TaggedTail, TailManyRequest, TailRequest, tail_answer::Result as Answer,
};

use super::{
    Logs,
    access::{change, closed, principal},
    append,
    cluster::Cluster,
    create,
    tail_many::Tails,
};

/// Opens tails whose tags count from 0, and waits for a proof that covers them all.
async fn quiet(logs: &mut Logs, names: &[&str]) -> Tails {
    let mut tails = Tails::at(logs).await;
    let open = (0..).zip(names).map(|(tag, name)| {
        let tail =
            TailRequest { log: name.to_string(), accepts_proofs: true, ..Default::default() };
        TaggedTail { tag, tail: Some(tail) }
    });
    tails.send(TailManyRequest { open: open.collect(), ..Default::default() });
    let mut is_quiet = vec![false; names.len()];
    loop {
        let answer = tails.next().await.unwrap();
        match answer.result.unwrap() {
            Answer::Proof(proof) => {
                proof.ended.iter().for_each(|tag| is_quiet[*tag as usize] = false);
                if !is_quiet.contains(&false) {
                    return tails;
                }
            }
            Answer::Error(error) => panic!("{error:?}"),
            other => is_quiet[answer.tag as usize] = matches!(other, Answer::Quiet(_)),
        }
    }
}

async fn next_proof(tails: &mut Tails) -> GroupProof {
    match tails.next().await.unwrap().result.unwrap() {
        Answer::Proof(proof) => proof,
        other => panic!("a quiet tail has sent {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quiet_tails_share_proofs_until_a_record_comes() {
    let cluster = Cluster::start(1, "").await;
    let mut logs = cluster.logs(cluster.leader().await);
    for name in ["idle", "busy"] {
        create(&mut logs, name).await;
    }
    let mut tails = quiet(&mut logs, &["idle", "busy"]).await;
    next_proof(&mut tails).await;
    append(&mut logs, "busy", &["a"]).await;
    loop {
        let answer = tails.next().await.unwrap();
        if let Some(Answer::Ok(message)) = answer.result
            && !message.batches.is_empty()
        {
            assert_eq!((answer.tag, message.batches[0].first_offset), (1, 0));
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_without_a_majority_proves_nothing() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    let mut logs = cluster.logs(leader);
    create(&mut logs, "a").await;
    let mut tails = quiet(&mut logs, &["a"]).await;
    (0..3).filter(|node| *node != leader).for_each(|node| cluster.kill(node));
    // Some proofs may be from before that.
    for _ in 0..10 {
        let proof = next_proof(&mut tails).await;
        if proof.age_ms.is_none() {
            assert_eq!(proof.ended, [0]);
            return;
        }
    }
    panic!("the proofs continue");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_ends_a_quiet_tail_next_to_one_that_is_still_allowed() {
    let (cluster, leader) = closed("").await;
    let both = principal("billing", &[("read", "prices"), ("read", "orders/eu")]);
    change(&cluster, leader, "root", vec![both], &[]).await.unwrap();
    let mut tails = quiet(&mut cluster.logs(leader), &["prices", "orders/eu"]).await;
    let one = principal("billing", &[("read", "prices")]);
    change(&cluster, leader, "root", vec![one], &[]).await.unwrap();
    for _ in 0..20 {
        let answer = tails.next().await.unwrap();
        if let Some(Answer::Error(error)) = answer.result {
            assert_eq!((answer.tag, error.kind()), (1, ErrorKind::NotAllowed));
            return;
        }
    }
    panic!("the tail continues");
}
