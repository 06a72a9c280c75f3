//! Starts Quorate.

use quorate_kit::{
    exit::Failure,
    local_config::{self, LocalArgs},
};
use quorate_local::relay::Relay;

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
    let arguments = LocalArgs {
        nodes: shape.nodes,
        dir: program.dir.clone(),
        groups: shape.groups,
        // A node's other two ports are 100 and 200 higher.
        base_port: program.ports(200 + shape.nodes + shape.spares)?,
        cluster_id: Some(uuid::Uuid::new_v4()),
        force: true,
    };
    let written = local_config::write(&arguments)?;
    // A spare's file lists the first members and the spares.
    let all = LocalArgs {
        nodes: shape.nodes + shape.spares,
        dir: program.dir.join("spares"),
        ..arguments
    };
    let more = (shape.spares > 0).then(|| local_config::write(&all)).transpose()?;
    let all = more.as_ref().unwrap_or(&written);
    let port = |id: u32| arguments.base_port + id as u16 - 1;
    let words = |(id, config): (u32, &std::path::Path)| {
        let mut words = vec!["--config".to_owned(), config.display().to_string()];
        let settings =
            shape.settings.iter().map(|setting| setting.replace("{id}", &id.to_string()));
        words.extend(settings.flat_map(|setting| ["--set".to_owned(), setting]));
        words.extend(shape.has_relay.then(|| Relay::arguments(port(id))).into_iter().flatten());
        words
    };
    let http = all.http().map(str::to_owned).collect();
    let mut access = Access { http, direct: all.endpoints.clone(), relay: None };
    if shape.has_relay {
        let relay = Relay::start(port(1), NODES).await;
        access.relay = Some(relay.map_err(|e| program.failed(&"its relay", &e))?);
        let direct = |id| format!("http://127.0.0.1:{}", Relay::direct_port(port(id)));
        access.direct = (1..=NODES.into()).map(direct).collect();
    }
    let configs = written.configs().chain(all.configs().skip(shape.nodes.into()));
    let arguments: Vec<Vec<String>> = (1..).zip(configs).map(words).collect();
    let mut nodes = program.start_all(&arguments[..shape.nodes.into()])?;
    let endpoints = written.endpoints;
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
