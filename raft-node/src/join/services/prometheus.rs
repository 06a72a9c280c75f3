//! Writes a complete configuration for Prometheus next to the operator's, which it never changes.
//! The targets are in files of their own, because Prometheus notices changes of those without a reload.

use std::{
    collections::BTreeSet,
    fs,
    net::{TcpStream, ToSocketAddrs},
    ops::RangeInclusive,
    path::Path,
    thread,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    plan::{GATEWAY_METRICS_PORT, Site},
    system,
};
use crate::{
    join::{
        Failed,
        files::{AUTHORITY, Folder},
        ports::{HTTP, with_port},
    },
    member::host_of,
};

const DIR: &str = "/etc/prometheus";

/// The package's file, so that an upgrade brings the rules that fit the new metrics.
const RULES: &str = "/usr/share/quorate/quorate.rules.yml";

const CONFIGURATION: &str = include_str!("../../../../deploy/observe/prometheus.yml");

/// The units' ports for metrics: the gateway's, the archiver's, and those of eight mirrors.
const SERVICE_PORTS: RangeInclusive<u16> = GATEWAY_METRICS_PORT..=GATEWAY_METRICS_PORT + 9;

const CONNECT: Duration = Duration::from_secs(2);

/// An entry of Prometheus's file-based discovery.
#[derive(Serialize, Deserialize)]
struct Group {
    targets: BTreeSet<String>,
    labels: serde_json::Value,
}

pub(super) fn check() -> Result<(), Failed> {
    if Path::new(RULES).exists() {
        return Ok(());
    }
    Err(Failed::wrong(format!(
        "{RULES} is missing. The package quorate-server installs it; the tarball has it in observe/"
    )))
}

/// Returns lines for the terminal.
pub(super) fn configure(folder: &Folder, site: &Site, cluster: Uuid) -> Result<String, Failed> {
    let dir = Path::new(DIR);
    system::create_dir(dir, 0o755)?;
    let authority = folder.path(AUTHORITY);
    let authority = fs::read_to_string(&authority)
        .map_err(|why| Failed::wrong(format!("can't read {}: {why}", authority.display())))?;
    system::write_public(&dir.join("quorate-ca.pem"), &authority)?;

    let hosts: BTreeSet<String> = site.endpoints.iter().map(|node| host_of(node)).collect();
    let nodes: BTreeSet<String> = site.endpoints.iter().filter_map(|node| http_of(node)).collect();
    let services_file = dir.join("quorate-services.json");
    let earlier = fs::read_to_string(&services_file).unwrap_or_default();
    let mut services = still_members(&earlier, &hosts);
    services.extend(listening(&hosts));
    system::write_public(&dir.join("quorate-nodes.json"), &targets(&nodes, cluster))?;
    system::write_public(&services_file, &targets(&services, cluster))?;
    system::write_public(&dir.join("quorate.yml"), CONFIGURATION)?;

    let all: Vec<String> = nodes.into_iter().chain(services).collect();
    Ok(format!("{DIR}/quorate.yml makes Prometheus scrape {}", all.join(", ")))
}

/// The HTTP address of a node that `init` or `join` has configured.
pub(super) fn http_of(client: &str) -> Option<String> {
    let port: u16 = client.rsplit_once(':')?.1.parse().ok()?;
    Some(with_port(&host_of(client), port.checked_add(HTTP)?))
}

/// The targets in `earlier` that are on the members' machines. A service that is down at the moment
/// has to stay a target, or its alert would end.
pub(super) fn still_members(earlier: &str, hosts: &BTreeSet<String>) -> BTreeSet<String> {
    // A file that Prometheus couldn't read either is replaced.
    let groups: Vec<Group> = serde_json::from_str(earlier).unwrap_or_default();
    let targets = groups.into_iter().flat_map(|group| group.targets);
    targets.filter(|target| hosts.contains(&host_of(target))).collect()
}

/// The services' ports that accept connections on the members' machines.
fn listening(hosts: &BTreeSet<String>) -> Vec<String> {
    let accepts = |address: &str| {
        let mut resolved = address.to_socket_addrs().into_iter().flatten();
        resolved.any(|address| TcpStream::connect_timeout(&address, CONNECT).is_ok())
    };
    let mut found = Vec::new();
    for host in hosts {
        // All ports at once, because a firewall lets each attempt time out.
        thread::scope(|scope| {
            let attempts: Vec<_> = SERVICE_PORTS
                .map(|port| with_port(host, port))
                .map(|address| scope.spawn(move || accepts(&address).then_some(address)))
                .collect();
            for attempt in attempts {
                found.extend(attempt.join().expect("connecting doesn't panic"));
            }
        });
    }
    found
}

pub(super) fn targets(addresses: &BTreeSet<String>, cluster: Uuid) -> String {
    let short_id = &cluster.to_string()[..8];
    let labels = serde_json::json!({ "cluster": short_id });
    let groups = [Group { targets: addresses.clone(), labels }];
    serde_json::to_string_pretty(&groups).expect("strings can be serialized") + "\n"
}
