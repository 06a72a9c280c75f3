//! Real nodes accept the JWTs of a provider on loopback. `api/access/logins/tests.rs` has each wrong claim.

use std::time::Duration;

use quorate_local::{
    issuer::{Algorithm, Issuer, Key},
    until,
};
use quorate_proto::{
    admin::v1::{GetAccessRequest, Login, Principal, StatusRequest, WhoAmIRequest, WhoAmIResponse},
    v1::{AppendRequest, CreateLogRequest, ErrorKind, ErrorReason, TailRequest},
};
use quorate_raft_node::runtime;
use tonic::{Request, Status};

use super::{
    access::{by, change, closed, principal},
    cluster::{Cluster, TIMEOUT, detail},
    part, refused,
};

const HOUR: Duration = Duration::from_secs(3600);

fn settings(issuer: &Issuer) -> String {
    format!("[auth]\nissuers = {}", issuer.setting(0))
}

fn with<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let header = format!("Bearer {token}").parse().expect("a header");
    request.metadata_mut().insert("authorization", header);
    request
}

fn login(issuer: &Issuer, subject: &str) -> Login {
    Login { issuer: issuer.url().to_owned(), claim: "sub".to_owned(), value: subject.to_owned() }
}

/// A principal that may use the orders, with a login for the subject `ann`.
fn with_login(issuer: &Issuer, name: &str) -> Principal {
    let mut principal = principal(name, &[("append,read", "orders/*")]);
    principal.add_login(login(issuer, "ann"), Login::NEVER_EXPIRES);
    principal
}

/// A closed cluster in which `ann` logs in as `pod`, and its leader.
async fn start(issuer: &Issuer) -> (Cluster, usize) {
    let (cluster, leader) = closed(&settings(issuer)).await;
    let add = async || change(&cluster, leader, "root", vec![with_login(issuer, "pod")], &[]).await;
    until(TIMEOUT, add).await.expect("the login is added");
    (cluster, leader)
}

async fn who(cluster: &Cluster, node: usize, token: &str) -> Result<WhoAmIResponse, Status> {
    Ok(cluster.admin(node).who_am_i(with(token, WhoAmIRequest {})).await?.into_inner())
}

async fn wait_for_alarm(cluster: &Cluster, node: usize, text: &str) {
    let has_alarm = async || {
        let status = cluster.admin(node).status(by("root", StatusRequest {})).await;
        let alarms = status.map_err(|why| why.to_string())?.into_inner().alarms;
        let is_raised =
            alarms.iter().any(|it| it.name == "logins_at_risk" && it.text.contains(text));
        is_raised.then_some(()).ok_or(format!("{alarms:?}"))
    };
    until(TIMEOUT, has_alarm).await.expect(text);
}

#[tokio::test]
async fn an_expiry_and_a_revocation_end_the_open_streams_of_a_jwt() {
    let issuer = Issuer::start().expect("a provider");
    let (cluster, leader) = start(&issuer).await;
    let token = issuer.token("ann", HOUR);
    let caller = who(&cluster, leader, &token).await.expect("it is valid");
    assert_eq!((caller.name.as_str(), caller.subject.as_str()), ("pod", "ann"));
    assert_eq!(caller.login, Some(login(&issuer, "ann")));
    assert!((3_500_000..=3_601_000).contains(&caller.expires_in_ms.expect("it expires")));
    let append = |log: &str| {
        let part = Some(part(log, &["v"], Default::default()));
        with(&token, AppendRequest { part, ..Default::default() })
    };
    cluster.logs(leader).append(append("orders/eu")).await.expect("it may");
    refused(cluster.logs(leader).append(append("prices")).await, ErrorKind::NotAllowed);

    let tail = async |token: &str| {
        let request = TailRequest { log: "orders/eu".to_owned(), ..TailRequest::default() };
        cluster.logs((leader + 1) % 3).tail(with(token, request)).await.map(|it| it.into_inner())
    };
    let end_of = async |mut tail: tonic::Streaming<_>| {
        let end = async {
            while tail.message().await?.is_some() {}
            Ok::<_, Status>(())
        };
        let end = runtime::timeout(TIMEOUT, end).await.expect("the tail ends");
        refused(end, ErrorKind::NotAuthenticated)
    };
    let lasting = tail(&token).await.expect("it may");
    let open = async || tail(&issuer.token("ann", Duration::from_secs(1))).await;
    let expiring = until(TIMEOUT, open).await.expect("it may");
    assert_eq!(end_of(expiring).await.reason(), ErrorReason::ExpiredToken);

    let revoked = principal("pod", &[("append,read", "orders/*")]);
    change(&cluster, leader, "root", vec![revoked], &[]).await.expect("revoked");
    assert!(end_of(lasting).await.message.contains("no principal has a login"));
    for node in 0..3 {
        refused(who(&cluster, node, &token).await, ErrorKind::NotAuthenticated);
        assert!(token.split('.').all(|part| !cluster.log(node).contains(part)));
    }
}

