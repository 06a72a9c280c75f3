//! Certificates and tokens that expire while they are in use.

use std::{
    collections::BTreeMap,
    fs,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_jepsen_core::ids::Node;
use quorate_local::{Deadline, metrics::Metrics};
use quorate_tls::authority::{Authority, Issued, Wanted};
use tokio::time::sleep;
use tonic::transport::Endpoint;

use super::{
    strike::{Effect, Strike},
    target::Target,
};
use crate::{
    finding::{Finding, Unhealthy},
    wait::{TIMEOUT, until_slowly},
    world::{cluster::Cluster, commands, disk::replace_file, node_api::NodeApi, topology::Service},
};

const SECOND: Duration = Duration::from_secs(1);

/// How long the expiring token is valid. Programs read its file once a second.
const TOKEN_LIFE: Duration = Duration::from_secs(2);

/// How long a service may take to make its next call.
const CALL_WITHIN: Duration = Duration::from_secs(10);

/// How long a restarted node usually needs until it can lead.
const RESTART_WITHIN: Duration = Duration::from_secs(6);

const REFUSED_CALLS: &str = "quorate_access_refused_total{why=\"not_authenticated\"}";

/// The exit code of `quorate access` if a change is made, but a node that is down can't confirm it.
const UNCONFIRMED: i32 = 3;

/// Lets a node's certificate expire, and renews it. Open connections outlast a certificate, unless
/// the node `restarts`.
pub(super) async fn expire_certificate(
    strike: &mut Strike<'_>,
    target: Target,
    restarts: bool,
) -> Result<Effect> {
    let site = strike.site.clone();
    let machine = strike.aim(target).await?.pop().context("no node can be hit")?;
    let node = machine.number;
    install_expiring(&site, node).await?;
    let has_alarm = async || {
        let alarms = site.api(node)?.status().await?.alarms;
        ensure!(alarms.iter().any(|alarm| alarm.name == "certificate_ended"), "it has {alarms:?}");
        Ok(())
    };
    let alarm = until_slowly("an alarm about an expired certificate", TIMEOUT, has_alarm).await;
    alarm.map_err(|why| Finding { name: "no-alarm", what: format!("n{node}: {why:#}") })?;
    let is_refused = async || match connect(&site, node).await {
        Err(why) if format!("{why:#}").contains("certificate: Expired") => Ok(()),
        Err(why) => Err(why),
        Ok(()) => bail!("n{node} has answered"),
    };
    let refusal = until_slowly("a client refuses the certificate", TIMEOUT, is_refused).await;
    refusal.map_err(|why| Finding { name: "expired-but-accepted", what: format!("{why:#}") })?;
    if restarts {
        machine.take_down(libc::SIGKILL).await?;
        machine.release()?;
        if target == Target::Leader && !strike.is_during_operation {
            offer_leadership(strike, node).await;
        }
    }
    strike.last().await;

    site.renew_certificate(node, &site.certificate_path(node), &site.own("ca.key")).await?;
    let is_accepted = async || {
        // An operator in a hurry doesn't wait until the node finds the files.
        if restarts {
            site.reload_certificates(node).await?;
        }
        connect(&site, node).await
    };
    let accepted = until_slowly("a client accepts the new certificate", TIMEOUT, is_accepted).await;
    accepted.map_err(|why| Finding { name: "certificates-refused", what: format!("{why:#}") })?;
    Ok(Effect::new(1, "certificates refused as expired"))
}

/// Makes a restarted node the leader again, as any election could. The cluster may refuse that.
async fn offer_leadership(strike: &Strike<'_>, node: Node) {
    let transfer = async || {
        let view = strike.site.view().await;
        let mut leader = strike.site.api(view.leader(strike.group)?.node)?;
        leader.transfer_leader(strike.group, Node(view.id(node)?)).await
    };
    if let Err(why) = until_slowly("returning the leadership", RESTART_WITHIN, transfer).await {
        strike.world.recorder.fault(format!("{why:#}"));
    }
}

/// Has a node load a certificate that is valid only until the end of the current second.
async fn install_expiring(site: &Cluster, node: Node) -> Result<()> {
    let old = site.certificate(node)?;
    let addresses = old.addresses.iter().map(ToString::to_string).chain(old.names).collect();
    let identity = old.identity.context("the certificate names no node")?;
    let wanted = Wanted { identity, addresses, days: 0 };
    let authority = Authority::open(&Issued {
        certificate: fs::read_to_string(site.own("ca.pem"))?,
        key: fs::read_to_string(site.own("ca.key"))?,
    })?;
    let file = site.certificate_path(node);
    let text = fs::read_to_string(&file)?;
    let (_, issuers) = text.split_once("-----END CERTIFICATE-----\n").context("it is not PEM")?;
    // A node refuses a certificate that has expired before it has read it, so this may be repeated.
    let install = async || {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
        sleep(SECOND.saturating_sub(Duration::new(0, now.subsec_nanos()))).await;
        let issued = authority.issue(&wanted)?;
        fs::write(file.with_extension("key"), issued.key)?;
        fs::write(&file, issued.certificate + issuers)?;
        site.reload_certificates(node).await
    };
    until_slowly("loading a certificate before it expires", TIMEOUT, install).await
}

/// Calls a node on a new connection.
async fn connect(site: &Cluster, node: Node) -> Result<()> {
    let endpoint = Endpoint::from_shared(site.url(node))?.connect_timeout(CALL_WITHIN);
    NodeApi::over(node, site.endpoints().connect(&endpoint)).status().await.map(drop)
}

/// Lets the token with which a service calls the nodes expire, and writes a new one to its file.
/// The manual asks for no restart.
pub(super) async fn expire_token(strike: &mut Strike<'_>, target: Target) -> Result<Effect> {
    let Target::Service(service, _) = target else { bail!("only services have tokens") };
    let principal = match service {
        // A gateway has a certificate, and passes the tokens of its clients on.
        Service::Kafka => "kafka-client",
        Service::Archiver | Service::Mirror => service.name(),
    };
    let name = format!("{principal}.token");
    let site = site_with(strike, &name)?;
    let file = site.own(&name);
    for machine in strike.world.machines_of(service) {
        machine.set_impaired(true);
        strike.trace.hit.push(machine.number);
    }
    // An operation may take the site down until the fault is healed, so the remedy is prepared first.
    let replacement = match access(&site, &["token", principal, "--valid", "1d"]).await {
        Ok(token) => token,
        Err(why) if strike.is_during_operation => {
            strike.last().await;
            return Ok(Effect { count: 0, what: format!("{why:#}") });
        }
        Err(why) => return Err(why),
    };
    let before = refused_calls(&site).await;
    let old = fs::read_to_string(&file)?;
    let life = format!("{}s", TOKEN_LIFE.as_secs());
    replace_file(&file, &access(&site, &["token", principal, "--valid", &life]).await?)?;
    let expiry = sleep(TOKEN_LIFE);
    // Open connections of Kafka's clients still have the old token.
    access(&site, &["revoke", principal, "--token", old.trim()]).await?;
    expiry.await;
    strike.last().await;

    let mut deadline = Deadline::after(CALL_WITHIN);
    let mut refused = 0;
    while refused == 0 && !deadline.has_passed() {
        sleep(SECOND / 4).await;
        for (node, count) in refused_calls(&site).await {
            refused += count.saturating_sub(before.get(&node).copied().unwrap_or_default());
        }
    }
    strike.trace.healing = Some(strike.world.recorder.moment());
    replace_file(&file, &replacement)?;
    Ok(Effect::new(refused, "calls refused"))
}

/// The site of the fault if its operator has this file, and otherwise the first that has it.
fn site_with(strike: &Strike<'_>, file: &str) -> Result<Arc<Cluster>> {
    let others = strike.world.sites().into_iter().map(|(_, site)| site);
    let mut sites = [strike.site.clone()].into_iter().chain(others);
    sites.find(|site| site.own(file).exists()).with_context(|| format!("no site has {file}"))
}

/// Runs `quorate access`, and returns what it has printed.
pub(super) async fn access(site: &Cluster, words: &[&str]) -> Result<String> {
    let mut command = site.cli(&["access"])?;
    command.args(words).args(["--timeout", "20s"]);
    let ended = commands::output(command).await?;
    let is_unconfirmed = ended.status.code() == Some(UNCONFIRMED) && !ended.stdout.is_empty();
    let complaint = String::from_utf8_lossy(&ended.stderr);
    let failure = Unhealthy(format!("`access {}`: {}", words[0], complaint.trim_end()));
    ensure!(ended.status.success() || is_unconfirmed, failure);
    Ok(String::from_utf8(ended.stdout)?)
}

/// How many calls each node has refused for their credentials. Nodes that are down are left out.
async fn refused_calls(site: &Cluster) -> BTreeMap<Node, u64> {
    let mut counts = BTreeMap::new();
    for node in site.running() {
        if let Ok(text) = commands::run(site.curl(node, "/metrics")).await {
            counts.insert(node, Metrics::parse(&text).get(REFUSED_CALLS) as u64);
        }
    }
    counts
}
