//! Keeps in touch with the other nodes by sending a Hello to each from time to time. That way
//! - all nodes learn of this start, so that they can detect a copy of its disk
//!   (`crate::peer::start_check`);
//! - this node learns that it is such a copy, or that it was removed;
//! - nodes that have moved find each other: at the address that they or others report, or at the
//!   configured one. The node that answers there proves its identity.
//!
//! A long-running node raises its number here (`crate::membership::start`), and the members are
//! remembered (`crate::membership::remembered`).
//!
//! Where this node leads, it updates the members list for nodes that have moved. A new peer address
//! is used only if the node does not answer at the old one. A new client address is also used while
//! the old one answers, as when a node gets another name.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_proto::admin::v1::{StatusRequest, admin_service_client::AdminServiceClient};

use super::other_nodes::signed;
use crate::{
    alarms::Monitor,
    api::context::Context,
    backoff::Backoff,
    config::{Config, Node},
    disk::reserve::Reserve,
    member::{NodeAddress, NodeId},
    membership::{
        change::{Member, Members},
        identity::NodeIdentity,
        remembered,
        start::{self, Start},
    },
    peer::{
        book::PeerBook,
        client::{HelloAnswer, PeerClient},
        transport::PeerAddress,
    },
    raft::{group::Role, members::ChangeFailure},
    replicas::Replicas,
    runtime,
};

/// Time limit for one Hello, or for asking which node serves clients at an address.
const CALL: Duration = Duration::from_secs(2);

/// Pause between rounds while all nodes answer at their addresses.
pub(super) const PAUSE: Duration = Duration::from_secs(5);

/// Pause after the first round in which a node was down; it doubles with each further round.
const SHORT_PAUSE: Duration = Duration::from_millis(400);

/// How long a changed members list may take to be published.
const PUBLISH_DELAY: Duration = Duration::from_millis(20);

/// A start raises its number each time this has passed, so that older backups are recognised.
pub(super) const RENEW: Duration = Duration::from_secs(30);

/// The parts of the node that are needed here.
pub(super) struct Neighbours {
    pub config: Arc<Config>,
    pub identity: NodeIdentity,
    pub client: Arc<PeerClient>,
    pub book: Arc<PeerBook>,
    pub replicas: Arc<Replicas>,
    pub monitor: Arc<Monitor>,
    pub reserve: Arc<Reserve>,
    pub context: Arc<Context>,
}

/// Raises the number of this start. The next Hellos carry it, unless it can't be written to disk.
pub(super) async fn renew_start(config: &Config, client: &PeerClient) {
    let me = client.me();
    let Some(start) = me.start() else { return };
    let dir = config.data_dir.clone();
    match runtime::blocking(move || start::renew(&dir, start)).await {
        Ok(start) => me.renewed(start),
        Err(error) => tracing::warn!(%error, "can't write the number of this start"),
    }
}

/// The result of a round.
#[derive(Default)]
struct Round {
    /// Answers by node.
    answers: BTreeMap<NodeId, HelloAnswer>,
    /// Some node did not answer.
    missing: bool,
}

impl Neighbours {
    /// Never ends.
    pub(super) async fn run(self) {
        tokio::join!(self.keep_in_touch(), self.remember_members());
    }

    async fn remember_members(&self) {
        let (group, mut known) = (self.replicas.first().group(), Vec::new());
        loop {
            let changed = group.next_standing();
            let node = |(id, member): (NodeId, Member)| Node {
                id,
                peer: member.address.peer,
                client: member.address.client,
            };
            let nodes: Vec<Node> = group.members().nodes.into_iter().map(node).collect();
            if nodes != known {
                known.clone_from(&nodes);
                let config = self.config.clone();
                if let Err(error) =
                    runtime::blocking(move || remembered::keep(&config, nodes)).await
                {
                    tracing::warn!(
                        "can't remember the members ({error}). If this node loses its disk, rebuild it \
                         with --ask"
                    );
                }
            }
            // The list may be published a moment after the change.
            let _ = runtime::timeout(PAUSE, changed).await;
            runtime::sleep(PUBLISH_DELAY).await;
        }
    }