#[tokio::test]
async fn a_new_key_works_at_once_and_stored_keys_outlast_the_provider() {
    let issuer = Issuer::start().expect("a provider");
    let (mut cluster, leader) = start(&issuer).await;
    let node = (leader + 1) % 3;
    let old = issuer.token("ann", HOUR);
    who(&cluster, node, &old).await.expect("it is valid");
    let secret = issuer.rotate(Algorithm::Hs256);
    issuer.withdraw_old_keys();
    issuer.rotate(Algorithm::Rs256);
    let new = issuer.token("ann", HOUR);
    who(&cluster, node, &new).await.expect("the node fetches the key");
    let is_logged = async || {
        let log = cluster.log(node);
        let has_line = log.lines().any(|it| it.contains(&secret.id) && it.contains("is ignored"));
        has_line.then_some(()).ok_or(log)
    };
    until(TIMEOUT, is_logged).await.expect("the dropped key is named");
    assert!(who(&cluster, node, &old).await.is_err(), "its key is withdrawn");

    // Strangers get a final refusal, and can't cause many fetches. If a fetch begins just as the key is missed, the
    // refusal waits for the next one.
    let fetches = issuer.fetches();
    let foreign = || Key::new(Algorithm::Es256).sign(&issuer.claims("ann", HOUR));
    let stranger = foreign();
    let final_answer = async || match who(&cluster, leader, &stranger).await {
        Err(status) if detail(&status).kind() == ErrorKind::Unavailable => Err(status),
        answer => Ok(answer),
    };
    let answer = until(TIMEOUT, final_answer).await.expect("the node has sought the key");
    refused(answer, ErrorKind::NotAuthenticated);
    for _ in 0..5 {
        let mut request = with(&foreign(), WhoAmIRequest {});
        request.set_timeout(Duration::from_millis(200));
        assert!(cluster.admin(leader).who_am_i(request).await.is_err());
    }
    assert!(issuer.fetches() <= fetches + 3);

    let file = cluster.data_dir(node).join("issuer-test.json");
    let is_stored = async || match std::fs::read_to_string(&file) {
        Ok(text) if text.contains("RS256") => Ok(()),
        other => Err(format!("{other:?}")),
    };
    until(TIMEOUT, is_stored).await.expect("the new key is stored");
    issuer.set_down(true);
    cluster.kill(node);
    cluster.run(node);
    until(TIMEOUT, async || who(&cluster, node, &new).await).await.expect("it has the key");
    refused(who(&cluster, node, &foreign()).await, ErrorKind::Unavailable);
}

