//! Starts Quorate.

use std::{io, path::Path};

use quorate_kit::{
    exit::Failure,
    local_config::{HTTP_PORT_ABOVE, PEER_PORT_ABOVE},
};
use quorate_local::{Builder, Machine, Membership, config::Node, relay::Relay};

use super::{Id, NODES, Program, Running};

/// The settings that are not the defaults.
#[derive(Clone, Debug)]
pub struct Shape {
    /// The number of groups.
    pub groups: u32,
    pub nodes: u16,
    /// Further nodes, which run but are no members yet.
    pub spares: u16,
    /// Settings as `KEY=VALUE`, for `quorate-node --set`; `{id}` is the node's.
    pub settings: Vec<String>,
    /// The nodes advertise the ports of a relay.
    pub has_relay: bool,
}

impl Shape {
    /// Three nodes with this many groups, and otherwise the defaults.
    #[must_use]
    pub fn groups(groups: u32) -> Self {
        Self { groups, nodes: NODES, spares: 0, settings: Vec::new(), has_relay: false }
    }
}

/// The ways to the nodes, in addition to their advertised addresses.
pub struct Access {
    /// Each node's address for HTTP, as `HOST:PORT`.
    pub http: Vec<String>,
    /// Each node's address for clients, without the relay.
    pub direct: Vec<String>,
    pub relay: Option<Relay>,
}

/// Starts the nodes.
///
/// # Errors
/// They don't become ready.
pub async fn start(program: &Program<'_>, shape: &Shape) -> Result<(Running, Access), Failure> {
    program.prepare()?;
    let mut version = program.version("--version")?;
    if let Some(profile) = crate::profiles::of_program(program.path) {
        version += &format!(" (profile {profile})");
    }
    let base_port = program.ports(HTTP_PORT_ABOVE + shape.nodes + shape.spares)?;
    let cluster = configure(&program.dir, shape, base_port)
        .map_err(|e| program.failed(&"its configuration", &e))?;
    let machines = &cluster.machines;
    let mut access = Access {
        http: machines.iter().map(|machine| machine.node.http.clone()).collect(),
        direct: machines.iter().map(|machine| format!("http://{}", machine.node.client)).collect(),
        relay: None,
    };
    if shape.has_relay {
        let relay = Relay::start(base_port, shape.nodes + shape.spares).await;
        access.relay = Some(relay.map_err(|e| program.failed(&"its relay", &e))?);
    }
    let arguments: Vec<_> = machines.iter().map(|machine| arguments(machine, shape)).collect();
    let mut nodes = program.start_all(&arguments[..shape.nodes.into()])?;
    let endpoints = cluster.endpoints();
    let client = quorate_client::Client::builder().endpoints(endpoints.iter().cloned()).build()?;
    program.ready(&nodes, || async { Ok(client.create_log("ready", true).await?) }).await?;
    client.delete_log("ready", None).await?;
    for (number, words) in (1..).zip(&arguments).skip(shape.nodes.into()) {
        nodes.push(program.start(number, words)?);
    }
    let (id, settings) = match shape.groups {
        1 => (Id::Quorate, "defaults, one group"),
        _ => (Id::QuorateGroups, "defaults, four groups"),
    };
    let running = Running {
        id,
        name: program.name,
        version,
        settings,
        acknowledges: "synced to disk by a majority",
        // The SDK finds the leader.
        writers: endpoints.clone(),
        endpoints,
        nodes,
        arguments,
    };
    Ok((running, access))
}

/// Writes the configurations, with the same distances between ports as `quorate config local`.
fn configure(dir: &Path, shape: &Shape, base_port: u16) -> io::Result<Builder> {
    // The nodes start in another directory, so their paths must be absolute.
    let dir = dir.canonicalize()?;
    if dir.to_str().is_none() {
        return Err(io::Error::other(format!("the path {} is not UTF-8", dir.display())));
    }
    let mut cluster = Builder::new(uuid::Uuid::new_v4(), dir);
    cluster.settings = format!("groups = {}", shape.groups);
    let spares = shape.nodes..shape.nodes + shape.spares;
    for index in 0..spares.end {
        let port = base_port + index;
        let ports = [port, port + PEER_PORT_ABOVE, port + HTTP_PORT_ABOVE];
        let mut node = Node::on_loopback(u64::from(index) + 1, ports);
        if shape.has_relay {
            node.client = format!("127.0.0.1:{}", Relay::direct_port(port));
        }
        let membership = match spares.contains(&index) {
            true => Membership::Later { also_lists: spares.clone().map(usize::from).collect() },
            false => Membership::First,
        };
        cluster.add(node, membership);
    }
    cluster.write_all()?;
    Ok(cluster)
}

/// A node's arguments. [`Program`] starts it, in the same way as the nodes of the other systems.
fn arguments(machine: &Machine, shape: &Shape) -> Vec<String> {
    let mut words = vec!["--config".to_owned(), machine.config.display().to_string()];
    for setting in &shape.settings {
        words.extend(["--set".to_owned(), setting.replace("{id}", &machine.node.id.to_string())]);
    }
    words
}
