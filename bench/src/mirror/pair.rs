//! Two clusters with a link. Commands and runners reach the far one through a relay; clients bypass it.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate_client::{Client, Consistency};
use quorate_kit::exit::Failure;
use quorate_local::{relay::Route, until};

use crate::{
    args::MirrorArgs,
    child::{Child, quorate},
    data::Data,
    local_cluster::{Cluster, REQUEST_TIMEOUT},
};

/// Indexes of the sites. The far one is the source at first.
pub const FAR: usize = 0;
pub const NEAR: usize = 1;

const LINK: &str = "bench";
/// Requests in flight while logs are created.
const TOGETHER: usize = 256;
/// The measurement fails if a copy is this late.
const STALLED: Duration = Duration::from_secs(300);

/// The name of a log that is mirrored.
pub fn log(n: u32) -> String {
    format!("mirrored/{n}")
}

pub struct Pair {
    sites: [Cluster; 2],
    /// For the profiles and the commands' output.
    data: Data,
}

impl Pair {
    /// Starts the clusters, and creates the link and logs with one record each, but starts no runner.
    pub async fn start(
        args: &MirrorArgs,
        logs: u32,
        round_trip: Duration,
    ) -> Result<Self, Failure> {
        let far = Cluster::start_behind_relay(&args.cluster, "far").await?;
        let sites = [far, Cluster::start(&args.cluster, "near").await?];
        let pair = Self { sites, data: Data::make(&args.cluster.data, "mirror")? };
        for (site, cluster) in pair.sites.iter().enumerate() {
            let path = pair.data.path().join(format!("{site}.toml"));
            std::fs::write(&path, format!("endpoints = {:?}\n", cluster.endpoints()))
                .map_err(|e| Failure::refused(format!("{}: {e}", path.display())))?;
        }
        pair.command(NEAR, "mirror create", &["--logs", "mirrored/*"])?.finish().await?;
        let source = &pair.leader(FAR).await?;
        let create = |n| async move {
            source.create_log(&log(n), false).await?;
            source.append_with(&log(n), ["first"], &Default::default()).await.map(drop)
        };
        stream::iter(0..logs).map(create).buffer_unordered(TOGETHER).try_collect::<()>().await?;
        pair.sites[FAR].relay().expect("it was started with one").set(Route::Open(round_trip));
        Ok(pair)
    }

    /// Starts a command at a site. All except a promotion get the other site's profile.
    pub fn command(
        &self,
        site: usize,
        name: &'static str,
        options: &[&str],
    ) -> Result<Child, Failure> {
        let mut command = quorate(&name.split(' ').collect::<Vec<_>>())?;
        command.arg(LINK).args(options);
        if name != "mirror promote" {
            command.arg("--from").arg(self.data.path().join(format!("{}.toml", 1 - site)));
        }
        Child::start(name, command, &self.sites[site], self.data.path().join(name))
    }

    /// Starts the runner, and waits until the near site has everything.
    pub async fn run(&self) -> Result<Child, Failure> {
        let mut runner = self.command(NEAR, "mirror run", &[])?;
        self.until_current(NEAR, &mut runner).await?;
        Ok(runner)
    }

    /// Waits until each node of a copy has everything that was acknowledged so far.
    pub async fn until_current(&self, site: usize, runner: &mut Child) -> Result<(), Failure> {
        for node in self.nodes(site)? {
            let is_current = async || match runner.check() {
                true => {
                    node.describe_log(&log(0), &Consistency::linearizable()).await.map(|_| true)
                }
                false => Ok(false),
            };
            if !until(STALLED, is_current).await.map_err(|e| runner.failed(&e))? {
                return Err(runner.failed(&"it has exited"));
            }
        }
        Ok(())
    }

    /// A client for each node of a site.
    pub fn nodes(&self, site: usize) -> Result<Vec<Client>, Failure> {
        let client = self.sites[site].client()?;
        let pinned = |address: &String| Ok(client.pinned_to(&client.node_at(address)?));
        self.sites[site].direct_endpoints().iter().map(pinned).collect()
    }

    /// A client for the leader of a site.
    pub async fn leader(&self, site: usize) -> Result<Client, Failure> {
        Ok(self.find_leader(site).await?.0)
    }

    /// The length of a site's Raft log.
    pub async fn entries(&self, site: usize) -> Result<u64, Failure> {
        Ok(self.find_leader(site).await?.1)
    }

    async fn find_leader(&self, site: usize) -> Result<(Client, u64), Failure> {
        let find = async || {
            for (node, address) in
                self.nodes(site)?.into_iter().zip(self.sites[site].direct_endpoints())
            {
                let status = node.admin(&node.node_at(address)?).status().await?;
                if let Some(group) = status.groups.iter().find(|g| g.quorum_ack_age_ms.is_some()) {
                    return Ok((node, group.last_log_index));
                }
            }
            Err(Failure::refused("no node leads"))
        };
        until(REQUEST_TIMEOUT, find).await.map_err(|e| Failure::refused(e.to_string()))
    }
}
