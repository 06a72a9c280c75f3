//! Every RPC of clients and operators refuses callers without permission: a table of requests, and one of
//! callers. A new RPC without a request here fails the test.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorate_proto::{
    admin::v1::{self as admin, StatusRequest},
    copy::v1::{self as copy, export_request::Step},
    v1::{
        self as wire, ErrorDetail, ErrorKind, append_stream_response::Result as Appended,
        read_answer::Result as ReadResult,
    },
};
use tonic::{Request, Status, client::Grpc, transport::Channel};

use super::{
    access::{by, change, closed, principal},
    cluster::detail,
    fuzz::{Raw, every_rpc},
    part,
};

/// A request for each RPC, about the log `prices` and about group 0.
pub(super) fn requests() -> BTreeMap<&'static str, Bytes> {
    fn row(rpc: &'static str, message: impl Message) -> (&'static str, Bytes) {
        (rpc, message.encode_to_vec().into())
    }
    let name = || "prices".to_owned();
    let part = || part("prices", &["v"], Default::default());
    let append = || wire::AppendRequest { part: Some(part()), ..Default::default() };
    let ack = || wire::Acknowledgement { log: name(), ..Default::default() };
    let read = || wire::ReadRequest { log: name(), ..Default::default() };
    let reads = vec![wire::TaggedRead { read: Some(read()), ..Default::default() }];
    let tail = || wire::TailRequest { log: name(), ..Default::default() };
    let tails = vec![wire::TaggedTail { tag: 1, tail: Some(tail()) }];
    let open = copy::Open {
        patterns: vec![name()],
        format_level: quorate_client::copy::FORMAT_LEVEL,
        ..Default::default()
    };
    let logs = vec![copy::LogCopy { name: name(), ..Default::default() }];
    let link =
        || Some(copy::LinkKey { name: "dr".to_owned(), id: 1, patterns: vec![name()], splits: 0 });
    BTreeMap::from([
        row("CreateLog", wire::CreateLogRequest { name: name(), ..Default::default() }),
        row("DescribeLog", wire::DescribeLogRequest { name: name(), ..Default::default() }),
        row("ListLogs", wire::ListLogsRequest::default()),
        row("TrimLog", wire::TrimLogRequest { name: name(), ..Default::default() }),
        row("DeleteLog", wire::DeleteLogRequest { name: name(), ..Default::default() }),
        row("Fence", wire::FenceRequest { log: name(), ..Default::default() }),
        row("SetReadLevel", wire::SetReadLevelRequest { name: name(), ..Default::default() }),
        row("SetRetention", wire::SetRetentionRequest { name: name(), ..Default::default() }),
        row("SetAttributes", wire::SetAttributesRequest { name: name(), ..Default::default() }),
        row("EndProducer", wire::EndProducerRequest { log: name(), ..Default::default() }),
        row("Append", append()),
        row(
            "AppendStream",
            wire::AppendStreamRequest { tag: 1, append: Some(append()), redirect: false },
        ),
        row("AppendMulti", wire::AppendMultiRequest { parts: vec![part()], ..Default::default() }),
        row("Claim", wire::ClaimRequest { log: name(), ..Default::default() }),
        row("Acknowledge", wire::AcknowledgeRequest { acknowledgement: Some(ack()) }),
        row("AssignPartition", wire::AssignPartitionRequest { log: name(), ..Default::default() }),
        row("DescribeCursors", wire::DescribeCursorsRequest { log: name(), ..Default::default() }),
        row("ListCursors", wire::ListCursorsRequest::default()),
        row("SetCursor", wire::SetCursorRequest { log: name(), ..Default::default() }),
        row("CommitCursor", wire::CommitCursorRequest { log: name(), ..Default::default() }),
        row("DeleteCursor", wire::DeleteCursorRequest { log: name(), ..Default::default() }),
        row("Read", read()),
        row("ReadMany", wire::ReadManyRequest { reads }),
        row("Tail", tail()),
        row("TailMany", wire::TailManyRequest { open: tails, ..Default::default() }),
        row("GetKeys", wire::GetKeysRequest { log: name(), ..Default::default() }),
        row("ScanTable", wire::ScanTableRequest { log: name(), ..Default::default() }),
        row("SetTableLimits", wire::SetTableLimitsRequest { name: name(), ..Default::default() }),
        row("DeleteRows", wire::DeleteRowsRequest { log: name(), ..Default::default() }),
        row("CreateTopic", wire::CreateTopicRequest { name: name(), ..Default::default() }),
        row("ChangeTopic", wire::ChangeTopicRequest { name: name(), ..Default::default() }),
        row("DeleteTopic", wire::DeleteTopicRequest { name: name(), ..Default::default() }),
        row("DescribeTopic", wire::DescribeTopicRequest { name: name(), ..Default::default() }),
        row("ListTopics", wire::ListTopicsRequest::default()),
        row("CreatePartition", wire::CreatePartitionRequest::default()),
        row("Export", copy::ExportRequest { step: Some(Step::Open(open)) }),
        row("Copy", copy::CopyRequest { logs, mirror: None }),
        row("ChangeLink", copy::ChangeLinkRequest { link: link(), ..Default::default() }),
        row("ListLinks", copy::ListLinksRequest::default()),
        row("ListForks", copy::ListForksRequest { link: link(), ..Default::default() }),
        row("Prove", copy::ProveRequest { link: link(), ..Default::default() }),
        row("ListRevocations", copy::ListRevocationsRequest { link: link(), ..Default::default() }),
        row(
            "CarryRevocations",
            copy::CarryRevocationsRequest { link: link(), ..Default::default() },
        ),
        row("ReportArchive", copy::ReportArchiveRequest::default()),
        row("HoldNewLogs", copy::HoldNewLogsRequest::default()),
        row("Inspect", copy::InspectRequest::default()),
        row("SetArchiveReads", copy::SetArchiveReadsRequest { name: name(), ..Default::default() }),
        row("Status", StatusRequest {}),
        row("Recent", admin::RecentRequest {}),
        row("Drain", admin::DrainRequest { end: true, ..Default::default() }),
        row("DrainMember", admin::DrainMemberRequest::default()),
        row("RecordDrain", admin::RecordDrainRequest::default()),
        row("ReserveNodeId", admin::ReserveNodeIdRequest::default()),
        row("PreferLeaders", admin::PreferLeadersRequest::default()),
        row("TransferLeader", admin::TransferLeaderRequest::default()),
        row("AddLearner", admin::AddLearnerRequest::default()),
        row("ChangeMembers", admin::ChangeMembersRequest::default()),
        row("SetMemberGoals", admin::SetMemberGoalsRequest::default()),
        row("GetMemberGoals", admin::GetMemberGoalsRequest::default()),
        row("AcceptTime", admin::AcceptTimeRequest::default()),
        row("RaiseLevel", admin::RaiseLevelRequest::default()),
        row("PlanSplits", admin::PlanSplitsRequest::default()),
        row("SplitGroup", admin::SplitGroupRequest::default()),
        row("GetPlacement", admin::GetPlacementRequest {}),
        row("ChangePlacement", admin::ChangePlacementRequest::default()),
        row("RestoreGroup", admin::RestoreGroupRequest::default()),
        row("GiveUpRecords", admin::GiveUpRecordsRequest { log: name(), ..Default::default() }),
        row("TriggerSnapshot", admin::TriggerSnapshotRequest::default()),
        row("MarkDigest", admin::MarkDigestRequest::default()),
        row("DigestAt", admin::DigestAtRequest::default()),
        row("GetAccess", admin::GetAccessRequest::default()),
        row("ChangeAccess", admin::ChangeAccessRequest::default()),
        row("ExplainAccess", admin::ExplainAccessRequest::default()),
        row("WhoAmI", admin::WhoAmIRequest {}),
        row("ReportService", admin::ReportServiceRequest { report: Some(Default::default()) }),
        row("Join", admin::JoinRequest::default()),
        row("JoinByName", admin::JoinByNameRequest::default()),
        row("BatchDigests", admin::BatchDigestsRequest { log: name(), ..Default::default() }),
    ])
}

