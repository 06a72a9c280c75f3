//! No request makes a node take much more memory than the request's size. The calls and their fields
//! come from the protocol's descriptors.

use std::{collections::BTreeMap, fs};

use bytes::Bytes;
use futures::{StreamExt, stream};
use prost::{Message, encoding};
use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorSet,
    field_descriptor_proto::{Label, Type},
};
use quorate_proto::{
    requests::LIMIT,
    v1::{self as wire, Effect, ErrorKind},
};
use quorate_raft_node::runtime;
use quorate_state_machine::limits::{MAX_BATCH_RECORDS, MAX_KEYS_PER_READ};
use tonic::{Request, Status, client::Grpc};

use super::{
    access::{by, closed},
    callers::rpcs,
    cluster::{Cluster, TIMEOUT, detail},
    create,
    fuzz::Raw,
    refused,
};

/// Every service accepts requests of this size.
const REQUEST_BYTES: usize = 4_000_000;

/// By how much one such request may raise the node's memory. A copy may take the most.
const GROWTH_KB: u64 = 192 << 10;

/// The fields that lead from a request to a repeated field, which is the last.
type FieldPath = Vec<FieldDescriptorProto>;

/// Each RPC with each repeated field of its request.
fn repeated_fields() -> Vec<(String, FieldPath)> {
    let set = FileDescriptorSet::decode(quorate_proto::DESCRIPTORS).expect("our own description");
    let mut messages = BTreeMap::new();
    for file in &set.file {
        collect(&format!(".{}", file.package()), &file.message_type, &mut messages);
    }
    let mut all = Vec::new();
    for file in &set.file {
        for service in &file.service {
            for method in &service.method {
                let rpc = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                let paths = paths_in(method.input_type(), &messages);
                all.extend(paths.into_iter().map(|path| (rpc.clone(), path)));
            }
        }
    }
    all
}

fn collect(scope: &str, declared: &[DescriptorProto], all: &mut BTreeMap<String, DescriptorProto>) {
    for message in declared {
        let name = format!("{scope}.{}", message.name());
        collect(&name, &message.nested_type, all);
        all.insert(name, message.clone());
    }
}

fn paths_in(message: &str, messages: &BTreeMap<String, DescriptorProto>) -> Vec<FieldPath> {
    let mut paths = Vec::new();
    for field in &messages[message].field {
        if field.label() == Label::Repeated {
            paths.push(vec![field.clone()]);
        }
        if field.r#type() == Type::Message {
            let inner = paths_in(field.type_name(), messages).into_iter();
            paths.extend(inner.map(|inner| [vec![field.clone()], inner].concat()));
        }
    }
    paths
}

fn field(number: i32, content: Vec<u8>) -> Vec<u8> {
    let mut encoded = Vec::new();
    encoding::bytes::encode(number as u32, &content, &mut encoded);
    encoded
}

/// A request with as many elements in one field as fit.
fn filled(path: &FieldPath) -> Vec<u8> {
    let (list, outer) = path.split_last().expect("a path has a field");
    let elements = match list.r#type() {
        Type::Message | Type::Bytes | Type::String => {
            let element = field(list.number(), Vec::new());
            element.repeat(REQUEST_BYTES / element.len())
        }
        _ => field(list.number(), vec![0; REQUEST_BYTES]),
    };
    outer.iter().rfold(elements, |inner, outer| field(outer.number(), inner))
}

/// Sends one request to the first node, and returns the first answer. Checks what it has cost.
async fn call(cluster: &Cluster, rpc: &str, what: &str, request: Vec<u8>) -> Result<Bytes, Status> {
    let process = format!("/proc/{}", cluster.process(0).id().expect("the node runs"));
    let peak_kb = || -> u64 {
        let status = fs::read_to_string(format!("{process}/status")).expect("the node runs");
        let (_, rest) = status.split_once("VmHWM:").expect("its peak");
        rest.split_whitespace().next().and_then(|kb| kb.parse().ok()).expect("a number")
    };
    fs::write(format!("{process}/clear_refs"), "5").expect("the peak is reset");
    let before_kb = peak_kb();
    let mut grpc = Grpc::new(cluster.channel_for(0, rpc));
    grpc.ready().await.expect("a connection");
    let request = Request::new(stream::iter([request.into()]));
    let answer = match grpc.streaming(request, rpc.parse().expect("a path"), Raw).await {
        Ok(answers) => answers.into_inner().message().await,
        Err(status) => Err(status),
    };
    let grown_kb = peak_kb().saturating_sub(before_kb);
    assert!(grown_kb < GROWTH_KB, "{rpc} has taken {grown_kb} kB for {what}");
    answer.map(Option::unwrap_or_default)
}

