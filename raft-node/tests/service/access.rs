//! Every call needs a rule that allows it, and revocation is immediate. `callers` goes through all RPCs.

use std::{
    fs,
    process::{Command, Output},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use quorate_client::{AccessToken, Client, copy::InspectRequest};
use quorate_local::until;
use quorate_proto::{
    admin::v1::{
        ChangeAccessRequest, ChangeAccessResponse, ExplainAccessRequest, GetAccessRequest,
        MarkDigestRequest, OpenPort, Principal, Rule, StatusRequest, Token,
    },
    copy::v1::copy_service_client::CopyServiceClient,
    v1::{
        AppendConditions, AppendMultiRequest, AppendRequest, AppendStreamRequest, CreateLogRequest,
        DescribeLogRequest, ErrorDetail, ErrorKind, Level, ListLogsRequest, Producer, ReadFrom,
        ReadManyRequest, ReadRequest, TaggedRead, TailRequest, TrimLogRequest,
        append_stream_response, read_answer, read_from::From,
    },
};
use quorate_raft_node::runtime;
use sha2::{Digest, Sha256};
use tonic::{Request, Status};

use super::{all, cluster::Cluster, create, part, proxy::Proxy, refused};

const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn principal(name: &str, rules: &[(&str, &str)]) -> Principal {
    let rule = |(actions, logs): &(&str, &str)| Rule {
        actions: actions.split(',').map(str::to_owned).collect(),
        logs: (*logs).to_owned(),
    };
    let token = Token {
        sha256: Sha256::digest(format!("token of {name}")).to_vec().into(),
        expires_ms: u64::MAX,
    };
    Principal {
        name: name.to_owned(),
        rules: rules.iter().map(rule).collect(),
        tokens: vec![token],
        ..Principal::default()
    }
}

/// A request of a principal.
pub(super) fn by<T>(name: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let header = format!("Bearer token of {name}");
    request.metadata_mut().insert("authorization", header.parse().expect("a header"));
    request
}

pub(super) async fn change(
    cluster: &Cluster,
    leader: usize,
    caller: &str,
    set: Vec<Principal>,
    remove: &[&str],
) -> Result<ChangeAccessResponse, Status> {
    let remove = remove.iter().map(|&name| name.to_owned()).collect();
    let request = ChangeAccessRequest { set, remove, ..ChangeAccessRequest::default() };
    Ok(cluster.admin(leader).change_access(by(caller, request)).await?.into_inner())
}

/// A cluster with the logs `orders/eu` and `prices`, and who may use them.
pub(super) async fn closed(settings: &str) -> (Cluster, usize) {
    let cluster = Cluster::start(3, settings).await;
    let leader = cluster.leader().await;
    cluster.wait_for(leader, "raises its level", |status| status.level >= 3).await;
    let mut logs = cluster.logs(leader);
    for log in ["orders/eu", "prices"] {
        create(&mut logs, log).await;
    }
    let principals = vec![
        principal("root", &[("admin", "*")]),
        principal("billing", &[("append,read", "orders/*")]),
        principal("guest", &[("read", "prices")]),
        principal("giver", &[("read,access", "*")]),
    ];
    let changed = change(&cluster, leader, "nobody", principals, &[]).await.expect("the first");
    assert_eq!(changed.unconfirmed_nodes, [0; 0]);
    // A node serves nobody before it has proven that its rules are the cluster's.
    for node in 0..3 {
        let began = std::time::Instant::now();
        loop {
            let name = "prices".to_owned();
            let request = by("root", DescribeLogRequest { name, consistency: None });
            match cluster.logs(node).describe_log(request).await {
                Ok(_) => break,
                Err(status) => assert!(began.elapsed() < TIMEOUT, "{status}"),
            }
            runtime::sleep(Duration::from_millis(20)).await;
        }
    }
    (cluster, leader)
}

fn append(log: &str) -> AppendRequest {
    AppendRequest { part: Some(part(log, &["v"], Default::default())), ..Default::default() }
}

#[tokio::test]
async fn rules_hold_for_each_part_of_a_request() {
    let (cluster, leader) = closed("groups = 2").await;
    let mut logs = cluster.logs(leader);
    let refuse = |result: Result<(), Status>| drop(refused(result, ErrorKind::NotAllowed));
    logs.append(by("billing", append("orders/eu"))).await.expect("it may");
    for log in ["prices", "orders", "orders-eu", "no/such/log"] {
        refuse(logs.append(by("billing", append(log))).await.map(drop));
        refuse(logs.read(by("billing", all(log, Level::Eventual))).await.map(drop));
        let tail = TailRequest { log: log.to_owned(), ..TailRequest::default() };
        refuse(logs.tail(by("billing", tail)).await.map(drop));
    }
    let parts = ["orders/eu", "prices"].map(|log| part(log, &["v"], Default::default()));
    let several = AppendMultiRequest { parts: parts.to_vec(), ..Default::default() };
    refuse(logs.append_multi(by("billing", several)).await.map(drop));
    let trim = TrimLogRequest { name: "orders/eu".to_owned(), ..TrimLogRequest::default() };
    refuse(logs.trim_log(by("billing", trim)).await.map(drop));
    let new = CreateLogRequest { name: "orders/us".to_owned(), ..CreateLogRequest::default() };
    refuse(logs.create_log(by("billing", new)).await.map(drop));
    refuse(
        cluster
            .admin(leader)
            .mark_digest(by("billing", MarkDigestRequest { group: 0 }))
            .await
            .map(drop),
    );

    // Streams: one request is refused, the others are not.
    let request =
        |tag, log| AppendStreamRequest { tag, append: Some(append(log)), redirect: false };
    let requests = tokio_stream::iter([request(1, "prices"), request(2, "orders/eu")]);
    let mut answers = logs.append_stream(by("billing", requests)).await.unwrap().into_inner();
    let first = answers.message().await.unwrap().unwrap().result.unwrap();
    assert!(
        matches!(&first, append_stream_response::Result::Error(e) if e.kind() == ErrorKind::NotAllowed),
        "{first:?}"
    );
    let second = answers.message().await.unwrap().unwrap().result.unwrap();
    assert!(matches!(second, append_stream_response::Result::Ok(_)), "{second:?}");
    let read = |tag, log: &str| TaggedRead {
        tag,
        read: Some(ReadRequest { ..all(log, Level::Eventual) }),
        ..TaggedRead::default()
    };
    let reads = ReadManyRequest { reads: vec![read(1, "prices"), read(2, "orders/eu")] };
    let mut answers =
        logs.read_many(by("billing", tokio_stream::iter([reads]))).await.unwrap().into_inner();
    let mut allowed = Vec::new();
    while let Some(message) = answers.message().await.unwrap() {
        for answer in message.answers {
            match answer.result.unwrap() {
                read_answer::Result::Ok(_) => allowed.push(answer.tag),
                read_answer::Result::Error(e) => assert_eq!(e.kind(), ErrorKind::NotAllowed),
                other => panic!("{other:?}"),
            }
        }
    }
    assert_eq!(allowed, [2]);

    // A list shows only what the caller may read, also page by page.
    for (name, visible) in [
        ("billing", &["orders/eu"][..]),
        ("guest", &["prices"]),
        ("root", &["_quorate/audit", "orders/eu", "prices"]),
    ] {
        let (mut found, mut token) = (Vec::new(), String::new());
        loop {
            let page = ListLogsRequest { page_size: 1, page_token: token, ..Default::default() };
            let page = logs.list_logs(by(name, page)).await.unwrap().into_inner();
            found.extend(page.logs.into_iter().map(|log| log.name));
            token = page.next_page;
            if token.is_empty() {
                break;
            }
            assert!(visible.contains(&&*token), "{name} learns of {token}");
        }
        assert_eq!(found, visible, "{name}");
    }
}

/// An exactly-once append needs the log's incarnation.
#[tokio::test]
async fn a_principal_that_may_append_can_describe_the_log_but_not_read_it() {
    let (cluster, leader) = closed("").await;
    let sender = principal("sender", &[("append", "prices")]);
    change(&cluster, leader, "root", vec![sender], &[]).await.expect("an administrator");
    let mut logs = cluster.logs(leader);
    let describe = |name: &str| DescribeLogRequest { name: name.to_owned(), consistency: None };
    let described = logs.describe_log(by("sender", describe("prices"))).await.expect("it may");
    assert!(described.into_inner().log.expect("a log").incarnation > 0);
    logs.append(by("sender", append("prices"))).await.expect("it may");
    refused(logs.describe_log(by("sender", describe("orders/eu"))).await, ErrorKind::NotAllowed);
    for (include_appendable, expected) in [(false, &[][..]), (true, &["prices"])] {
        let list = ListLogsRequest { include_appendable, ..Default::default() };
        let listed = logs.list_logs(by("sender", list)).await.unwrap().into_inner().logs;
        assert_eq!(listed.iter().map(|log| log.name.as_str()).collect::<Vec<_>>(), expected);
    }
    let read = logs.read(by("sender", all("prices", Level::Eventual))).await;
    refused(read.map(drop), ErrorKind::NotAllowed);
}

#[tokio::test]
async fn nobody_gives_itself_more_rights() {
    let (cluster, leader) = closed("").await;
    let try_it = async |caller, set, remove: &[&str]| {
        refused(change(&cluster, leader, caller, set, remove).await, ErrorKind::NotAllowed);
    };
    try_it("billing", vec![principal("billing", &[("admin", "*")])], &[]).await;
    try_it("giver", vec![principal("giver", &[("admin", "*")])], &[]).await;
    try_it("giver", vec![principal("new", &[("append", "prices")])], &[]).await;
    let open = ChangeAccessRequest { enforced: Some(false), ..ChangeAccessRequest::default() };
    refused(cluster.admin(leader).change_access(by("giver", open)).await, ErrorKind::NotAllowed);
    // A token of a more privileged principal amounts to its permissions.
    try_it("giver", vec![principal("root", &[("read", "*")])], &[]).await;
    try_it("giver", vec![], &["billing"]).await;
    // In two steps: through a new principal, and by taking over the token of somebody else.
    let helper = || principal("helper", &[("read,access", "*")]);
    change(&cluster, leader, "giver", vec![helper()], &[]).await.expect("it may do so itself");
    try_it("helper", vec![principal("giver", &[("read,append,access", "*")])], &[]).await;
    let tokens = principal("root", &[]).tokens;
    let thief = Principal { tokens, ..principal("thief", &[("read", "*")]) };
    let stolen = change(&cluster, leader, "giver", vec![thief], &[]).await;
    assert!(refused(stolen, ErrorKind::Invalid).message.contains("token"));
    change(&cluster, leader, "giver", vec![], &["helper"]).await.expect("it may do no more");
    let reader = vec![principal("reader", &[("read", "prices")])];
    change(&cluster, leader, "giver", reader, &[]).await.expect("it may read itself");
    let last = change(&cluster, leader, "root", vec![], &["root"]).await;
    refused(last, ErrorKind::Invalid);

    let explain = |name: &str, action: &str, log: &str| ExplainAccessRequest {
        name: name.to_owned(),
        action: action.to_owned(),
        log: log.to_owned(),
    };
    let mut admin = cluster.admin(leader);
    for (log, allowed) in [("orders/eu", true), ("prices", false)] {
        let request = by("root", explain("billing", "append", log));
        let answer = admin.explain_access(request).await.unwrap().into_inner();
        assert_eq!((answer.allowed, answer.rule.is_some()), (allowed, allowed), "{log}");
    }
    let table = admin.get_access(by("root", GetAccessRequest::default())).await.unwrap();
    let names: Vec<_> = table.into_inner().principals.into_iter().map(|p| p.name).collect();
    assert_eq!(names, ["billing", "giver", "guest", "reader", "root"]);
    // Each change is audited, with its author.
    let (records, _) = {
        let mut stream = cluster
            .logs(leader)
            .read(by("root", all("_quorate/audit", Level::Linearizable)))
            .await
            .unwrap()
            .into_inner();
        let mut records = Vec::new();
        while let Some(message) = stream.message().await.unwrap() {
            records.extend(message.batches.iter().flat_map(super::visible));
        }
        (records, ())
    };
    assert_eq!(records.len(), 4, "{records:?}");
    assert!(
        records[3].contains("\"by\":\"giver\"")
            && records[3].contains("reader")
            && records[3].contains("stored_bytes"),
        "{records:?}"
    );
}

#[tokio::test]
async fn a_revocation_ends_what_runs_and_holds_on_every_node() {
    let (cluster, leader) = closed("groups = 2").await;
    let tail = TailRequest { log: "orders/eu".to_owned(), ..TailRequest::default() };
    let mut tails = Vec::new();
    for node in 0..3 {
        let tail = cluster.logs(node).tail(by("billing", tail.clone())).await;
        tails.push(tail.expect("it may").into_inner());
    }
    let (requests, queue) = tokio::sync::mpsc::unbounded_channel();
    let queue = tokio_stream::wrappers::UnboundedReceiverStream::new(queue);
    let answers = cluster.logs(leader).append_stream(by("billing", queue)).await;
    let mut answers = answers.expect("it may").into_inner();
    let mut send = async || {
        let request =
            AppendStreamRequest { tag: 1, append: Some(append("orders/eu")), redirect: false };
        requests.send(request).expect("the stream is open");
        answers.message().await.unwrap().expect("an answer").result.expect("a result")
    };
    assert!(matches!(send().await, append_stream_response::Result::Ok(_)));
    let (reads, queue) = tokio::sync::mpsc::unbounded_channel();
    let queue = tokio_stream::wrappers::UnboundedReceiverStream::new(queue);
    let answers = cluster.logs(leader).read_many(by("billing", queue)).await;
    let mut answers = answers.expect("it may").into_inner();
    let mut read = async || {
        let read = Some(all("orders/eu", Level::Eventual));
        let read = TaggedRead { tag: 1, read, ..TaggedRead::default() };
        reads.send(ReadManyRequest { reads: vec![read] }).expect("the stream is open");
        let mut message = answers.message().await.unwrap().expect("an answer");
        message.answers.pop().and_then(|answer| answer.result).expect("a result")
    };
    assert!(matches!(read().await, read_answer::Result::Ok(_)));
    let done = change(&cluster, leader, "root", vec![], &["billing"]).await.expect("revoked");
    match send().await {
        append_stream_response::Result::Error(error) => {
            assert_eq!(error.kind(), ErrorKind::NotAuthenticated, "{error:?}");
        }
        other => panic!("{other:?}"),
    }
    match read().await {
        read_answer::Result::Error(error) => {
            assert_eq!(error.kind(), ErrorKind::NotAuthenticated, "{error:?}");
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(done.unconfirmed_nodes, [0; 0]);
    for node in 0..3 {
        let read = all("orders/eu", Level::Eventual);
        let read = cluster.logs(node).read(by("billing", read)).await.map(drop);
        refused(read, ErrorKind::NotAuthenticated);
    }
    let write = cluster.logs(leader).append(by("billing", append("orders/eu"))).await;
    refused(write, ErrorKind::NotAuthenticated);
    for mut tail in tails {
        let end = async {
            while tail.message().await?.is_some() {}
            Ok::<_, Status>(())
        };
        let end = runtime::timeout(TIMEOUT, end).await.expect("the tail ends");
        refused(end, ErrorKind::NotAuthenticated);
    }
}

/// A refusal is the same whatever the log is like, and whether it exists.
#[tokio::test]
async fn a_node_that_has_missed_a_change_does_not_show_its_principals() {
    let (cluster, proxies) = Cluster::start_behind(3, "", Proxy::start).await;
    let leader = cluster.leader().await;
    let behind = (leader + 1) % 3;
    cluster.wait_for(behind, "raises its level", |status| status.level >= 3).await;
    proxies[behind].cut().await;
    let add = ChangeAccessRequest {
        set: vec![principal("shop", &[("read", "orders")])],
        enforced: Some(false),
        allow_partial: true,
        ..ChangeAccessRequest::default()
    };
    cluster.admin(cluster.leader().await).change_access(add).await.expect("a majority has it");

    let table = async || cluster.admin(behind).get_access(GetAccessRequest::default()).await;
    refused(table().await, ErrorKind::Unavailable);
    let question = ExplainAccessRequest {
        name: "shop".to_owned(),
        action: "read".to_owned(),
        log: "orders".to_owned(),
    };
    refused(cluster.admin(behind).explain_access(question).await, ErrorKind::Unavailable);
    let mut archiver = CopyServiceClient::connect(cluster.url(behind)).await.expect("it runs");
    let rules = InspectRequest { patterns: Vec::new(), with_rules: true };
    refused(archiver.inspect(rules).await, ErrorKind::Unavailable);

    proxies[behind].reconnect();
    let table = until(TIMEOUT, table).await.expect("it catches up").into_inner();
    assert_eq!(table.principals.len(), 1);
}

#[tokio::test]
async fn a_refusal_tells_nothing_about_the_log() {
    let (cluster, leader) = closed("").await;
    let mut logs = cluster.logs(leader);
    let producer = Some(Producer { id: vec![7; 16].into(), sequence: 0, counts_records: None });
    let known = AppendConditions { producer, ..AppendConditions::default() };
    let request = |log: &str, conditions: &AppendConditions| AppendRequest {
        part: Some(part(log, &["v"], conditions.clone())),
        ..Default::default()
    };
    logs.append(by("root", request("prices", &known))).await.expect("the administrator");
    let again = logs.append(by("root", request("prices", &known))).await.expect("a repetition");
    assert!(again.into_inner().part.expect("a part").deduplicated);

    let mut refusals = Vec::new();
    for log in ["prices", "nowhere"] {
        let mut add = |status: Result<(), Status>| {
            let refusal: ErrorDetail = refused(status, ErrorKind::NotAllowed);
            // These two repeat the name that the caller has sent.
            let message = refusal.message.replace(log, "");
            let rule = refusal.rule.replace(log, "");
            refusals.push((log, ErrorDetail { message, rule, ..refusal }));
        };
        let wrong_offset = AppendConditions { expected_offset: Some(9), ..Default::default() };
        let old_epoch = AppendConditions { writer_epoch: Some(1), ..Default::default() };
        let recreated = AppendConditions { incarnation: Some(1), ..Default::default() };
        for conditions in [&known, &wrong_offset, &old_epoch, &recreated] {
            add(logs.append(by("billing", request(log, conditions))).await.map(drop));
        }
        // Old records and new ones, and a tail that goes on where another has ended.
        for from in [From::Offset(0), From::Offset(99), From::Last(1), From::TimestampMs(1)] {
            let from = Some(ReadFrom { from: Some(from) });
            let read = ReadRequest { from, ..all(log, Level::Eventual) };
            add(logs.read(by("billing", read)).await.map(drop));
            let incarnation = Some(1);
            let log = log.to_owned();
            let tail = TailRequest { log, from, incarnation, ..TailRequest::default() };
            add(logs.tail(by("billing", tail)).await.map(drop));
        }
    }
    let (first, second) = refusals.split_at(refusals.len() / 2);
    assert_eq!(first.len(), 12);
    for ((_, first), (_, second)) in first.iter().zip(second) {
        assert_eq!(first, second);
    }
}

#[tokio::test]
async fn a_rule_is_about_a_name_or_what_is_below_a_border() {
    let (cluster, leader) = closed("").await;
    for bad in ["a*", "*a", "a/*/b", "**", ""] {
        let rules = vec![principal("wild", &[("read", bad)])];
        refused(change(&cluster, leader, "root", rules, &[]).await, ErrorKind::Invalid);
    }
    let rules = vec![principal("p", &[("create", "a"), ("create", "b/*")])];
    change(&cluster, leader, "root", rules, &[]).await.expect("the administrator");
    for (name, allowed) in
        [("a", true), ("ab", false), ("a/b", false), ("b", false), ("bb", false), ("b/b", true)]
    {
        let new = CreateLogRequest { name: name.to_owned(), ..CreateLogRequest::default() };
        let created = cluster.logs(leader).create_log(by("p", new)).await.map(drop);
        match allowed {
            true => created.expect(name),
            false => drop(refused(created, ErrorKind::NotAllowed)),
        }
    }
    // No log has a name that would be a pattern.
    let new = CreateLogRequest { name: "b/*".to_owned(), ..CreateLogRequest::default() };
    refused(cluster.logs(leader).create_log(by("root", new)).await, ErrorKind::Invalid);
}

#[tokio::test]
async fn open_ports_are_reported_for_as_long_as_they_are_open() {
    let cluster = Cluster::start(1, "").await;
    cluster.wait_for(0, "raises its level", |status| status.level >= 3).await;
    let ports = async |request: Request<StatusRequest>| {
        let status = cluster.admin(0).status(request).await.unwrap().into_inner();
        let name = |port: OpenPort| (port.port, port.plaintext, port.anonymous);
        status.open_ports.into_iter().map(name).collect::<Vec<_>>()
    };
    let wanted = |anonymous| {
        [("client", true, anonymous), ("peer", true, false), ("http", true, false)]
            .map(|(port, plaintext, anonymous)| (port.to_owned(), plaintext, anonymous))
    };
    assert_eq!(ports(Request::new(StatusRequest {})).await, wanted(true));
    assert_eq!(cluster.metric(0, "quorate_port_open{port=\"client\"}").await, 1.0);
    let logged = async |line: &str| {
        let look = async || if cluster.log(0).contains(line) { Ok(()) } else { Err(line) };
        until(TIMEOUT, look).await.expect("a log line");
    };
    logged("client (no TLS, no principals), peer (no TLS), http (no TLS)").await;
    let root = vec![principal("root", &[("admin", "*")])];
    change(&cluster, 0, "nobody", root, &[]).await.expect("the first");
    // The node serves nobody before it has proven that its rules are the cluster's.
    let served = async || cluster.admin(0).status(by("root", StatusRequest {})).await.map(drop);
    until(TIMEOUT, served).await.expect("the administrator");
    assert_eq!(ports(by("root", StatusRequest {})).await, wanted(false));
    logged("client (no TLS), peer (no TLS), http (no TLS)").await;
}

/// Neither does the command line: `quorate access token` is the only one that prints a token.
#[tokio::test]
async fn no_node_shows_a_token() {
    let settings = "[log_output]\nlevel = \"debug\"\n[log]\nsegment_mb = 16";
    let (cluster, leader) = closed(settings).await;
    let mut texts = Vec::new();
    for caller in ["root", "billing", "nobody"] {
        let appended = cluster.logs(leader).append(by(caller, append("prices"))).await;
        texts.push(format!("{appended:?}"));
    }
    let table = cluster.admin(leader).get_access(by("root", GetAccessRequest::default())).await;
    texts.push(format!("{:?}", table.expect("the administrator").into_inner()));
    for n in 0..3 {
        texts.push(cluster.get(n, "/metrics").await.1);
        texts.push(cluster.log(n));
        let process = format!("/proc/{}", cluster.process(n).id().expect("it runs"));
        for file in ["cmdline", "environ"] {
            let bytes = fs::read(format!("{process}/{file}")).expect("it runs");
            texts.push(String::from_utf8_lossy(&bytes).into_owned());
        }
        let found =
            Command::new("grep").args(["-rlF", "token of "]).arg(cluster.data_dir(n)).output();
        let found = found.expect("grep runs");
        assert_eq!(found.status.code(), Some(1), "files with a token: {found:?}");
    }
    for text in texts {
        assert!(!text.contains("token of "), "{text}");
    }
}

/// Others change the rules meanwhile, as fast as they can.
async fn append_while_rules_change(changes: usize) {
    let (cluster, leader) = closed("groups = 2").await;
    let token = AccessToken::generate();
    let mut busy = principal("busy", &[("append,read", "orders/*")]);
    busy.tokens[0].sha256 = token.sha256().to_vec().into();
    change(&cluster, leader, "root", vec![busy], &[]).await.expect("the administrator");
    let client = Client::builder()
        .endpoints((0..3).map(|n| cluster.url(n)))
        .token(token.secret())
        .request_timeout(TIMEOUT)
        .build()
        .expect("good settings");
    let done = Arc::new(AtomicBool::new(false));
    let work = (0..4).map(|_| {
        let (client, done) = (client.clone(), done.clone());
        runtime::spawn(async move {
            let mut calls = 0_u64;
            while !done.load(Ordering::Relaxed) {
                client.append("orders/eu", ["v"]).await?;
                client.read("orders/eu").last(1).open().await?.collect().await?;
                calls += 1;
            }
            Ok::<_, quorate_client::Error>(calls)
        })
    });
    let work: Vec<_> = work.collect();
    for n in 0..changes {
        let (name, log) = (format!("other-{}", n % 50), format!("logs/{n}"));
        let set = vec![principal(&name, &[("read,append", log.as_str()), ("fence", "orders/*")])];
        let removed = format!("other-{}", (n + 25) % 50);
        let changed = change(&cluster, leader, "root", set, &[&removed]).await;
        assert_eq!(changed.expect("the administrator").unconfirmed_nodes, [0; 0], "change {n}");
    }
    done.store(true, Ordering::Relaxed);
    for calls in futures::future::join_all(work).await {
        let calls = calls.expect("no panic").expect("no call fails");
        assert!(calls > 0, "nothing was appended meanwhile");
    }
}

/// `RULE_CHANGES=1000` makes so many.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_rules_fail_nobody_elses_call() {
    let changes = std::env::var("RULE_CHANGES").ok();
    append_while_rules_change(changes.map_or(40, |n| n.parse().expect("a number"))).await;
}

#[tokio::test]
async fn a_node_makes_an_administrator_if_its_disk_asks_for_it() {
    let (mut cluster, leader) = closed("groups = 2").await;
    // It has to become the leader first.
    let node = (leader + 1) % 3;
    let grant = |name: &str| -> Output {
        let mut command = quorate_local::program::command(env!("CARGO_BIN_EXE_quorate-node"));
        let config = cluster.data_dir(node).with_extension("toml");
        command.arg("--config").arg(config).args(["--grant-admin", name]);
        command.output().expect("the program runs")
    };
    assert_eq!(grant("not a name").status.code(), Some(78));
    let granted = grant("rescue");
    assert!(granted.status.success(), "{granted:?}");
    let token = String::from_utf8(granted.stdout).expect("a token");
    let request = cluster.data_dir(node).join("grant-admin.json");
    assert!(request.exists());

    cluster.stop(node).await;
    cluster.run(node);
    let table = async || {
        let mut request = Request::new(GetAccessRequest::default());
        let header = format!("Bearer {}", token.trim()).parse().expect("a header");
        request.metadata_mut().insert("authorization", header);
        cluster.admin(node).get_access(request).await.map(tonic::Response::into_inner)
    };
    let table = until(TIMEOUT, table).await.expect("it is an administrator");
    assert_eq!(table.caller, "rescue");
    // Everybody else is as before.
    assert_eq!(table.principals.len(), 5);
    let gone = async || if request.exists() { Err("it is there") } else { Ok(()) };
    until(TIMEOUT, gone).await.expect("the request is removed");
    let read = all("_quorate/audit", Level::Linearizable);
    let mut stream = cluster.logs(node).read(by("root", read)).await.unwrap().into_inner();
    let mut last = String::new();
    while let Some(message) = stream.message().await.unwrap() {
        last = message.batches.iter().flat_map(super::visible).last().unwrap_or(last);
    }
    let by = format!("\"by\":\"quorate-node --grant-admin on node {}\"", node + 1);
    assert!(last.contains(&by) && last.contains("rescue"), "{last}");
}