/// The RPCs of clients and operators, as path and name. Peers have others.
pub(super) fn rpcs() -> Vec<(String, String)> {
    let paths = every_rpc().into_iter().filter(|path| !path.starts_with("/quorate.raft."));
    paths
        .map(|path| {
            let name = path.rsplit('/').next().expect("a path has parts").to_owned();
            (path, name)
        })
        .collect()
}

/// Calls an RPC, and returns why it was refused. A stream answers each request separately.
pub(super) async fn refusal(
    channel: Channel,
    path: &str,
    request: Request<Bytes>,
) -> Option<ErrorDetail> {
    let answer = async {
        let mut client = Grpc::new(channel);
        client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let stream = request.map(|message| tokio_stream::iter([message]));
        let path = path.parse().expect("a path");
        client.streaming(stream, path, Raw).await?.into_inner().message().await
    };
    let answer = match answer.await {
        Err(status) => return Some(detail(&status)),
        Ok(answer) => answer.unwrap_or_default(),
    };
    if path.ends_with("/AppendStream") {
        let answer = wire::AppendStreamResponse::decode(answer).expect("an answer");
        return match answer.result {
            Some(Appended::Error(detail)) => Some(detail),
            _ => None,
        };
    }
    if path.ends_with("/TailMany") {
        let answer = wire::TailManyResponse::decode(answer).expect("an answer").answers.pop();
        return match answer.and_then(|answer| answer.result) {
            Some(wire::tail_answer::Result::Error(detail)) => Some(detail),
            _ => None,
        };
    }
    if path.ends_with("/ReadMany") {
        let answer = wire::ReadManyResponse::decode(answer).expect("an answer").answers.pop();
        return match answer.and_then(|answer| answer.result) {
            Some(ReadResult::Error(detail)) => Some(detail),
            _ => None,
        };
    }
    None
}

