//! Checks what must hold between keys.

use std::collections::BTreeMap;

use super::{Config, Node, Plaintext, Problem, layers::Origins, values};

/// Problems, and warnings about what is allowed but probably not intended.
pub(super) fn check(config: &Config, origins: &Origins) -> (Vec<Problem>, Vec<String>) {
    let mut relations = Relations { config, origins, problems: Vec::new() };
    relations.timing();
    relations.limits();
    relations.listen();
    relations.tls();
    relations.archive();
    relations.nodes();
    match config.joins_by_name() {
        true => relations.joining(),
        false => relations.own_entry(),
    }
    (relations.problems, warnings(config))
}

struct Relations<'a> {
    config: &'a Config,
    origins: &'a Origins,
    problems: Vec<Problem>,
}

impl Relations<'_> {
    fn problem(&mut self, message: String) {
        self.problems.push(Problem::nowhere(message));
    }

    /// `key = value (where it was set)`.
    fn show(&self, key: &str, value: impl std::fmt::Debug) -> String {
        match self.origins.get(key) {
            Some(origin) => format!("{key} = {value:?} ({origin})"),
            None => format!("{key} = {value:?} (default)"),
        }
    }

    fn timing(&mut self) {
        let raft = self.config.raft;
        let heartbeat = self.show("raft.heartbeat_ms", raft.heartbeat_ms);
        let min = self.show("raft.election_min_ms", raft.election_min_ms);
        let max = self.show("raft.election_max_ms", raft.election_max_ms);
        if raft.election_min_ms < 3 * raft.heartbeat_ms {
            self.problem(format!(
                "{min} must be at least 3 times {heartbeat}: one late heartbeat must not cause an \
                 election"
            ));
        }
        if raft.election_max_ms <= raft.election_min_ms {
            self.problem(format!(
                "{max} must be more than {min}: each node waits for a random time between the two, \
                 so that they do not all start an election at once"
            ));
        }
    }

    fn tls(&mut self) {
        let tls = &self.config.tls;
        let files = [("certificate", &tls.certificate), ("key", &tls.key), ("ca", &tls.ca)];
        let missing: Vec<_> = files.iter().filter(|(_, file)| file.is_none()).collect();
        let others = tls.client_ca.is_some() || tls.crl.is_some();
        if !missing.is_empty() && (missing.len() < files.len() || others) {
            let missing: Vec<_> = missing.iter().map(|(name, _)| format!("tls.{name}")).collect();
            self.problem(format!(
                "{} {} missing: TLS needs a certificate, its key and the authorities",
                missing.join(" and "),
                if missing.len() == 1 { "is" } else { "are" },
            ));
        }
        if tls.certificate.is_none() && self.config.listen.plaintext == Plaintext::Forbid {
            let cause = match self.origins.contains_key("listen.plaintext") {
                true => format!("{} needs certificates", self.show("listen.plaintext", "forbid")),
                false => "this node listens beyond loopback, but has no certificates".to_owned(),
            };
            self.problem(format!(
                "{cause}: set tls.certificate, tls.key and tls.ca, or set listen.plaintext = \
                 \"allow\" to let everyone who can reach its ports use it without TLS"
            ));
        }
    }

    fn archive(&mut self) {
        let archive = &self.config.archive;
        if let Some(file) = &archive.s3_credentials
            && archive.s3_instance_credentials
        {
            let file = self.show("archive.s3_credentials", file);
            let instance = self.show("archive.s3_instance_credentials", true);
            self.problem(format!("{file} and {instance} exclude each other: remove one"));
        }
    }

    fn limits(&mut self) {
        let limits = self.config.limits;
        if limits.inflight_mb < limits.max_request_mb {
            let inflight = self.show("limits.inflight_mb", limits.inflight_mb);
            let request = self.show("limits.max_request_mb", limits.max_request_mb);
            self.problem(format!(
                "{inflight} must be at least {request}: a larger request could never be admitted"
            ));
        }
    }

    fn listen(&mut self) {
        let listen = &self.config.listen;
        let all = [
            ("listen.client", &listen.client),
            ("listen.peer", &listen.peer),
            ("listen.http", &listen.http),
        ];
        for (i, (key, address)) in all.iter().enumerate() {
            if let Some((other, _)) = all[..i].iter().find(|(_, before)| before == address) {
                let message = format!("{} is also {other}", self.show(key, address));
                self.problem(format!("{message}: each service needs its own address"));
            }
        }
        let services = [
            ("client", &listen.client, &listen.advertise_client),
            ("peer", &listen.peer, &listen.advertise_peer),
        ];
        for (name, address, advertised) in services {
            if advertised.is_none() && values::is_wildcard(values::host(address)) {
                let shown = self.show(&format!("listen.{name}"), address);
                self.problem(format!(
                    "{shown} is not an address that others can call: set listen.advertise_{name} \
                     to one that they can"
                ));
            }
        }
    }

    fn nodes(&mut self) {
        let mut ids = BTreeMap::new();
        let mut addresses: BTreeMap<&str, String> = BTreeMap::new();
        for (i, node) in self.config.nodes.iter().enumerate() {
            let number = i + 1;
            if let Some(before) = ids.insert(node.id, number) {
                self.problems.push(Problem::nowhere(format!(
                    "entries {before} and {number} of nodes both have id = {}: each node needs its \
                     own id",
                    node.id
                )));
            }
            for (name, address) in [("peer", &node.peer), ("client", &node.client)] {
                let this = format!("{name} of node {}", node.id);
                if let Some(before) = addresses.insert(address, this.clone()) {
                    self.problems.push(Problem::nowhere(format!(
                        "nodes: {this} is {address:?}, and so is {before}: each service needs its \
                         own address"
                    )));
                }
            }
        }
    }

    fn joining(&mut self) {
        if self.config.name.is_none() {
            let join = self.show("join", &self.config.join);
            self.problem(format!(
                "{join} needs a name: the cluster uses it to recognize this node after a lost \
                 disk. Set name, for example to the host name"
            ));
        }
        if self.config.join.is_empty() {
            self.problem("join is empty: it needs at least one address".to_owned());
        }
        if !self.config.nodes.is_empty() {
            self.problem(
                "nodes has no effect without node_id: with join, the cluster knows its members. \
                 Remove nodes, or set node_id"
                    .to_owned(),
            );
        }
    }

    /// Other nodes call this one at the address of its entry; its own settings decide where it
    /// listens. The two must agree.
    fn own_entry(&mut self) {
        let config = self.config;
        let me = self.show("node_id", config.node_id);
        let Some(Node { peer, client, .. }) = config.nodes.iter().find(|n| n.id == config.node_id)
        else {
            let ids: Vec<String> = config.nodes.iter().map(|n| n.id.to_string()).collect();
            return self.problem(format!(
                "{me} is not in nodes, which has {}: add it; a node must be in its own list, also \
                 when it joins a running cluster",
                ids.join(", ")
            ));
        };
        let listen = &config.listen;
        let addresses = [
            ("peer", peer, config.advertise_peer(), listen.advertise_peer.is_some()),
            ("client", client, config.advertise_client(), listen.advertise_client.is_some()),
        ];
        for (name, entry, own, advertised) in addresses {
            if entry == own {
                continue;
            }
            let key = format!("listen.{}{name}", if advertised { "advertise_" } else { "" });
            let shown = self.show(&key, own);
            let or = if advertised {
                ""
            } else {
                ", or set listen.advertise_ADDRESS if others reach it at another address"
            };
            self.problem(format!(
                "{shown}, but node {} of nodes has {name} = {entry:?}: make them equal{}",
                config.node_id,
                or.replace("ADDRESS", name)
            ));
        }
    }
}

fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    let nodes = config.nodes.len();
    // The node with the lowest id creates the cluster from its list. The list of a node that joins
    // later doesn't show the cluster's size.
    let creates = nodes > 0 && config.nodes.iter().all(|node| node.id >= config.node_id);
    if creates && nodes.is_multiple_of(2) {
        warnings.push(format!(
            "nodes has {nodes} entries: {nodes} nodes tolerate no more failures than {} do, and \
             every commit waits for one more node",
            nodes - 1
        ));
    }
    if !config.join.is_empty() && !config.joins_by_name() {
        warnings.push("join is not used, because node_id is set".to_owned());
    }
    if config.log.retain_mb < config.log.segment_mb {
        warnings.push(format!(
            "log.retain_mb = {} is less than log.segment_mb = {}: only whole segments are removed, \
             so more than log.retain_mb is kept",
            config.log.retain_mb, config.log.segment_mb
        ));
    }
    warnings
}
