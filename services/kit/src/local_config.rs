//! Writes the configuration of a cluster on this machine, for `quorate config local`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::{Args, value_parser};
use quorate_local::config::Node;
use serde::Serialize;
use uuid::Uuid;

use crate::{exit::Failure, output::Output, shell};

/// A node's port for other nodes, relative to its client port. The distance leaves room for 100 nodes.
pub const PEER_PORT_ABOVE: u16 = 100;
/// A node's port for HTTP, relative to its client port.
pub const HTTP_PORT_ABOVE: u16 = 200;

/// `quorate config local`.
#[derive(Clone, Debug, Args)]
pub struct LocalArgs {
    /// How many nodes; use an odd number, as four tolerate no more failures than three
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u16).range(1..=99))]
    pub nodes: u16,
    /// The directory for the configuration files and the nodes' data
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// Raft groups: more of them use more processors; `quorate group split` adds more later
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=1024))]
    pub groups: u32,
    /// The first node's port for clients
    #[arg(long, value_name = "PORT", default_value_t = 7101, value_parser = value_parser!(u16).range(1..=65_000))]
    pub base_port: u16,
    /// The cluster's id [default: a random one]
    #[arg(long, value_name = "UUID")]
    pub cluster_id: Option<Uuid>,
    /// Overwrite existing configuration files
    #[arg(long)]
    pub force: bool,
}

/// What was written, with the field names of `--output json`.
#[derive(Serialize)]
pub struct Written {
    cluster_id: Uuid,
    /// The nodes' addresses for clients.
    pub endpoints: Vec<String>,
    nodes: Vec<WrittenNode>,
}

#[derive(Serialize)]
struct WrittenNode {
    id: u16,
    config: PathBuf,
    data_dir: PathBuf,
    client: String,
    peer: String,
    http: String,
}

impl WrittenNode {
    fn addresses(&self) -> Node {
        Node {
            id: self.id.into(),
            client: self.client.clone(),
            peer: self.peer.clone(),
            http: self.http.clone(),
            advertise_client: self.client.clone(),
            advertise_peer: self.peer.clone(),
            allows_plaintext: false,
        }
    }
}

/// Writes the files and prints how to start the nodes.
///
/// # Errors
/// As [`write()`].
pub fn run(args: &LocalArgs, output: Output) -> Result<(), Failure> {
    let written = write(args)?;
    output.answer(&written, || how_to_start(&written))
}

/// The commands that start the nodes.
fn how_to_start(written: &Written) -> String {
    let mut text = format!(
        "configured cluster {}\n\nStart each node in a terminal of its own:\n",
        written.cluster_id
    );
    for node in &written.nodes {
        let config = node.config.to_string_lossy();
        text += &format!("  {}\n", shell::command(["quorate-node", "--config", &config]));
    }
    let endpoints = shell::word(&written.endpoints.join(",")).into_owned();
    text + &format!("\nTell quorate where they are:\n  export QUORATE_ENDPOINTS={endpoints}\n")
}

/// Writes the files.
///
/// # Errors
/// A file can't be written, or exists.
pub fn write(args: &LocalArgs) -> Result<Written, Failure> {
    let dir = make_dir(&args.dir)?;
    let cluster_id = args.cluster_id.unwrap_or_else(Uuid::new_v4);
    let nodes: Vec<WrittenNode> =
        (1..=args.nodes).map(|id| node(&dir, args.base_port, id)).collect();
    if !args.force {
        refuse_existing_files(&nodes)?;
    }
    for node in &nodes {
        let text = render(node, &nodes, cluster_id, args.groups);
        fs::write(&node.config, text).map_err(|e| cannot_write(&node.config, &e))?;
    }
    let endpoints = nodes.iter().map(|n| format!("http://{}", n.client)).collect();
    Ok(Written { cluster_id, endpoints, nodes })
}

fn node(dir: &Path, base_port: u16, id: u16) -> WrittenNode {
    // Fits: at most 65000 + 98 + 200.
    let client = base_port + id - 1;
    WrittenNode {
        id,
        config: dir.join(format!("node{id}.toml")),
        data_dir: dir.join(format!("node{id}")),
        client: format!("127.0.0.1:{client}"),
        peer: format!("127.0.0.1:{}", client + PEER_PORT_ABOVE),
        http: format!("127.0.0.1:{}", client + HTTP_PORT_ABOVE),
    }
}