pub(super) fn acting_for<T>(name: &str, mut request: Request<T>) -> Request<T> {
    request.metadata_mut().insert(quorate_proto::ACTING_FOR, name.parse().expect("a header"));
    request
}

#[tokio::test]
async fn a_delegate_has_the_other_principals_logs_and_no_power_over_the_cluster() {
    let (cluster, leader) = closed("").await;
    let gate = principal("gate", &[("delegate", "*"), ("create", "own")]);
    let till = principal("till", &[("create", "sales")]);
    change(&cluster, leader, "root", vec![gate, till], &[]).await.expect("the administrator");
    let call = async |other: &str, path: &str, message: Vec<u8>| {
        let request = acting_for(other, by("gate", Bytes::from(message)));
        refusal(cluster.channel_for(leader, path), path, request).await.map(|why| why.kind())
    };
    let create = async |other: &str, log: &str| {
        let request = wire::CreateLogRequest { name: log.to_owned(), ..Default::default() };
        call(other, "/quorate.v1.LogService/CreateLog", request.encode_to_vec()).await
    };
    let refused = Some(ErrorKind::NotAllowed);
    assert_eq!(create("till", "sales").await, None);
    assert_eq!(create("till", "own").await, refused);
    assert_eq!(create("nobody", "other").await, refused);
    assert_eq!(create("no name!", "own").await, Some(ErrorKind::NotAuthenticated));
    for rpc in ["ChangeAccess", "GetAccess", "RaiseLevel"] {
        let path = format!("/quorate.admin.v1.AdminService/{rpc}");
        assert_eq!(call("root", &path, Vec::new()).await, refused, "{rpc}");
    }

    let who = async |other: &str| {
        let request = acting_for(other, by("gate", admin::WhoAmIRequest {}));
        let answer = cluster.admin(leader).who_am_i(request).await;
        answer.map(|answer| (answer.get_ref().name.clone(), answer.get_ref().administrator)).ok()
    };
    assert_eq!(who("till").await, Some(("till".to_owned(), false)));
    assert_eq!(who("root").await, Some(("root".to_owned(), true)));
    assert_eq!(who("nobody").await, None);

    let request = acting_for("till", by("gate", admin::WhoAmIRequest {}));
    let answer = cluster.admin(leader).who_am_i(request).await.expect("till exists").into_inner();
    let rules = principal("till", &[("create", "sales")]).rules;
    assert_eq!(answer.rules, Some(admin::CallerRules { rules }));
}