/// Its allocator returns memory at once, so that no request hides behind an earlier one.
async fn single_node() -> Cluster {
    let mut cluster = Cluster::prepared(1);
    cluster.write_config(0, "");
    cluster.run_with(0, &[("MALLOC_CONF", "dirty_decay_ms:0")]);
    cluster.leader().await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_repeated_field_of_any_call_exhausts_a_node() {
    let cluster = single_node().await;
    let mut too_heavy = Vec::new();
    for (rpc, path) in repeated_fields() {
        let name = Vec::from_iter(path.iter().map(|field| field.name())).join(".");
        let answer = call(&cluster, &rpc, &name, filled(&path)).await;
        if let Err(status) = answer
            && !rpc.starts_with("/quorate.raft.")
        {
            let why = detail(&status);
            assert_eq!(why.effect(), Effect::None, "{rpc} {name}");
            if why.limit == LIMIT {
                assert_eq!(why.kind(), ErrorKind::Invalid, "{rpc} {name}");
                too_heavy.push(name);
            }
        }
    }
    for name in ["open", "parts", "set", "mirror.logs"] {
        assert!(too_heavy.iter().any(|found| found == name), "{name} is not in {too_heavy:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn valid_requests_with_very_many_elements_are_served() {
    let cluster = single_node().await;
    let serve = async |name: &str, request| {
        let rpc = format!("/quorate.v1.LogService/{name}");
        call(&cluster, &rpc, "a valid request", request).await.expect(name)
    };

    let mut parts = Vec::new();
    for log in (0..32).map(|number| number.to_string()) {
        create(&mut cluster.logs(0), &log).await;
        let records = field(4, Vec::new()).repeat(MAX_BATCH_RECORDS);
        parts.extend(field(1, [field(1, log.into()), records].concat()));
    }
    let answer = wire::AppendMultiResponse::decode(serve("AppendMulti", parts).await).unwrap();
    let ends = Vec::from_iter(answer.parts.iter().map(|part| part.next_offset));
    assert_eq!(ends, [MAX_BATCH_RECORDS as u64; 32]);

    let table = wire::CreateLogRequest {
        name: "a".to_owned(),
        table: Some(Default::default()),
        ..Default::default()
    };
    cluster.logs(0).create_log(table).await.expect("a table");
    let read = Some(wire::ReadRequest { log: "a".to_owned(), ..Default::default() });
    let reads = vec![wire::TaggedRead { read, ..Default::default() }];
    let reads = wire::ReadManyRequest { reads }.encode_to_vec().repeat(1_000_000);
    let answer = wire::ReadManyResponse::decode(serve("ReadMany", reads).await).unwrap();
    assert!(matches!(answer.answers[0].result, Some(wire::read_answer::Result::Ok(_))));

    let filter = wire::KeyFilter { keys: vec![Bytes::new(); MAX_KEYS_PER_READ], prefixes: vec![] };
    let tail =
        wire::TailRequest { log: "a".to_owned(), filter: Some(filter), ..Default::default() };
    let tags = 0..quorate_proto::MAX_TAILS_PER_REQUEST as u64;
    let open = tags.map(|tag| wire::TaggedTail { tag, tail: Some(tail.clone()) }).collect();
    let tails = wire::TailManyRequest { open, ..Default::default() }.encode_to_vec();
    let answer = wire::TailManyResponse::decode(serve("TailMany", tails).await).unwrap();
    assert!(matches!(answer.answers[0].result, Some(wire::tail_answer::Result::Ok(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stranger_is_refused_before_its_request_has_arrived() {
    let (cluster, leader) = closed("").await;
    for (rpc, name) in rpcs() {
        let is_anonymous = ["Status", "Join", "JoinByName"].contains(&name.as_str());
        let unfinished = || {
            let large = is_anonymous.then(|| Bytes::from(field(1000, vec![0; 1 << 20])));
            stream::iter(large).chain(stream::pending())
        };
        for request in [Request::new(unfinished()), by("nobody", unfinished())] {
            let mut grpc = Grpc::new(cluster.channel_for(leader, &rpc));
            grpc.ready().await.expect("a connection");
            let answer = grpc.streaming(request, rpc.parse().expect("a path"), Raw);
            let answer = runtime::timeout(TIMEOUT, answer).await.expect(&rpc);
            refused(
                answer,
                if is_anonymous { ErrorKind::Invalid } else { ErrorKind::NotAuthenticated },
            );
        }
    }
}
