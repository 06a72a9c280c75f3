//! A principal with limits is charged for the principals that it creates.

use std::time::{Duration, Instant};

use quorate_local::until;
use quorate_proto::{
    admin::v1::{CallerQuotas, GetAccessRequest, Principal, WhoAmIRequest},
    v1::{AppendRequest, CreateLogRequest, DeleteLogRequest, ErrorKind},
};
use quorate_state_machine::level::FormatLevel;
use tonic::Status;

use super::{
    access::{by, change, principal},
    cluster::{Cluster, detail},
    part, refused,
    splits::log_of,
};

const TIMEOUT: Duration = Duration::from_secs(30);
const DEPENDANTS: [&str; 2] = ["one", "two"];

fn maker(name: &str, limits: &Principal) -> Principal {
    let Principal { appends_per_s, stored_bytes, .. } = *limits;
    Principal { appends_per_s, stored_bytes, ..principal(name, &[("append,create,access", "*")]) }
}

async fn create(cluster: &Cluster, caller: &str, log: &str) {
    let request = CreateLogRequest { name: log.to_owned(), if_absent: true, ..Default::default() };
    let create = async || cluster.logs(0).create_log(by(caller, request.clone())).await;
    until(TIMEOUT, create).await.expect("a log");
}

async fn append(cluster: &Cluster, caller: &str, log: &str, bytes: usize) -> Result<(), Status> {
    let part = Some(part(log, &[&"x".repeat(bytes)], Default::default()));
    cluster.logs(0).append(by(caller, AppendRequest { part, ..Default::default() })).await.map(drop)
}

/// One node, on which `team` has created the [`DEPENDANTS`]. All have the same limits.
async fn team(groups: u32, limits: &Principal) -> Cluster {
    let cluster = Cluster::start(1, &format!("groups = {groups}")).await;
    cluster.wait_for(0, "raises its level", |status| status.level >= FormatLevel::FLOOR.0).await;
    let first = vec![principal("root", &[("admin", "*")]), maker("team", limits)];
    let add = async || change(&cluster, 0, "root", first.clone(), &[]).await;
    until(TIMEOUT, add).await.expect("all groups reach the level");
    create(&cluster, "root", "shared").await;
    let dependants = DEPENDANTS.map(|name| maker(name, limits)).to_vec();
    change(&cluster, 0, "team", dependants, &[]).await.expect("their limits are no higher");
    cluster
}

#[tokio::test]
async fn dependants_share_the_rate_of_their_sponsor_until_an_administrator_ends_that() {
    let limits = Principal { appends_per_s: Some(1), ..Principal::default() };
    let cluster = team(1, &limits).await;
    let began = Instant::now();
    let mut accepted = 0;
    for caller in ["one", "two", "team"] {
        match append(&cluster, caller, "shared", 1).await {
            Ok(()) => accepted += 1,
            Err(status) => assert!(status.message().starts_with("team has reached"), "{status}"),
        }
    }
    assert!((1..=1 + began.elapsed().as_secs()).contains(&accepted), "{accepted}");

    let quotas = async || {
        let answer = cluster.admin(0).who_am_i(by("one", WhoAmIRequest {})).await;
        answer.expect("it exists").into_inner().quotas.expect("they are always set")
    };
    // A program that does not know sponsors leaves them as they are.
    let unlimited = maker("one", &Principal::default());
    change(&cluster, 0, "root", vec![unlimited.clone()], &[]).await.expect("an administrator");
    let charged_to = "team".to_owned();
    let inherited = CallerQuotas { appends_per_s: Some(1), charged_to, ..CallerQuotas::default() };
    assert_eq!(quotas().await, inherited);

    let free = vec![Principal { sponsor: Some(String::new()), ..unlimited }];
    refused(change(&cluster, 0, "one", free.clone(), &[]).await, ErrorKind::NotAllowed);
    let why = refused(change(&cluster, 0, "one", vec![], &["team"]).await, ErrorKind::NotAllowed);
    assert!(why.message.contains("team is the sponsor of"), "{why:?}");
    change(&cluster, 0, "root", free, &[]).await.expect("an administrator");
    assert_eq!(quotas().await, CallerQuotas::default());
}

#[tokio::test]
async fn dependants_share_the_storage_of_their_sponsor_in_one_group_and_in_several() {
    for groups in [1, 2] {
        let limits = Principal { stored_bytes: Some(1_000_000), ..Principal::default() };
        let cluster = team(groups, &limits).await;
        let filled = "filled";
        let other = log_of(groups - 1, groups);
        create(&cluster, "one", filled).await;
        create(&cluster, "two", &other).await;
        append(&cluster, "one", filled, 999_950).await.expect("it fits");
        let request = by("root", GetAccessRequest { name: "team".to_owned() });
        let shown = cluster.admin(0).get_access(request).await.expect("it may").into_inner();
        assert!(shown.principals[0].stored_bytes_now > 999_950, "{shown:?}");

        let more = async || append(&cluster, "two", &other, 100).await;
        let refusal = until(TIMEOUT, async || more().await.err().ok_or("it is accepted")).await;
        let refusal = detail(&refusal.expect("the sponsor's quota is used up"));
        assert_eq!(refusal.kind(), ErrorKind::QuotaExceeded);
        assert!(refusal.message.starts_with("\"team\" stores"), "{refusal:?}");
        let delete = DeleteLogRequest { name: filled.to_owned(), ..Default::default() };
        cluster.logs(0).delete_log(by("root", delete)).await.expect("it may");
        until(TIMEOUT, more).await.expect("one dependant's deletion makes space for the other");
    }
}