#[tokio::test]
async fn a_viewer_is_served_only_by_rpcs_that_change_nothing() {
    let (cluster, leader) = closed("").await;
    let viewer = principal("viewer", &[("view", "prices")]);
    change(&cluster, leader, "root", vec![viewer], &[]).await.expect("the administrator");
    let mut requests = requests();
    let mut served = Vec::new();
    for (path, name) in rpcs().into_iter().filter(|(_, name)| !name.starts_with("Join")) {
        let message = requests.remove(&*name).unwrap_or_else(|| panic!("no request for {path}"));
        let channel = cluster.channel_for(leader, &path);
        let refusal = refusal(channel, &path, by("viewer", message)).await;
        if refusal.is_none_or(|refusal| refusal.kind() != ErrorKind::NotAllowed) {
            served.push(name);
        }
    }
    served.sort();
    let expected = [
        // It only says that the topic exists.
        "CreateTopic",
        "DescribeCursors",
        "DescribeLog",
        "DescribeTopic",
        "Export",
        "GetKeys",
        "ListCursors",
        "ListLinks",
        "ListLogs",
        "ListTopics",
        "Read",
        "ReadMany",
        // It changes only the caller's own entry in the list of services.
        "ReportService",
        "ScanTable",
        "Tail",
        "TailMany",
        "WhoAmI",
    ];
    assert_eq!(served, expected);
}

#[tokio::test]
async fn a_writer_may_delete_only_the_progress_of_transactions() {
    let (cluster, leader) = closed("").await;
    let writer = principal("writer", &[("create,append", "sales")]);
    change(&cluster, leader, "root", vec![writer], &[]).await.expect("the administrator");
    let create = wire::CreateLogRequest { name: "sales".to_owned(), ..Default::default() };
    cluster.logs(leader).create_log(by("writer", create)).await.expect("it may create the log");
    let delete = async |cursor: &str| {
        let (log, cursor) = ("sales".to_owned(), cursor.to_owned());
        let request = wire::DeleteCursorRequest { log, cursor, ..Default::default() };
        let answer = cluster.logs(leader).delete_cursor(by("writer", request)).await;
        answer.map(drop).map_err(|status| detail(&status).kind())
    };
    assert_eq!(delete("_progress.txn.7.1").await, Ok(()));
    for other in ["_progress.7", "_progress.txn", "kafka:g", "billing"] {
        assert_eq!(delete(other).await, Err(ErrorKind::NotAllowed), "{other}");
    }
}

