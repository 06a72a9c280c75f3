//! Finds out whether one list of endpoints has the addresses of several linked sites.
//!
//! That is checked only after a refusal which suggests it, so other clients pay nothing for it.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use quorate_proto::admin::v1::{WhoAmIRequest, WhoAmIResponse};
use uuid::Uuid;

use super::{MAX_SITES, Sites, survey::ANSWER_WITHIN};
use crate::{
    client::{ClientBuilder, Shared},
    errors::Result,
    runtime::{self, Instant},
};

/// How long the client relies on having found only one site.
const VALID_FOR: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
enum Stage {
    Unchecked,
    Checking,
    OneSite(Instant),
}

pub(crate) struct Sorting {
    settings: ClientBuilder,
    stage: Mutex<Stage>,
}

/// The endpoints that lead to one cluster, and the answer of the first.
struct Cluster {
    answer: WhoAmIResponse,
    addresses: Vec<String>,
}

impl Sorting {
    pub(crate) fn new(settings: ClientBuilder) -> Arc<Self> {
        Arc::new(Self { settings, stage: Mutex::new(Stage::Unchecked) })
    }

    fn stage(&self) -> MutexGuard<'_, Stage> {
        self.stage.lock().expect("nothing panics while holding it")
    }

    /// Starts a check if one is due. Returns whether the client may still get further sites.
    pub(super) fn check(self: &Arc<Self>, shared: &Arc<Shared>) -> bool {
        let mut stage = self.stage();
        match *stage {
            Stage::Checking => return true,
            Stage::OneSite(at) if at.elapsed() < VALID_FOR => return false,
            Stage::Unchecked | Stage::OneSite(_) => *stage = Stage::Checking,
        }
        runtime::spawn(self.clone().run(shared.clone()));
        true
    }

    async fn run(self: Arc<Self>, shared: Arc<Shared>) {
        match self.sort().await {
            Ok(Some(sites)) => {
                sites.settled().await;
                shared.sites.get_or_init(|| sites);
                return;
            }
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "the endpoints can't be sorted into sites"),
        }
        *self.stage() = Stage::OneSite(runtime::now());
    }

    async fn sort(&self) -> Result<Option<Arc<Sites>>> {
        // Without endpoints, a transport calls any cluster.
        let transport = self.settings.with_only(Vec::new()).build_transport()?;
        let endpoints = self.settings.configured_endpoints()?;
        let mut calls = Vec::new();
        for endpoint in &endpoints {
            calls.push(transport.call(endpoint, WhoAmIRequest {}, ANSWER_WITHIN));
        }
        let answers = futures::future::join_all(calls).await;
        let mut clusters: Vec<Cluster> = Vec::new();
        let mut silent = Vec::new();
        for (endpoint, answer) in endpoints.iter().zip(answers) {
            let address = endpoint.to_string();
            let Ok(answer) = answer else {
                silent.push(address);
                continue;
            };
            match clusters.iter_mut().find(|known| known.answer.cluster_id == answer.cluster_id) {
                Some(known) => known.addresses.push(address),
                None => clusters.push(Cluster { answer, addresses: vec![address] }),
            }
        }
        let answers = clusters.iter().map(|cluster| &cluster.answer);
        let links = answers.flat_map(|answer| answer.links.iter().chain(&answer.ended_links));
        let peers: Vec<_> = links.map(|link| link.peer_cluster_id.clone()).collect();
        let are_linked = clusters.iter().all(|cluster| peers.contains(&cluster.answer.cluster_id));
        if !are_linked || !(2..=MAX_SITES).contains(&clusters.len()) {
            return Ok(None);
        }
        let mut sites = Vec::new();
        // Number 0 stays with the calls that are in flight.
        for (cluster, number) in clusters.into_iter().zip(1..) {
            // A remembered address is used only if it turns out to lead to this cluster.
            let id = Uuid::from_slice(&cluster.answer.cluster_id).ok().map(|id| id.to_string());
            let settings = self.settings.with_only(cluster.addresses);
            sites.push(settings.remembered_endpoints(silent.clone(), id).build_site(number)?);
        }
        Ok(Some(Sites::new(sites, self.settings.site_options)))
    }
}
