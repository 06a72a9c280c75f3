//! `quorate-bench security`: the rate of appends to an open cluster, to one with a thousand principals,
//! and to one with TLS, in turns.

use std::{fs, path::Path, time::Duration};

use quorate_client::{
    AccessRule, AccessToken, ChangeAccessRequest, Client, Endpoint, Principal, TokenHash,
};
use quorate_kit::{exit::Failure, output::Output};
use quorate_local::until;
use quorate_tls::{
    authority::{Authority, Wanted},
    identity::Identity,
};
use uuid::Uuid;

use super::{
    data::Data,
    local_cluster::{Cluster, REQUEST_TIMEOUT},
    profiles::Profiles,
    turns::{Rounds, Side, paused_in_turns},
};
use crate::args::{LocalClusterArgs, SecurityArgs};

const LOG: &str = "security";
/// Principals with as many rules each as a program usually has.
const PRINCIPALS: usize = 1000;
/// In one request.
const AT_A_TIME: usize = 100;
/// For adding the principals.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The certificates' life.
const DAYS: u32 = 2;

/// Runs the measurement.
///
/// # Errors
/// The nodes can't be started, or an append fails.
pub async fn run(args: &SecurityArgs, output: Output) -> Result<(), Failure> {
    let certificates = Data::make(&args.cluster.data, "certificates")?;
    let nodes = paused_in_turns(&args.cluster, 3);
    let sides = [
        open(&nodes).await?,
        with_principals(&nodes).await?,
        with_tls(&nodes, certificates.path()).await?,
    ];
    let mut rounds = Rounds::new();
    rounds.measure(&args.turns, &sides, output, |_| std::future::pending()).await?;
    let report = rounds.compare(&args.turns);
    Profiles::of(&args.cluster).answer(output, &report, || report.text())
}

async fn open(args: &LocalClusterArgs) -> Result<Side, Failure> {
    let cluster = Cluster::start(args, "open").await?;
    cluster.client()?.create_log(LOG, false).await?;
    let client = Client::builder().endpoints(cluster.endpoints().iter().cloned());
    Ok(Side::new("open", cluster, client, LOG))
}

fn principal(name: String, rules: &[(&str, &str)], token: &AccessToken) -> Principal {
    let rule = |(action, logs): &(&str, &str)| AccessRule {
        actions: vec![(*action).to_owned()],
        logs: (*logs).to_owned(),
    };
    let token = TokenHash { sha256: token.sha256().to_vec().into(), expires_ms: u64::MAX };
    Principal {
        name,
        rules: rules.iter().map(rule).collect(),
        tokens: vec![token],
        ..Principal::default()
    }
}

/// The load's principal is one of many, and the last of its rules is the one that allows its appends.
async fn with_principals(args: &LocalClusterArgs) -> Result<Side, Failure> {
    let cluster = Cluster::start(args, "principals").await?;
    let (root, load) = (AccessToken::generate(), AccessToken::generate());
    let builder = Client::builder().endpoints(cluster.endpoints().iter().cloned());
    let client = builder.clone().request_timeout(REQUEST_TIMEOUT).token(root.secret()).build()?;
    client.create_log(LOG, false).await?;
    let leader = Endpoint::new(&cluster.endpoints()[cluster.leader(&client, LOG).await?])?;
    let rules = [("read", "prices/*"), ("append", "orders/*"), ("read", LOG), ("append", LOG)];
    let mut all = vec![
        principal("root".to_owned(), &[("admin", "*")], &root),
        principal("load".to_owned(), &rules, &load),
    ];
    let others = all.len()..PRINCIPALS;
    all.extend(others.map(|n| principal(format!("program-{n}"), &rules, &AccessToken::generate())));
    for set in all.chunks(AT_A_TIME) {
        let change = async || {
            let request = ChangeAccessRequest { set: set.to_vec(), ..Default::default() };
            client.admin(&leader).change_access(request).await
        };
        let changed = until(TIMEOUT, change).await;
        changed.map_err(|why| Failure::refused(format!("can't add the principals: {why}")))?;
    }
    Ok(Side::new("principals", cluster, builder.token(load.secret()), LOG))
}

/// Writes certificates and their `ca.pem` to `dir`, and returns the settings of nodes that use them.
pub(crate) fn tls_settings(dir: &Path) -> Result<[String; 5], Failure> {
    let cluster_id = Uuid::new_v4();
    issue(cluster_id, dir).map_err(|why| {
        Failure::refused(format!("can't make certificates in {}: {why}", dir.display()))
    })?;
    let file = |name: &str| dir.join(name).display().to_string();
    Ok([
        format!("cluster_id={cluster_id}"),
        // The benchmark prepares and watches its nodes without TLS.
        "listen.plaintext=allow".to_owned(),
        format!("tls.ca={}", file("ca.pem")),
        format!("tls.certificate={}", file("node-{id}.pem")),
        format!("tls.key={}", file("node-{id}.key")),
    ])
}

async fn with_tls(args: &LocalClusterArgs, dir: &Path) -> Result<Side, Failure> {
    let mut args = args.clone();
    args.settings.extend(tls_settings(dir)?);
    let cluster = Cluster::start(&args, "tls").await?;
    let secure = cluster.endpoints().iter().map(|url| url.replace("http://", "https://"));
    let client = Client::builder().endpoints(secure).ca_file(dir.join("ca.pem"));
    client.clone().request_timeout(REQUEST_TIMEOUT).build()?.create_log(LOG, false).await?;
    Ok(Side::new("tls", cluster, client, LOG))
}

/// Writes the certificates of three nodes.
fn issue(cluster: Uuid, dir: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let made = Authority::create(cluster, DAYS)?;
    let authority = Authority::open(&made)?;
    fs::write(dir.join("ca.pem"), &made.certificate)?;
    for id in 1..=3 {
        let identity = Identity::Node { cluster, id };
        let wanted = Wanted { identity, addresses: vec!["127.0.0.1".to_owned()], days: DAYS };
        let node = authority.issue(&wanted)?;
        fs::write(dir.join(format!("node-{id}.pem")), node.certificate)?;
        fs::write(dir.join(format!("node-{id}.key")), node.key)?;
    }
    Ok(())
}