    async fn keep_in_touch(&self) {
        // Addresses of nodes that other nodes have reported.
        let mut reported = BTreeMap::new();
        let mut backoff = Backoff::new(SHORT_PAUSE, PAUSE);
        let mut renewed = runtime::now();
        loop {
            if renewed.elapsed() >= RENEW {
                renewed = runtime::now();
                renew_start(&self.config, &self.client).await;
            }
            let round = self.round(&reported).await;
            for answer in round.answers.values() {
                reported.extend(answer.whereabouts.iter().cloned());
            }
            let followed = self.follow(&round.answers).await;
            if followed && !round.missing {
                backoff.skip_to_longest();
            }
            tokio::select! {
                () = runtime::sleep(backoff.next_pause()) => {}
                () = self.client.new_start() => backoff.reset(),
                // Leaders have to know at once.
                () = self.reserve.changed() => backoff.reset(),
            }
        }
    }

    /// The addresses of all other members in the members lists, or in the configuration while there
    /// is no list.
    fn listed(&self) -> BTreeMap<NodeId, BTreeSet<String>> {
        let mut listed: BTreeMap<NodeId, BTreeSet<String>> = BTreeMap::new();
        for group in self.replicas.local_groups() {
            for (id, member) in group.members().nodes {
                listed.entry(id).or_default().insert(member.address.peer);
            }
        }
        if listed.is_empty() {
            for node in &self.config.nodes {
                listed.entry(node.id).or_default().insert(node.peer.clone());
            }
        }
        listed.remove(&self.identity.node_id);
        listed
    }

    async fn round(&self, reported: &BTreeMap<NodeId, String>) -> Round {
        let listed = self.listed();
        self.monitor.silent.keep(|node| listed.contains_key(&node));
        let visits = listed.into_iter().map(|(node, listed)| async move {
            let answer = self.visit(node, listed, reported.get(&node)).await;
            self.monitor.silent.called(node, answer.is_some());
            (node, answer)
        });
        let mut round = Round::default();
        for (node, answer) in runtime::join_all(visits).await {
            match answer {
                Some(answer) => drop(round.answers.insert(node, answer)),
                None => round.missing = true,
            }
        }
        round
    }

    /// Sends a Hello to a node at its usual address; if it does not answer there, at all others
    /// that it may have.
    async fn visit(
        &self,
        node: NodeId,
        listed: BTreeSet<String>,
        reported: Option<&String>,
    ) -> Option<HelloAnswer> {
        let place = |address: String| PeerAddress { node_id: node, address };
        let expected = self.client.route(&place(listed.first()?.clone()));
        match self.client.hello(&expected, CALL).await {
            Ok(answer) => {
                // Groups whose lists are not updated yet would call the old address.
                if listed.len() > 1 {
                    self.client.reroute(expected);
                }
                return Some(answer);
            }
            Err(error) => tracing::debug!(node, at = %expected.address, "no Hello: {error}"),
        }
        let configured = self.config.nodes.iter().filter(|n| n.id == node).map(|n| n.peer.clone());
        let met = self.book.starts().newest(node).map(|met| met.address.peer);
        let others: BTreeSet<String> =
            listed.into_iter().chain(configured).chain(met).chain(reported.cloned()).collect();
        let others = others.into_iter().filter(|a| *a != expected.address && !a.is_empty());
        let calls = others.map(|address| async {
            // Asks for the identity first: another node may have taken over the address.
            self.client.identify(node, &address, CALL).await?;
            let at = place(address);
            let answer = self.client.hello(&at, CALL).await.ok()?;
            Some((at, answer))
        });
        let found = runtime::join_all(calls).await;
        let (at, answer) = found.into_iter().flatten().next()?;
        tracing::info!(
            peer = node,
            was = %expected.address,
            "a peer has moved to {}", at.address
        );
        self.client.reroute(at);
        Some(answer)
    }

