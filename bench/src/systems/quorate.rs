//! Starts Quorate.

use quorate_kit::{
    exit::Failure,
    local_config::{self, LocalArgs},
};

use super::{Id, NODES, Program, Running};

/// The settings that are not the defaults.
#[derive(Clone, Debug)]
pub struct Shape {
    /// The number of groups.
    pub groups: u32,
    /// Settings as `KEY=VALUE`, for `quorate-node --set`; `{id}` is the node's.
    pub settings: Vec<String>,
}

impl Shape {
    /// Three nodes with this many groups, and otherwise the defaults.
    #[must_use]
    pub fn groups(groups: u32) -> Self {
        Self { groups, settings: Vec::new() }
    }
}

/// The nodes' addresses for HTTP.
pub struct Http(Vec<String>);

impl Http {
    /// A node's address, as `HOST:PORT`.
    #[must_use]
    pub fn of(&self, node: usize) -> &str {
        &self.0[node]
    }
}

/// Starts the nodes.
///
/// # Errors
/// They don't become ready.
pub async fn start(program: &Program<'_>, shape: &Shape) -> Result<(Running, Http), Failure> {
    program.prepare()?;
    let mut version = program.version("--version")?;
    if let Some(profile) = crate::profiles::of_program(program.path) {
        version += &format!(" (profile {profile})");
    }
    let arguments = LocalArgs {
        nodes: NODES,
        dir: program.dir.clone(),
        groups: shape.groups,
        // A node's other two ports are 100 and 200 higher.
        base_port: program.ports(200 + NODES)?,
        cluster_id: None,
        force: true,
    };
    let written = local_config::write(&arguments)?;
    let words = |(id, config): (u32, &std::path::Path)| {
        let mut words = vec!["--config".to_owned(), config.display().to_string()];
        let settings =
            shape.settings.iter().map(|setting| setting.replace("{id}", &id.to_string()));
        words.extend(settings.flat_map(|setting| ["--set".to_owned(), setting]));
        words
    };
    let arguments: Vec<Vec<String>> = (1..).zip(written.configs()).map(words).collect();
    let nodes = program.start_all(&arguments)?;
    let http = Http(written.http().map(str::to_owned).collect());
    let endpoints = written.endpoints;
    let client = quorate_client::Client::builder().endpoints(endpoints.iter().cloned()).build()?;
    program.ready(&nodes, || async { Ok(client.create_log("ready", true).await?) }).await?;
    client.delete_log("ready", None).await?;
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
    Ok((running, http))
}