#[tokio::test]
async fn missing_keys_and_differing_issuers_raise_the_alarm() {
    let issuer = Issuer::start().expect("a provider");
    issuer.set_down(true);
    let (mut cluster, leader) = start(&issuer).await;
    let other = (leader + 1) % 3;
    cluster.kill(other);
    cluster.write_config(other, "");
    cluster.run(other);
    let token = issuer.token("ann", HOUR);
    let refusal = refused(who(&cluster, leader, &token).await, ErrorKind::Unavailable);
    assert!(refusal.message.contains("can't fetch the keys of issuer test"), "{refusal:?}");
    wait_for_alarm(&cluster, leader, "Logins of issuer test fail").await;
    issuer.set_down(false);
    wait_for_alarm(&cluster, leader, &format!("differ from those of node {}", other + 1)).await;
    until(TIMEOUT, async || who(&cluster, leader, &token).await).await.expect("it has the keys");
}

#[tokio::test]
async fn only_an_administrator_adds_a_login_and_no_other_change_drops_its_label() {
    let issuer = Issuer::start().expect("a provider");
    let (cluster, leader) = start(&issuer).await;
    let set = async |by: &str, new: Principal| change(&cluster, leader, by, vec![new], &[]).await;
    let mut guest = principal("guest", &[("read", "prices")]);
    guest.add_login(login(&issuer, "bob"), Login::NEVER_EXPIRES);
    refused(set("giver", guest.clone()).await, ErrorKind::NotAllowed);

    // The hash alone is no login.
    let bob = issuer.token("bob", HOUR);
    set("giver", Principal { logins: Vec::new(), ..guest.clone() }).await.expect("a token");
    refused(who(&cluster, leader, &bob).await, ErrorKind::NotAuthenticated);
    set("root", guest.clone()).await.expect("a login");

    // Programs of earlier releases send a principal back without labels.
    set("giver", Principal { logins: Vec::new(), ..guest.clone() }).await.expect("as it was");
    assert_eq!(who(&cluster, leader, &bob).await.expect("it is valid").name, "guest");
    let request = by("root", GetAccessRequest { name: "guest".to_owned() });
    let table = cluster.admin(leader).get_access(request).await.expect("it may").into_inner();
    assert_eq!(table.principals, [guest]);

    let taken = refused(set("root", with_login(&issuer, "other")).await, ErrorKind::Invalid);
    assert!(taken.message.contains("belongs to pod"), "{taken:?}");
    let without_token = Principal { logins: vec![login(&issuer, "eve")], ..principal("x", &[]) };
    refused(set("root", without_token).await, ErrorKind::Invalid);

    let other_claim = Login { claim: "email".to_owned(), ..login(&issuer, "eve") };
    let other_issuer = Login { issuer: "https://id.example".to_owned(), ..login(&issuer, "eve") };
    for dead in [other_claim, other_issuer] {
        let mut new = principal("x", &[("read", "prices")]);
        new.add_login(dead, Login::NEVER_EXPIRES);
        let refusal = refused(set("root", new).await, ErrorKind::Invalid);
        assert!(refusal.message.contains("could never match"), "{refusal:?}");
    }
}

#[tokio::test]
async fn a_prefix_may_end_with_a_dash_in_every_group() {
    let (cluster, leader) = closed("groups = 2").await;
    let team = principal("team", &[("create", "team-*")]);
    let add = async || change(&cluster, leader, "root", vec![team.clone()], &[]).await;
    until(TIMEOUT, add).await.expect("the login is added");
    let create =
        |name: &str| by("team", CreateLogRequest { name: name.into(), ..Default::default() });
    refused(cluster.logs(leader).create_log(create("teams")).await, ErrorKind::NotAllowed);
    for name in ["team-a", "team-b", "team-c", "team-d"] {
        let at_its_leader = async || {
            let mut refusals = Vec::new();
            for node in 0..3 {
                match cluster.logs(node).create_log(create(name)).await {
                    Ok(_) => return Ok(()),
                    Err(status) => refusals.push(status.to_string()),
                }
            }
            Err(refusals.join("; "))
        };
        until(TIMEOUT, at_its_leader).await.expect(name);
    }
}