    /// Updates the addresses in the members lists of the groups that this node leads. False if
    /// something remains to be done.
    async fn follow(&self, answers: &BTreeMap<NodeId, HelloAnswer>) -> bool {
        let groups = self.replicas.local_groups();
        // A group without a leader can't be updated yet.
        let mut done = groups.iter().all(|group| group.leader().is_some());
        for group in groups.iter().filter(|group| group.role() == Role::Leader) {
            let members = group.members();
            if members.changing {
                // Another change is in progress.
                done = false;
                continue;
            }
            let moved = self.moved(&members, answers).await;
            if moved.is_empty() {
                continue;
            }
            let changes: Vec<String> = moved.iter().map(|(id, to)| format!("{id}: {to}")).collect();
            match group.relocate(&members, moved).await {
                Ok(_) => tracing::info!(
                    group = group.id.0,
                    "updated the members list for nodes that have moved: {}",
                    changes.join(", ")
                ),
                Err(error) => {
                    done = false;
                    let why = match error {
                        ChangeFailure::NotLeader(_) => continue,
                        ChangeFailure::Refused(why) => why.to_string(),
                        ChangeFailure::NotNow(why) | ChangeFailure::Unknown(why) => why,
                    };
                    tracing::warn!(group = group.id.0, "can't update the members list: {why}");
                }
            }
        }
        done
    }

    /// The new addresses of members that have moved.
    async fn moved(
        &self,
        members: &Members,
        answers: &BTreeMap<NodeId, HelloAnswer>,
    ) -> BTreeMap<NodeId, NodeAddress> {
        let me = self.identity.node_id;
        let mut moved = BTreeMap::new();
        for (id, member) in &members.nodes {
            let (uuid, own) = match answers.get(id) {
                Some(answer) => (answer.node_uuid, answer.address.clone()),
                None if *id == me => (self.identity.node_uuid, self.own_address()),
                None => continue,
            };
            let mut now = member.address.clone();
            if own.peer != now.peer
                && !self.is_at(*id, &now.peer).await
                && self.is_at(*id, &own.peer).await
            {
                now.peer.clone_from(&own.peer);
            }
            // A copy of the node's disk must not take over its clients.
            let has_listed_peer_address = own.peer == now.peer;
            if own.client != now.client
                && (has_listed_peer_address && self.is_at(*id, &now.peer).await
                    || !self.serves_clients(uuid, &now.client).await)
                && self.serves_clients(uuid, &own.client).await
            {
                now.client = own.client;
            }
            if now != member.address {
                moved.insert(*id, now);
            }
        }
        moved
    }

    /// Whether the newest start of a node, and not a copy of its disk, answers peers at `address`.
    async fn is_at(&self, node: NodeId, address: &str) -> bool {
        let newest = match node == self.identity.node_id {
            true => Some(self.identity.start),
            false => self.book.starts().newest(node).map(|met| met.start),
        };
        let there = self.client.identify(node, address, CALL).await;
        let name = |start: Start| start.nonce;
        there.is_some_and(|there| there.start.map(name) == newest.map(name))
    }

    fn own_address(&self) -> NodeAddress {
        NodeAddress {
            peer: self.config.advertise_peer().to_owned(),
            client: self.config.advertise_client().to_owned(),
        }
    }
}

impl Neighbours {
    /// Whether the node with this disk serves clients at `address`.
    async fn serves_clients(&self, uuid: [u8; 16], address: &str) -> bool {
        let channel = self.client.options().dialer.channel(address, CALL);
        let Ok(channel) = channel else { return false };
        // Otherwise a certificate of another authority would count as that of the principal in its common name.
        let request = signed(&self.context, CALL, StatusRequest {});
        let status = AdminServiceClient::new(channel).status(request).await;
        status.is_ok_and(|status| status.into_inner().node_uuid == uuid[..])
    }
}
