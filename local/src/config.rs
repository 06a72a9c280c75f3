//! The configuration file of a node.

use std::{
    fmt::{self, Write as _},
    path::Path,
};

/// A node and its addresses, each `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: u64,
    /// Where it listens for clients.
    pub client: String,
    /// Where it listens for other nodes.
    pub peer: String,
    /// Where it serves its metrics.
    pub http: String,
    /// Where clients call it: elsewhere than it listens if there is a proxy in between.
    pub advertise_client: String,
    /// Where other nodes call it.
    pub advertise_peer: String,
    /// Whether it accepts connections without TLS, although it has certificates or listens beyond loopback.
    pub allows_plaintext: bool,
}

impl Node {
    /// A node on loopback that listens on these ports for clients, for other nodes and for HTTP.
    #[must_use]
    pub fn on_loopback(id: u64, ports: [u16; 3]) -> Self {
        let [client, peer, http] = ports.map(|port| format!("127.0.0.1:{port}"));
        let (advertise_client, advertise_peer) = (client.clone(), peer.clone());
        Self { id, client, peer, http, advertise_client, advertise_peer, allows_plaintext: false }
    }

    /// The text of its file. `settings` are further lines: keys of the top level first, then sections.
    /// `all` are the cluster's nodes with this one.
    #[must_use]
    pub fn config(
        &self,
        cluster_id: impl fmt::Display,
        data_dir: &Path,
        settings: &str,
        all: &[Self],
    ) -> String {
        let mut text = format!(
            "cluster_id = \"{cluster_id}\"  # the same on every node\n\
             node_id = {}  # unique; never use it again if this disk is lost\n",
            self.id,
        );
        text += &self.local_settings(data_dir, settings);
        text += "\n# All nodes; the same list in every file.";
        for Self { id, advertise_client, advertise_peer, .. } in all {
            write!(
                text,
                "\n[[nodes]]\nid = {id}\npeer = \"{advertise_peer}\"\nclient = \"{advertise_client}\"\n"
            )
            .expect("a String takes all");
        }
        text
    }

    /// The text of its file if it joins by name, through the client addresses in `join`.
    pub(crate) fn config_by_name(
        &self,
        name: &str,
        join: &[String],
        data_dir: &Path,
        settings: &str,
    ) -> String {
        let join: Vec<String> = join.iter().map(|address| toml_string(address)).collect();
        let rest = self.local_settings(data_dir, settings);
        format!("name = {}\njoin = [{}]\n{rest}", toml_string(name), join.join(", "))
    }

    /// The lines that don't depend on how the node becomes a member.
    fn local_settings(&self, data_dir: &Path, settings: &str) -> String {
        let Self { client, peer, http, .. } = self;
        let mut text = format!(
            "data_dir = {}\n\
             {}\n\
             \n\
             [listen]\n\
             client = \"{client}\"\n\
             peer = \"{peer}\"\n\
             http = \"{http}\"\n",
            toml_string(&data_dir.to_string_lossy()),
            settings.trim_end(),
        );
        for (key, listens, advertised) in
            [("client", client, &self.advertise_client), ("peer", peer, &self.advertise_peer)]
        {
            if advertised != listens {
                writeln!(text, "advertise_{key} = \"{advertised}\"").expect("a String takes all");
            }
        }
        if self.allows_plaintext {
            text += "plaintext = \"allow\"\n";
        }
        text
    }
}

/// A TOML basic string.
fn toml_string(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            c if c.is_control() => out.push_str(&format!("\\u{:04X}", c as u32)),
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file() {
        let mut nodes =
            [1, 2].map(|id| Node::on_loopback(id, [0, 100, 200].map(|n| 8999 + n + id as u16)));
        nodes[1].advertise_peer = "proxy:1".to_owned();
        nodes[1].allows_plaintext = true;
        let want = r##"cluster_id = "its id"  # the same on every node
node_id = 2  # unique; never use it again if this disk is lost
data_dir = "/run/q\"x\u000A"
groups = 4

[log]
segment_mb = 16

[listen]
client = "127.0.0.1:9001"
peer = "127.0.0.1:9101"
http = "127.0.0.1:9201"
advertise_peer = "proxy:1"
plaintext = "allow"

# All nodes; the same list in every file.
[[nodes]]
id = 1
peer = "127.0.0.1:9100"
client = "127.0.0.1:9000"

[[nodes]]
id = 2
peer = "proxy:1"
client = "127.0.0.1:9001"
"##;
        let settings = "groups = 4\n\n[log]\nsegment_mb = 16\n";
        assert_eq!(nodes[1].config("its id", Path::new("/run/q\"x\n"), settings, &nodes), want);
    }
}
