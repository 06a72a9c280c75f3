//! Describes a cluster, writes the configuration of its nodes, and starts them.
//!
//! Each step can be used without the next one. A caller that runs nodes in a network namespace, for
//! example, takes [`Machine::command`] and starts it there. This crate has no client, so the caller
//! also decides when the cluster is [ready](crate::ready()).

use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{Ports, Process, config::Node, program};

/// A cluster whose machines can be added and changed at any time. A change takes effect when the
/// machine's configuration is written and its node is started.
///
/// It holds the reservations of its ports, so it must outlive the nodes.
#[derive(Debug)]
pub struct Builder {
    /// The cluster's id, which is a UUID.
    pub id: String,
    /// Further lines of each configuration: keys of the top level first, then sections. `{id}`
    /// stands for the node's id.
    pub settings: String,
    /// Methods name a machine by its index in this list, which is independent of its node's id.
    pub machines: Vec<Machine>,
    dir: PathBuf,
    ports: Vec<Ports>,
}

/// Where and how one node runs.
#[derive(Clone, Debug)]
pub struct Machine {
    /// The node's id, and its listening and advertised addresses.
    pub node: Node,
    pub membership: Membership,
    pub data_dir: PathBuf,
    /// The configuration file.
    pub config: PathBuf,
    /// The file for the node's output.
    pub log: PathBuf,
    /// The server, if it is not [`program::node`].
    pub program: Option<PathBuf>,
    /// A program and its arguments that precede the server's command line, such as `strace -f`.
    pub wrapper: Vec<String>,
}

/// How a node becomes a member of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// The node is one of the first members, which list each other.
    First,
    /// An operator adds the node to the running cluster. It lists the first members, itself, and
    /// the machines with these indexes. If one of them has the node's id, the node takes its place.
    Later { also_lists: Vec<usize> },
    /// The node asks these client addresses to admit it, and gets its id from the cluster.
    ByName { name: String, join: Vec<String> },
}

impl Membership {
    /// A later node that lists only the first members and itself.
    pub const LATER: Self = Self::Later { also_lists: Vec::new() };
}

impl Builder {
    /// A cluster without machines. Their files will be in `dir`, unless they are given other paths.
    #[must_use]
    pub fn new(id: impl fmt::Display, dir: impl Into<PathBuf>) -> Self {
        Self {
            id: id.to_string(),
            settings: String::new(),
            machines: Vec::new(),
            dir: dir.into(),
            ports: Vec::new(),
        }
    }

    /// Adds a machine with explicit addresses. The first machine has the files `node1/`,
    /// `node1.toml` and `node1.log`, and so on.
    pub fn add(&mut self, node: Node, membership: Membership) -> &mut Machine {
        let index = self.machines.len();
        let data_dir = self.dir.join(format!("node{}", index + 1));
        self.machines.push(Machine {
            node,
            membership,
            config: data_dir.with_extension("toml"),
            log: data_dir.with_extension("log"),
            data_dir,
            program: None,
            wrapper: Vec::new(),
        });
        &mut self.machines[index]
    }

    /// Adds a machine with the next node id and with free ports on loopback.
    ///
    /// # Errors
    /// No ports are free.
    pub fn add_on_loopback(&mut self, membership: Membership) -> io::Result<&mut Machine> {
        let highest = self.machines.iter().map(|machine| machine.node.id).max();
        let node = Node::on_loopback(highest.unwrap_or(0) + 1, self.free_ports()?);
        Ok(self.add(node, membership))
    }

    /// Reserves ports on loopback, for a node or a proxy, until this is dropped.
    ///
    /// # Errors
    /// No ports are free.
    pub fn free_ports<const COUNT: usize>(&mut self) -> io::Result<[u16; COUNT]> {
        let ports = Ports::reserve(COUNT.try_into().map_err(io::Error::other)?)?;
        let first = ports.first();
        self.ports.push(ports);
        Ok(std::array::from_fn(|offset| first + offset as u16))
    }

    /// The text of a machine's configuration.
    #[must_use]
    pub fn config(&self, index: usize) -> String {
        self.config_with(index, &self.settings)
    }

    /// The text of a machine's configuration, with `settings` in place of the cluster's.
    #[must_use]
    pub fn config_with(&self, index: usize, settings: &str) -> String {
        let Machine { node, membership, data_dir, .. } = &self.machines[index];
        let settings = settings.replace("{id}", &node.id.to_string());
        let listed = match membership {
            Membership::First => self.listed_by(node, &[]),
            Membership::Later { also_lists } => self.listed_by(node, also_lists),
            Membership::ByName { name, join } => {
                return node.config_by_name(name, join, data_dir, &settings);
            }
        };
        node.config(&self.id, data_dir, &settings, &listed)
    }

    fn listed_by(&self, own: &Node, also: &[usize]) -> Vec<Node> {
        let mut listed = vec![own.clone()];
        for (index, other) in self.machines.iter().enumerate() {
            let is_known = other.membership == Membership::First || also.contains(&index);
            if is_known && other.node.id != own.id {
                listed.push(other.node.clone());
            }
        }
        listed.sort_by_key(|node| node.id);
        listed
    }

