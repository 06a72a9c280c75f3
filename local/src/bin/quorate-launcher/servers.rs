//! The nodes and other servers of one cluster, and the requests that control them.

use std::{collections::BTreeMap, fs, io, process::Command, time::Duration};

use quorate_local::{Builder, Machine, Process, metrics, program, until};

use crate::options::Options;

/// The limit of each wait. It only keeps a broken run from hanging.
const TIMEOUT: Duration = Duration::from_secs(180);
/// An error has this many lines of the server's log.
const LAST_LINES: usize = 20;

/// Dropping this kills all servers.
pub struct Servers {
    // The servers are dropped first, because the cluster reserves their ports.
    by_name: BTreeMap<String, Server>,
    cluster: Builder,
    options: Options,
}

struct Server {
    kind: Kind,
    process: Process,
}

enum Kind {
    Node(Box<Machine>),
    Added { program: String, arguments: Vec<String> },
}

impl Servers {
    /// Writes the nodes' configurations once, so that the caller can edit them before a start.
    pub fn configure(options: Options) -> io::Result<Self> {
        let cluster = options.cluster()?;
        cluster.write_all()?;
        // Without nodes, nothing has created the folder.
        fs::create_dir_all(&options.folder)?;
        let mut by_name = BTreeMap::new();
        for machine in &cluster.machines {
            let kind = Kind::Node(Box::new(machine.clone()));
            let name = format!("node{}", machine.node.id);
            by_name.insert(name, Server { kind, process: machine.process() });
        }
        Ok(Self { by_name, cluster, options })
    }

    /// Carries out a request, and returns its results.
    pub async fn answer(&mut self, request: &[&str]) -> io::Result<Vec<String>> {
        let nodes = self.cluster.machines.iter().map(|machine| &machine.node);
        match request {
            ["endpoints"] => return Ok(nodes.map(|node| node.client.clone()).collect()),
            ["advertised"] => return Ok(nodes.map(|node| node.advertise_client.clone()).collect()),
            ["leader"] => return Ok(vec![until(TIMEOUT, || self.leader()).await?.to_string()]),
            ["add", name, program, arguments @ ..] => self.add(name, program, arguments)?,
            ["start", name] => named(&mut self.by_name, name)?.start(&self.options)?,
            ["ready", name] => named(&mut self.by_name, name)?.wait_until_ready().await?,
            ["signal", name, number] => named(&mut self.by_name, name)?.signal(number)?,
            ["wait", name] => named(&mut self.by_name, name)?.wait_for_exit().await?,
            _ => return Err(io::Error::other("there is no such request; see --help")),
        }
        Ok(Vec::new())
    }

    fn add(&mut self, name: &str, program: &str, arguments: &[&str]) -> io::Result<()> {
        if self.by_name.contains_key(name) {
            return Err(io::Error::other("another server has this name"));
        }
        let arguments = arguments.iter().map(ToString::to_string).collect();
        let kind = Kind::Added { program: program.to_owned(), arguments };
        let process = Process::new(self.options.folder.join(format!("{name}.log")));
        self.by_name.insert(name.to_owned(), Server { kind, process });
        Ok(())
    }

    async fn leader(&self) -> io::Result<u64> {
        for server in self.by_name.values() {
            // A paused node accepts the connection, but never answers.
            if let Kind::Node(machine) = &server.kind
                && matches!(server.process.is_paused(), Ok(false))
                && probe(machine, "/leader?local=1").await.is_ok()
            {
                return Ok(machine.node.id);
            }
        }
        Err(io::Error::other("no node leads all groups"))
    }
}

impl Server {
    fn start(&mut self, options: &Options) -> io::Result<()> {
        if self.process.is_running() {
            return Ok(());
        }
        let mut command = self.command(options)?;
        command.current_dir(&options.folder);
        self.process.start(command)
    }

    fn command(&self, options: &Options) -> io::Result<Command> {
        match &self.kind {
            Kind::Node(machine) => {
                let mut command = machine.command()?;
                for setting in &options.settings {
                    command.arg("--set").arg(setting.replace("{id}", &machine.node.id.to_string()));
                }
                Ok(command)
            }
            Kind::Added { program, arguments } => {
                let mut command = program::command(options.programs.join(program));
                // The user's profile belongs to another cluster.
                command.args(arguments).env("QUORATE_PROFILE", "/dev/null");
                Ok(command)
            }
        }
    }

    async fn wait_until_ready(&self) -> io::Result<()> {
        let ready_or_down = async || match &self.kind {
            _ if !self.process.is_running() => Ok(()),
            Kind::Node(machine) => probe(machine, "/readyz").await,
            Kind::Added { .. } => {
                let output = self.process.output()?;
                let listens = output.lines().any(|line| line.starts_with("listening"));
                listens.then_some(()).ok_or_else(|| io::Error::other("it does not listen"))
            }
        };
        let problem = match until(TIMEOUT, ready_or_down).await {
            Ok(()) if self.process.is_running() => return Ok(()),
            Ok(()) => match self.process.exited() {
                Some(status) => format!("it has exited ({status})"),
                None => "it was not started".to_owned(),
            },
            Err(error) => error.to_string(),
        };
        Err(io::Error::other(format!("{problem}\n{}", self.process.last_lines(LAST_LINES))))
    }

    fn signal(&self, number: &str) -> io::Result<()> {
        match self.process.signal(number.parse().map_err(io::Error::other)?) {
            Err(_) if !self.process.is_running() => Ok(()),
            result => result,
        }
    }

    async fn wait_for_exit(&self) -> io::Result<()> {
        let exited = async || if self.process.is_running() { Err("it still runs") } else { Ok(()) };
        until(TIMEOUT, exited).await
    }
}

fn named<'a>(servers: &'a mut BTreeMap<String, Server>, name: &str) -> io::Result<&'a mut Server> {
    servers.get_mut(name).ok_or_else(|| io::Error::other("no server has this name"))
}

/// Fails unless the node's HTTP port answers with status 200.
async fn probe(machine: &Machine, path: &str) -> io::Result<()> {
    match metrics::get(&machine.node.http, path).await? {
        (200, _) => Ok(()),
        (status, body) => Err(io::Error::other(format!("HTTP status {status}: {body}"))),
    }
}
