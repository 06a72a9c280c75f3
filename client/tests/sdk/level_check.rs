//! A client checks each connection once, and sends nothing to a node that is too old for it.

use std::time::Duration;

use futures::future::join_all;
use quorate_client::{AppendOptions, Client, ClientBuilder, Consistency, Effect, Error, ErrorKind};
use quorate_proto::{
    REQUIRED_LEVEL,
    admin::v1::{CallerQuotas, WhoAmIResponse},
    refusals::Refusal,
    v1 as wire,
};
use tokio::{
    io::{self, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tonic::Status;

use crate::sdk::{
    cluster::{Cluster, status},
    service::identity::NO_ADMIN,
};

/// The answer of release 0.10.0 or a later one.
fn at_level(format_level: u32) -> WhoAmIResponse {
    WhoAmIResponse { format_level, quotas: Some(CallerQuotas::default()), ..Default::default() }
}

fn only_at(address: impl ToString) -> ClientBuilder {
    Client::builder().endpoints([address.to_string()])
}

async fn append(client: &Client) -> Result<(), Error> {
    client.append_with("l", ["a"], &AppendOptions::default()).await.map(drop)
}

#[track_caller]
fn assert_too_old(error: &Error) {
    let meaning = (error.kind(), error.effect(), error.is_retryable());
    assert_eq!(meaning, (ErrorKind::Unsupported, Effect::None, false), "{error}");
    assert!(error.message().contains("finish the cluster's upgrade first"), "{error}");
}

#[tokio::test]
async fn concurrent_first_calls_share_one_check_that_later_calls_do_not_repeat() {
    let cluster = Cluster::start().await;
    let client = only_at(cluster.endpoint(0)).build().unwrap();
    for _ in 0..2 {
        for appended in join_all((0..10).map(|_| append(&client))).await {
            appended.unwrap();
        }
    }
    assert_eq!(cluster.shared.control().questions, 1);
}

#[tokio::test]
async fn a_node_gets_only_the_calls_that_its_release_may_get() {
    // The node's answer, and whether it is the previous release.
    let nodes = [
        (Ok(at_level(REQUIRED_LEVEL - 1)), true),
        (Ok(at_level(0)), true),
        (Ok(WhoAmIResponse::default()), false),
        (Err(Status::unimplemented("scripted: no such RPC")), false),
    ];
    for (identity, is_previous) in nodes {
        let cluster = Cluster::start().await;
        let answers = identity.is_ok();
        cluster.shared.control().identity = identity;
        let node = cluster.endpoint(0);

        let application = only_at(&node).build().unwrap();
        assert_too_old(&append(&application).await.unwrap_err());
        assert_too_old(&application.read("l").last(1).open().await.err().unwrap());
        assert_too_old(&application.tail("l").shared().open().await.err().unwrap());
        assert_too_old(&application.admin(&node).status().await.unwrap_err());
        assert_eq!(application.who_am_i().await.is_ok(), answers);
        assert_eq!(cluster.shared.control().calls, [0; 3]);

        let tool = only_at(&node).allow_previous_release(true).build().unwrap();
        assert_eq!(tool.admin(&node).status().await.unwrap_err().message(), NO_ADMIN);
        if is_previous {
            append(&tool).await.unwrap();
        } else {
            assert_too_old(&append(&tool).await.unwrap_err());
        }

        cluster.shared.control().identity = Ok(at_level(REQUIRED_LEVEL));
        append(&application).await.expect("the upgrade is finished");
    }
}

#[tokio::test]
async fn a_node_that_refuses_the_check_answers_the_call_itself_and_is_asked_again() {
    use wire::ErrorKind::{NotAllowed, NotAuthenticated, Unavailable, Unsupported};
    let cluster = Cluster::start().await;
    let client = only_at(cluster.endpoint(0)).build().unwrap();
    for kind in [NotAllowed, NotAuthenticated, Unavailable, Unsupported] {
        cluster.shared.control().identity = Err(status(Refusal::of(kind).detail("scripted")));
        append(&client).await.unwrap();
    }
    cluster.shared.control().identity = Ok(at_level(0));
    assert_too_old(&append(&client).await.unwrap_err());
}

#[tokio::test]
async fn a_write_whose_check_gets_no_answer_has_no_effect() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let builder = only_at(silent.local_addr().unwrap());
    let client = builder.request_timeout(Duration::from_millis(100)).build().unwrap();
    let error = append(&client).await.unwrap_err();
    assert_eq!((error.kind(), error.effect()), (ErrorKind::Deadline, Effect::None), "{error}");
}

#[tokio::test]
async fn a_node_that_is_replaced_between_two_calls_is_checked_again() {
    let cluster = Cluster::start().await;
    let node = cluster.shared.control().addresses[0].clone();
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = only_at(relay.local_addr().unwrap()).build().unwrap();
    let client = client.pinned_to(&client.endpoints()[0]);
    // Makes one call through the relay, and waits until the client has closed its connection.
    let describe = async || {
        let consistency = Consistency::linearizable();
        let mut call = std::pin::pin!(client.describe_log("l", &consistency));
        let (mut inbound, _) = tokio::select! {
            accepted = relay.accept() => accepted.unwrap(),
            early = &mut call => panic!("the call made no connection: {early:?}"),
        };
        let mut outbound = TcpStream::connect(&node).await.unwrap();
        let described = tokio::select! {
            described = call => described,
            ended = io::copy_bidirectional(&mut inbound, &mut outbound) => panic!("{ended:?}"),
        };
        inbound.shutdown().await.unwrap();
        let _closed_or_reset = io::copy(&mut inbound, &mut io::sink()).await;
        described
    };
    describe().await.unwrap();
    cluster.shared.control().identity = Ok(at_level(0));
    assert_too_old(&describe().await.unwrap_err());
}
