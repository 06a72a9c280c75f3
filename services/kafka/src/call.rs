//! What the handler of a request gets.

use std::{net::SocketAddr, sync::Arc};

use parking_lot::Mutex;
use quorate_budget::Share;
use quorate_client::{Client, Level, WhoAmIResponse};
use quorate_kit::service::Service;

use crate::{
    brokers::{Brokers, Health},
    fetch::Fetcher,
    groups::Groups,
    listeners::Listener,
    metrics::Traffic,
    produce::Producers,
    security::{Callers, Exclusive, Rights, Tenant},
    sites::Sites,
    topics::{Announced, Defaults, Topics, Upgrades},
    transactions::{self, Transactions},
};

/// Everything that connections share.
pub(crate) struct Gateway {
    /// Calls the cluster as the gateway's own principal.
    pub own: Client,
    /// Identifies the cluster to Kafka's clients.
    pub cluster_id: String,
    pub sites: Sites,
    /// The level at which a mirror's copies are read.
    pub mirror_level: Level,
    pub service: Service,
    pub traffic: Traffic,
    pub callers: Callers,
    pub exclusive: Exclusive,
    pub brokers: Brokers,
    pub health: Health,
    pub topics: Topics,
    pub defaults: Defaults,
    pub announced: Announced,
    pub upgrades: Upgrades,
    pub producers: Producers,
    pub fetcher: Fetcher,
    pub groups: Groups,
    pub transactions: Transactions,
}

impl Gateway {
    /// Tells the operator about a problem that no client is told about.
    pub fn report(&self, text: &str) {
        self.service.report(text);
    }
}

/// Who sent a request. Connections with the same credentials share one.
pub(crate) struct Caller {
    /// Differs between callers, so it can be the key of what is cached for one of them.
    pub id: u64,
    /// Calls the cluster with the caller's permissions.
    pub client: Client,
    /// Empty for an anonymous caller.
    pub principal: String,
    /// May do everything. So may everyone in a cluster that doesn't enforce permissions.
    pub administrator: bool,
    /// At most a few seconds old.
    pub rights: Rights,
    pub tenant: Arc<Tenant>,
}

impl Caller {
    /// Takes over what the cluster has just reported about this caller.
    pub fn update(&self, who: WhoAmIResponse) {
        self.tenant.update(who.quotas.as_ref());
        self.rights.update(who.rules);
    }
}

/// One request.
#[derive(Clone)]
pub(crate) struct Call {
    pub gateway: Arc<Gateway>,
    pub caller: Arc<Caller>,
    pub version: i16,
    pub client_id: String,
    pub peer: SocketAddr,
    /// The one that it came through. Every address in its answer is of this listener.
    pub listener: Arc<Listener>,
    /// What its connection remembers about transactions.
    pub connection: Arc<transactions::Connection>,
    pub held: Arc<Mutex<Vec<Share>>>,
}

impl Call {
    /// Keeps a share of a memory budget until the answer has been sent, and all clones of the call are gone.
    pub fn hold(&self, share: Share) {
        self.held.lock().push(share);
    }
}