    /// Writes a machine's configuration.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn write(&self, index: usize) -> io::Result<()> {
        self.machines[index].write(&self.config(index))
    }

    /// Writes the configurations of all machines.
    ///
    /// # Errors
    /// A file can't be written.
    pub fn write_all(&self) -> io::Result<()> {
        (0..self.machines.len()).try_for_each(|index| self.write(index))
    }

    /// Writes all configurations and starts the first members, without waiting for them. Returns a
    /// process for each machine; those of later nodes don't run yet.
    ///
    /// # Errors
    /// A file can't be written, or a node can't be started. No node is left running.
    pub fn start(&self) -> io::Result<Vec<Process>> {
        self.write_all()?;
        let mut processes = Vec::new();
        for machine in &self.machines {
            let mut process = machine.process();
            if machine.membership == Membership::First {
                process.start(machine.command()?)?;
            }
            processes.push(process);
        }
        Ok(processes)
    }

    /// The URLs that the first members advertise to clients.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        let first = self.machines.iter().filter(|machine| machine.membership == Membership::First);
        first.map(|machine| format!("http://{}", machine.node.advertise_client)).collect()
    }
}

impl Machine {
    /// Writes `text` as its configuration, and creates the file's folder if necessary.
    ///
    /// # Errors
    /// The file can't be written. The message names it.
    pub fn write(&self, text: &str) -> io::Result<()> {
        let folder = self.config.parent().unwrap_or(Path::new("."));
        let written = fs::create_dir_all(folder).and_then(|()| fs::write(&self.config, text));
        written.map_err(|why| {
            io::Error::new(why.kind(), format!("can't write {}: {why}", self.config.display()))
        })
    }

    /// The command that runs the node. The caller may add arguments and environment variables.
    ///
    /// # Errors
    /// The machine names no program, and the default one is not built.
    pub fn command(&self) -> io::Result<Command> {
        let server = self.program.clone().map_or_else(program::node, Ok)?;
        let mut command = match self.wrapper.split_first() {
            None => program::command(server),
            Some((wrapper, arguments)) => {
                let mut command = program::command(wrapper);
                command.args(arguments).arg(server);
                command
            }
        };
        command.arg("--config").arg(&self.config);
        Ok(command)
    }

    /// A process that is not started yet, and that writes to the machine's log.
    #[must_use]
    pub fn process(&self) -> Process {
        Process::new(&self.log)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_later_nodes_list_later_nodes() -> io::Result<()> {
        let mut cluster = Builder::new("id", "/run");
        cluster.add_on_loopback(Membership::First)?;
        cluster.add_on_loopback(Membership::First)?;
        cluster.add_on_loopback(Membership::LATER)?;
        cluster.add_on_loopback(Membership::Later { also_lists: vec![2] })?;
        for (index, want) in ["12", "12", "123", "1234"].into_iter().enumerate() {
            let text = cluster.config(index);
            let ids: String = text.lines().filter_map(|line| line.strip_prefix("id = ")).collect();
            assert_eq!(ids, want, "{text}");
        }
        assert_eq!(cluster.endpoints().len(), 2);
        Ok(())
    }

    #[test]
    fn a_copy_of_a_node_takes_its_place_only_in_its_own_list() {
        let mut cluster = Builder::new("id", "/run");
        cluster.add(Node::on_loopback(1, [11, 12, 13]), Membership::First);
        cluster.add(Node::on_loopback(1, [21, 22, 23]), Membership::LATER);
        assert!(!cluster.config(0).contains(":22"));
        assert!(!cluster.config(1).contains(":12"));
        assert!(cluster.config(1).contains("data_dir = \"/run/node2\""));
    }

    #[test]
    fn a_node_that_joins_by_name_has_no_ids() {
        let mut cluster = Builder::new("id", "/run");
        cluster.settings = "zone = \"z{id}\"".to_owned();
        let join = vec!["a:1".to_owned(), "b:1".to_owned()];
        let membership = Membership::ByName { name: "c".to_owned(), join };
        let machine = cluster.add(Node::on_loopback(7, [1, 2, 3]), membership);
        machine.data_dir = "/disk".into();
        machine.node.advertise_client = "proxy:1".to_owned();
        let want = r#"name = "c"
join = ["a:1", "b:1"]
data_dir = "/disk"
zone = "z7"

[listen]
client = "127.0.0.1:1"
peer = "127.0.0.1:2"
http = "127.0.0.1:3"
advertise_client = "proxy:1"
"#;
        assert_eq!(cluster.config(0), want);
    }

    #[tokio::test]
    async fn each_machine_runs_its_program_and_later_ones_wait() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let mut cluster = Builder::new("id", dir.path().join("new"));
        cluster.add_on_loopback(Membership::First)?.program = Some("echo".into());
        let later = cluster.add_on_loopback(Membership::LATER)?;
        later.program = Some("server".into());
        later.wrapper = vec!["echo".to_owned(), "wrapped".to_owned()];
        let mut processes = cluster.start()?;
        assert!(!processes[1].log().exists(), "the later node was not started");
        processes[1].start(cluster.machines[1].command()?)?;
        for (index, prefix) in ["", "wrapped server "].into_iter().enumerate() {
            let file = &cluster.machines[index].config;
            assert_eq!(fs::read_to_string(file)?, cluster.config(index));
            assert!(processes[index].wait().await?.success());
            assert_eq!(
                processes[index].output()?,
                format!("{prefix}--config {}\n", file.display())
            );
        }
        Ok(())
    }
}