#[tokio::test]
async fn every_rpc_refuses_callers_without_permission() {
    let (cluster, leader) = closed("").await;
    let everything = "read,append,fence,trim,create,delete,configure";
    let mut late = principal("late", &[("admin", "*")]);
    late.tokens[0].expires_ms = 1;
    let gone = principal("gone", &[("admin", "*")]);
    // Its log's name begins like the other's.
    let idle = principal("idle", &[(everything, "price"), (everything, "prices/*")]);
    change(&cluster, leader, "root", vec![late, gone, idle], &[]).await.expect("the administrator");
    change(&cluster, leader, "root", vec![], &["gone"]).await.expect("the administrator");

    let header = |text: &str| {
        let mut request = Request::new(());
        request.metadata_mut().insert("authorization", text.parse().expect("a header"));
        request
    };
    let (stranger, idle) = (ErrorKind::NotAuthenticated, ErrorKind::NotAllowed);
    let callers = [
        ("nobody", Request::new(()), stranger),
        ("a password", header("Basic cm9vdDpyb290"), stranger),
        ("no token", header("Bearer"), stranger),
        ("an unknown token", by("nobody", ()), stranger),
        ("an expired token", by("late", ()), stranger),
        ("a revoked token", by("gone", ()), stranger),
        ("without the permission", by("idle", ()), idle),
        ("no delegate", acting_for("root", by("idle", ())), idle),
    ];
    let mut requests = requests();
    for (path, name) in rpcs() {
        let message = requests.remove(&*name).unwrap_or_else(|| panic!("no request for {path}"));
        for (caller, request, wanted) in &callers {
            let (metadata, extensions) = (request.metadata().clone(), Default::default());
            let request = Request::from_parts(metadata, extensions, message.clone());
            let refusal = refusal(cluster.channel_for(leader, &path), &path, request).await;
            let wanted = match (&*name, *wanted) {
                // Nodes recognise each other by what everybody gets.
                ("Status", ErrorKind::NotAuthenticated) => None,
                // It is shorter for callers that may read less.
                (
                    "ListLogs" | "ListCursors" | "ListLinks" | "ListTopics",
                    ErrorKind::NotAllowed,
                ) if *caller != "no delegate" => None,
                ("WhoAmI" | "ReportService", ErrorKind::NotAllowed) if *caller != "no delegate" => {
                    None
                }
                // Neither is for principals: a join token decides, or the certificate of the new node.
                ("Join", _) => Some(ErrorKind::NotAuthenticated),
                ("JoinByName", _) => Some(ErrorKind::Invalid),
                (_, wanted) => Some(wanted),
            };
            assert_eq!(refusal.as_ref().map(|r| r.kind()), wanted, "{path}, {caller}: {refusal:?}");
            if let Some(refusal) = refusal {
                // Neither a leader nor an offset, a stamp or a limit.
                let ErrorDetail { kind, effect, retryable, message, .. } = refusal.clone();
                let bare = ErrorDetail { kind, effect, retryable, message, ..Default::default() };
                // The missing rule only repeats the caller's name and request.
                let ErrorDetail { reason, principal, rule, .. } = refusal.clone();
                assert_eq!(rule.is_empty(), !refusal.message.contains("no rule allows"), "{path}");
                let bare = ErrorDetail { reason, principal, rule, ..bare };
                assert_eq!(refusal, bare, "{path}, {caller}");
            }
        }
    }
    assert!(requests.is_empty(), "there is no such RPC: {requests:?}");

    let stranger = cluster.admin(leader).status(StatusRequest {}).await.unwrap().into_inner();
    assert!(stranger.node_id > 0 && stranger.groups.is_empty() && stranger.disk.is_none());
    assert!(stranger.open_ports.is_empty() && stranger.client_address.is_empty());
    let known = cluster.admin(leader).status(by("root", StatusRequest {})).await.unwrap();
    assert_eq!(known.into_inner().groups.len(), 1);
}

#[tokio::test]
async fn an_archiver_of_a_few_logs_cannot_displace_other_archives_or_read_the_rules() {
    let (cluster, leader) = closed("").await;
    let shop = principal("shop", &[("read,configure", "shop/*")]);
    change(&cluster, leader, "root", vec![shop], &[]).await.expect("the administrator");
    let call = async |caller: &str, rpc: &str, message: Vec<u8>| {
        let path = format!("/quorate.copy.v1.CopyService/{rpc}");
        let request = by(caller, Bytes::from(message));
        refusal(cluster.channel_for(leader, &path), &path, request).await.map(|why| why.kind())
    };
    let claim = async |caller: &str, number: u32, pattern: &str| {
        let name = format!("_archive.{number:08x}");
        let patterns = vec![pattern.to_owned()];
        let hold = copy::HoldNewLogsRequest {
            name: name.clone(),
            patterns: patterns.clone(),
            max_bytes: 1,
            ..Default::default()
        };
        let report =
            copy::ReportArchiveRequest { name, patterns, report: Some(Default::default()) };
        [
            call(caller, "HoldNewLogs", hold.encode_to_vec()).await,
            call(caller, "ReportArchive", report.encode_to_vec()).await,
        ]
    };
    assert_eq!(claim("root", 0, "*").await, [None; 2]);
    assert_eq!(claim("shop", 0, "shop/*").await, [Some(ErrorKind::NotAllowed); 2]);
    assert_eq!(claim("shop", 1, "prices").await, [Some(ErrorKind::NotAllowed); 2]);
    for number in 1..12 {
        assert_eq!(claim("shop", number, "shop/*").await, [None; 2]);
    }
    assert_eq!(claim("shop", 12, "shop/*").await, [Some(ErrorKind::Invalid); 2]);
    assert_eq!(claim("root", 12, "*").await, [None; 2]);
    let rules = copy::InspectRequest { patterns: vec!["shop/*".to_owned()], with_rules: true };
    assert_eq!(call("shop", "Inspect", rules.encode_to_vec()).await, Some(ErrorKind::NotAllowed));
}
