//! Bad input costs one connection, and gateways find each other.

use std::{io::Write as _, net::TcpListener};

use kafka_protocol::{
    ResponseError,
    messages::{
        ApiVersionsRequest, JoinGroupRequest, MetadataRequest,
        join_group_request::JoinGroupRequestProtocol,
    },
};
use quorate_client::Client;
use tokio::runtime::Runtime;

use super::harness::{Gateway, text};
use crate::cluster::{Cluster, TIMEOUT};

#[test]
fn bad_frames_cost_one_connection_and_are_explained() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    let mut bystander = gateway.connect();
    let bad: [(&[u8], &str); 7] = [
        (b"\x7f\xff\xff\xff", "the limit is 104857600"),
        (b"GET / HTTP/1.1\r\n\r\n", "the limit is 104857600"),
        (b"\x16\x03\x01\x02\x00", "it speaks TLS"),
        (b"\0\0\0\x02\0\x03", "has no header"),
        (b"\0\0\0\x0e\0\x03\0\x01\0\0\0\x07\0\0\x7f\xff\xff\xff", "more than 100000"),
        (b"\0\0\0\x0a\0\x00\0\x02\0\0\0\x07\0\0", "version 2 of Produce is not supported"),
        (b"\0\0\0\x0a\0\x34\0\x00\0\0\0\x07\0\0", "Vote is not supported"),
    ];
    for (bytes, explanation) in bad {
        let mut connection = gateway.connect();
        connection.stream.write_all(bytes).unwrap();
        assert_eq!(connection.receive_frame(), None, "{explanation}");
        let from = format!("from {}: ", connection.stream.local_addr().unwrap());
        drop(connection);
        cluster.wait(explanation, |_| {
            let output = gateway.process.output().unwrap();
            output.lines().any(|line| line.contains(&from) && line.contains(explanation))
        });
    }

    // A subscription to millions of topics with empty names.
    let metadata = [&[0, 0][..], &3_000_000_u32.to_be_bytes(), &vec![0; 6_000_000]].concat();
    let protocol =
        JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(metadata.into());
    let join = JoinGroupRequest::default()
        .with_group_id(text("g").into())
        .with_session_timeout_ms(10_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    assert_eq!(bystander.call(5, &join).error_code, ResponseError::GroupMaxSizeReached.code());

    // Each of these claims the largest frame, and sends three bytes of it.
    let mut truncated: Vec<_> = (0..100).map(|_| gateway.connect()).collect();
    truncated.iter_mut().for_each(|c| c.stream.write_all(b"\x06\x40\0\0abc").unwrap());
    bystander.send_frame(b"\0\x12\0\x63\0\0\0\x07");
    assert_eq!(bystander.receive_frame().unwrap()[..6], [0, 0, 0, 7, 0, 35]);
    assert_eq!(bystander.call(3, &ApiVersionsRequest::default()).error_code, 0);
    assert_eq!(bystander.call(9, &MetadataRequest::default()).brokers.len(), 1);
    let peak = quorate_local::usage::peak_resident_bytes(gateway.process.id().unwrap()).unwrap();
    assert!(peak < 200_000_000, "{peak}");
}

#[test]
fn gateways_are_brokers_while_they_hold_their_leases() {
    let cluster = Cluster::of(1);
    let first = Gateway::start(&cluster, &[]);
    let mut second = Gateway::start(&cluster, &[]);
    let sees = |ids: &[i32]| {
        cluster.wait(&format!("the brokers {ids:?}"), |_| {
            first.brokers().iter().map(|(id, _)| id).eq(ids)
        });
    };
    sees(&[1, 2]);
    assert_eq!(second.brokers(), first.brokers());

    second.process.pause().unwrap();
    sees(&[1]);
    second.process.resume().unwrap();
    sees(&[1, 2]);

    second.process.kill().unwrap();
    second.restart(&cluster);
    assert!(!second.process.output().unwrap().contains("waiting for the lease"));
    second.process.signal(libc::SIGTERM).unwrap();
    cluster.wait("the gateway to exit", |_| second.process.exited().is_some());
    assert!(second.process.exited().unwrap().success(), "{}", second.process.last_lines(5));
    let cursors = cluster.json(&["cursor", "list", "_kafka/brokers"]).to_string();
    assert_eq!(cursors.matches("gateway ").count(), 1, "it has released its claim: {cursors}");

    let said = cluster.fails(&["gateway", "--kafka", "0.0.0.0:0"], 2);
    assert!(said.contains("--advertise"), "{said}");
    let said = cluster.fails(&["gateway", "--kafka", "9092"], 2);
    assert!(said.contains("IP:PORT"), "{said}");
}

#[test]
fn a_gateway_whose_address_begins_to_refuse_is_evicted_and_returns_if_it_is_alive() {
    let cluster = Cluster::of(1);
    let observer = Gateway::start(&cluster, &[]);
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    proxy.set_nonblocking(true).unwrap();
    let advertised = proxy.local_addr().unwrap().to_string();
    let _evicted = Gateway::start(&cluster, &["--advertise", &advertised]);
    let runtime = Runtime::new().unwrap();
    let builder = Client::builder().endpoints([cluster.address(1)]).request_timeout(TIMEOUT);
    let client = builder.build().unwrap();
    let claim = || {
        let cursor = runtime.block_on(client.cursor("_kafka/brokers", "2")).unwrap();
        cursor.claims.first().map(|held| held.claim)
    };
    let first_claim = claim().unwrap();

    cluster.wait("the observer to connect", |_| proxy.accept().is_ok());
    drop(proxy);
    cluster.wait("the eviction", |_| {
        let output = observer.process.output().unwrap();
        output.contains("broker 2 refuses connections, so its lease was ended")
    });
    cluster.wait("a new claim", |_| claim() > Some(first_claim));
    cluster.wait("both brokers", |_| observer.brokers().len() == 2);
}

#[test]
fn gateways_notice_other_options() {
    let cluster = Cluster::of(1);
    let open = Gateway::start(&cluster, &[]);
    let strict = Gateway::start(&cluster, &["--require-token"]);
    for gateway in [&open, &strict] {
        cluster.wait("the warning", |_| {
            gateway.process.output().unwrap().contains("has --require-token, so clients can stall")
        });
    }
}