fn make_dir(dir: &Path) -> Result<PathBuf, Failure> {
    fs::create_dir_all(dir).map_err(|e| cannot_write(dir, &e))?;
    // Absolute, so that a node can be started in any directory.
    let dir = fs::canonicalize(dir).map_err(|e| cannot_write(dir, &e))?;
    match dir.to_str() {
        Some(_) => Ok(dir),
        // It is in the files, and TOML is UTF-8.
        None => Err(Failure::refused(format!("the path {} is not UTF-8", dir.display()))
            .advise("choose another --dir")),
    }
}

fn cannot_write(path: &Path, error: &std::io::Error) -> Failure {
    Failure::refused(format!("can't write {}: {error}", path.display()))
}

/// An existing file belongs to a cluster with data under its old id. If it were replaced, those nodes
/// would refuse to start.
fn refuse_existing_files(nodes: &[WrittenNode]) -> Result<(), Failure> {
    let existing = nodes.iter().flat_map(|n| [&n.config, &n.data_dir]).find(|p| p.exists());
    match existing {
        None => Ok(()),
        Some(path) => Err(Failure::refused(format!("{} already exists", path.display())).advise(
            "choose another --dir. --force overwrites the configuration; nodes that have data then \
             start only if you also give their --cluster-id",
        )),
    }
}

fn render(node: &WrittenNode, all: &[WrittenNode], cluster_id: Uuid, groups: u32) -> String {
    let heading = format!(
        "# Node {id} of a cluster on this machine, written by `quorate config local`.\n\
         # `quorate-node --config FILE --print-config` shows all settings, with their defaults.\n",
        id = node.id
    );
    let groups = format!(
        "groups = {groups}  # at the first start; leave it as it is, and add groups with `quorate group split`"
    );
    let all: Vec<Node> = all.iter().map(WrittenNode::addresses).collect();
    heading + &node.addresses().config(cluster_id, &node.data_dir, &groups, &all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Format;

    #[test]
    fn the_file() {
        let nodes: Vec<_> = (1..=2).map(|id| node(Path::new("/run/q\"x"), 9000, id)).collect();
        let want = r##"# Node 2 of a cluster on this machine, written by `quorate config local`.
# `quorate-node --config FILE --print-config` shows all settings, with their defaults.
cluster_id = "00000000-0000-0000-0000-000000000000"  # the same on every node
node_id = 2  # unique; never use it again if this disk is lost
data_dir = "/run/q\"x/node2"
groups = 4  # at the first start; leave it as it is, and add groups with `quorate group split`

[listen]
client = "127.0.0.1:9001"
peer = "127.0.0.1:9101"
http = "127.0.0.1:9201"

# All nodes; the same list in every file.
[[nodes]]
id = 1
peer = "127.0.0.1:9100"
client = "127.0.0.1:9000"

[[nodes]]
id = 2
peer = "127.0.0.1:9101"
client = "127.0.0.1:9001"
"##;
        assert_eq!(render(&nodes[1], &nodes, Uuid::nil(), 4), want);
    }

    fn into(dir: PathBuf) -> LocalArgs {
        LocalArgs { nodes: 3, dir, groups: 1, base_port: 7101, cluster_id: None, force: false }
    }

    /// Also if the path has characters that are special to the shell.
    #[test]
    fn the_commands_can_be_copied() {
        let dir = tempfile::tempdir().unwrap();
        let written = write(&into(dir.path().join("it's a \"run\" $HOME"))).unwrap();
        let text = how_to_start(&written);
        let commands: Vec<&str> =
            text.lines().filter(|l| l.starts_with("  quorate-node")).collect();
        assert_eq!(commands.len(), 3, "{text}");
        for (node, command) in written.nodes.iter().zip(commands) {
            let script = format!("quorate-node() {{ printf %s \"$2\"; }}; {command}");
            let output = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), node.config.to_str().unwrap());
        }
    }

    #[test]
    fn no_cluster_is_overwritten_by_accident() {
        let dir = tempfile::tempdir().unwrap();
        let mut args = into(dir.path().join("run"));
        let output = Output { format: Format::Table, color: false, color_stderr: false };
        run(&args, output).unwrap();
        let before = fs::read(dir.path().join("run/node1.toml")).unwrap();
        assert!(run(&args, output).unwrap_err().what.contains("already exists"));
        assert_eq!(fs::read(dir.path().join("run/node1.toml")).unwrap(), before);
        args.force = true;
        run(&args, output).unwrap();
        assert_ne!(fs::read(dir.path().join("run/node1.toml")).unwrap(), before, "another id");
    }
}
