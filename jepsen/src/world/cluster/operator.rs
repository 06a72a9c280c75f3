//! The operator's own files and commands.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use anyhow::Result;
use quorate_client::Client;
use quorate_jepsen_core::ids::Node;
use quorate_tls::{
    UnixTime,
    connector::Connector,
    material::{Files, Material},
    session::{self, Oldest, Protocol, Wanted},
};

use super::Cluster;
use crate::world::{commands, disk::replace_file, needs::Need, programs::Program};

/// The folder of the operator's files, below that of the cluster.
pub(super) const FOLDER: &str = "operator";

impl Cluster {
    /// One of the operator's own files.
    #[must_use]
    pub fn own(&self, name: &str) -> PathBuf {
        self.dir.join(FOLDER).join(name)
    }

    /// The administrator's profile.
    #[must_use]
    pub fn profile(&self) -> PathBuf {
        self.own("profile.toml")
    }

    /// The URLs of the members.
    #[must_use]
    pub fn urls(&self) -> Vec<String> {
        self.nodes().into_iter().map(|node| self.url(node)).collect()
    }

    pub(super) fn write_profile(&self) -> Result<()> {
        replace_file(&self.profile(), &self.profile_text(&self.urls()))
    }

    /// The text of a profile for the administrator that names these nodes.
    #[must_use]
    pub fn profile_text(&self, urls: &[String]) -> String {
        let mut text = format!("endpoints = {urls:?}\n");
        if self.is_secured() {
            text += "ca = 'ca.pem'\ncertificate = 'client-root.pem'\nkey = 'client-root.key'\n";
        }
        text
    }

    /// Adds a principal with these rules, and returns a profile that names its token, `NAME.token`.
    /// A cluster without TLS has no principals, so there it is the administrator's profile.
    pub async fn add_principal(&self, name: &str, rules: &[&str]) -> Result<PathBuf> {
        if !self.is_secured() {
            return Ok(self.profile());
        }
        let mut add = self.cli(&["access", "add", name])?;
        add.args(rules.iter().flat_map(|rule| ["--allow", rule]));
        commands::run(add).await?;
        let token = self.run(&format!("access token {name} --valid 1d")).await?;
        fs::write(self.own(&format!("{name}.token")), token)?;
        let urls = self.urls();
        let text = format!("endpoints = {urls:?}\nca = 'ca.pem'\ntoken_file = '{name}.token'\n");
        let profile = self.own(&format!("{name}.toml"));
        fs::write(&profile, text)?;
        Ok(profile)
    }

    /// Connects to a secured cluster without a certificate, for calls that carry a token.
    #[must_use]
    pub fn connector_for_tokens(&self) -> Connector {
        connector_with(Files { authorities: self.own("ca.pem"), ..Files::default() })
    }

    /// A command of `quorate-node`.
    pub fn server(&self, words: &[&str]) -> Result<Command> {
        let mut command = self.rack.programs.command(Program::Node)?;
        command.args(words).env("HOME", &self.dir).env("NO_PROXY", "*");
        Ok(command)
    }

    /// A command of `quorate`, as the administrator.
    pub fn cli(&self, words: &[&str]) -> Result<Command> {
        let mut command = self.rack.programs.command(Program::Cli)?;
        command.args(words).env("QUORATE_PROFILE", self.profile()).env("NO_PROXY", "*");
        Ok(command)
    }

    /// Runs `quorate` with the words of this line. It has to succeed. Returns what it has printed.
    pub async fn run(&self, line: &str) -> Result<String> {
        commands::run(self.cli(&line.split(' ').collect::<Vec<_>>())?).await
    }

    /// Runs a command that has to succeed on a machine, and returns what it has printed. With
    /// [`Need::KilledCommands`], it is usually killed at a random step first.
    pub async fn run_twice(
        &self,
        node: Node,
        command: impl Fn() -> Result<Command>,
    ) -> Result<String> {
        let machine = self.machine(node);
        if self.rack.provides(Need::KilledCommands) && !self.state.lock().seed.one_in(4) {
            let whole = command()?;
            let killed = commands::killed(&whole, &mut self.state.lock().seed);
            let ended = machine.output_of(killed).await?;
            if ended.status.success() {
                return Ok(String::from_utf8(ended.stdout)?);
            }
        }
        machine.run(command()?).await
    }

    /// A client of the SDK, as the administrator. The checks name each partition's log on purpose.
    pub fn client(&self) -> Result<Client> {
        Ok(self.client_for_topics()?.single_logs())
    }

    /// The same, with which a topic's name means all its partitions.
    pub fn client_for_topics(&self) -> Result<Client> {
        // The last release's nodes can write a past.
        let is_released = self.rack.programs.folder.is_some();
        let mut builder =
            Client::builder().endpoints(self.urls()).allow_previous_release(is_released);
        if self.is_secured() {
            builder = builder.ca_file(self.own("ca.pem"));
            builder =
                builder.certificate_files(self.own("client-root.pem"), self.own("client-root.key"));
        }
        Ok(builder.build()?)
    }
}

/// Connects as the administrator, with the files in `dir` as they are then.
pub(super) fn connector(dir: &Path) -> Connector {
    let own = Some((dir.join("client-root.pem"), dir.join("client-root.key")));
    connector_with(Files { own, authorities: dir.join("ca.pem"), ..Files::default() })
}

fn connector_with(files: Files) -> Connector {
    Connector::new(Some(Arc::new(move || {
        let material = Material::load(&files, UnixTime::now()).map_err(|why| why.to_string())?;
        let config = session::client(&material, Wanted::AnyNode, Protocol::Http2, Oldest::Tls13);
        config.map(Arc::new).map_err(|why| why.to_string())
    })))
}
