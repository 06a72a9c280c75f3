//! A profile names the nodes that existed when it was written. The others are learned from the
//! cluster, and kept in a file next to it, so that commands work while those nodes are down. The
//! profile itself is never changed.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use futures::future::select_ok;
use quorate_proto::cluster::id_in;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    endpoints::{Endpoints, Remembered},
    options::Global,
    output::units,
    sdk,
};

/// After this time any command asks for the members again, milliseconds.
const OUTDATED_MS: u64 = 600_000;

/// For the first answer.
const ASK_FOR: Duration = Duration::from_secs(1);

/// What the node of `quorate-node init` remembers, next to the authority that its profile names.
const OF_THE_NODE: &str = "node.members.json";

/// The file's content. All addresses are URLs.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Known {
    /// The profile's endpoints. With others, it may be another cluster.
    listed: Vec<String>,
    members: BTreeSet<String>,
    /// The [mark](quorate_proto::cluster) of the members' cluster. Earlier releases stored none.
    cluster: Option<String>,
    /// The endpoints in `listed` that have left the cluster.
    removed: BTreeSet<String>,
    asked_ms: u64,
}

/// The members that are remembered for a profile.
#[derive(Debug)]
pub struct Members {
    file: PathBuf,
    known: Known,
    /// The members that a node on this machine knows.
    nearby: Vec<String>,
}

impl Members {
    /// For the profile in this file, whose endpoints `global` has. A file that can't be used is
    /// rewritten.
    #[must_use]
    pub fn of(profile: &Path, global: &Global) -> Self {
        let (file, listed) = (profile.with_extension("members.json"), global.endpoints());
        let known =
            fs::read(&file).ok().and_then(|bytes| serde_json::from_slice::<Known>(&bytes).ok());
        let known = known
            .filter(|known| known.listed == listed)
            .unwrap_or(Known { listed, ..Known::default() });
        let mut this = Self { file, known, nearby: Vec::new() };
        let of_the_node =
            global.ca.as_ref().and_then(|ca| fs::read(ca.with_file_name(OF_THE_NODE)).ok());
        let list: serde_json::Value =
            of_the_node.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        let nodes = list["nodes"].as_array().into_iter().flatten();
        let nodes: Vec<_> =
            nodes.filter_map(|node| Some(this.url(node["client"].as_str()?))).collect();
        if nodes.iter().any(|node| this.known.listed.contains(node)) {
            this.nearby = nodes;
            let cluster = list["cluster_id"].as_str().and_then(|id| id.parse::<Uuid>().ok());
            let cluster = cluster.filter(|id| !id.is_nil()).map(|id| id.to_string());
            this.known.cluster = this.known.cluster.take().or(cluster);
        }
        this
    }

    fn url(&self, address: &str) -> String {
        let scheme = if self.known.listed[0].starts_with("https") { "https" } else { "http" };
        format!("{scheme}://{address}")
    }

    /// `global` with all endpoints: the profile's first.
    pub(crate) fn add_to(&self, global: &Global) -> Global {
        let Known { listed, members, removed, cluster, .. } = &self.known;
        let others: BTreeSet<_> =
            members.iter().chain(&self.nearby).filter(|at| !listed.contains(at)).collect();
        let urls = others.iter().copied().cloned().collect();
        let all = listed.iter().filter(|at| !removed.contains(*at)).chain(others);
        let mut all =
            all.map(String::as_str).collect::<Vec<_>>().join(",").parse::<Endpoints>().ok();
        if let Some(all) = &mut all {
            all.remembered = Remembered { urls, cluster: cluster.clone() };
        }
        Global { given_endpoints: all.or_else(|| global.given_endpoints.clone()), ..global.clone() }
    }

    /// `global` with the current members. Asks for them if they may be outdated, or if the command is `about_members`.
    pub async fn complete(mut self, global: &Global, about_members: bool) -> Global {
        let now_ms = units::now_ms();
        if about_members || now_ms.abs_diff(self.known.asked_ms) > OUTDATED_MS {
            let mut asked = ask(&self.add_to(global)).await;
            if asked.is_none() && !self.known.removed.is_empty() {
                // The profile's addresses may lead to a cluster that has replaced the remembered one.
                asked = ask(global).await;
            }
            if let Some(Answer { cluster, members }) = asked {
                let known = self.known.cluster.as_deref().map(id_in);
                if known.is_some_and(|known| known != id_in(&cluster)) {
                    // The endpoints may be those of two sites, and neither has lost the other's members.
                    self.known.members.clear();
                    self.known.removed.clear();
                    self.nearby.clear();
                }
                self.known.cluster = Some(cluster);
                self.learn(members.iter().map(|address| self.url(address)).collect());
            }
            self.known.asked_ms = now_ms;
            // Without the file, the next command only has to ask again.
            let _ = self.save();
        }
        self.add_to(global)
    }

    fn learn(&mut self, members: BTreeSet<String>) {
        let known = &mut self.known;
        let were = known.members.iter().chain(&known.removed).chain(&self.nearby);
        let removed = were.filter(|at| known.listed.contains(at) && !members.contains(*at));
        known.removed = removed.cloned().collect();
        (known.members, self.nearby) = (members, Vec::new());
    }

    fn save(&self) -> std::io::Result<()> {
        let new = self.file.with_extension(std::process::id().to_string());
        fs::write(&new, serde_json::to_vec_pretty(&self.known)?)?;
        fs::rename(&new, &self.file)
    }
}

/// A cluster's mark, and the client addresses of its members.
struct Answer {
    cluster: String,
    members: Vec<String>,
}

/// The members by the first node that answers and has caught up. `None` also if this caller may not see them.
async fn ask(global: &Global) -> Option<Answer> {
    let client = sdk::builder(global).build().ok()?;
    let endpoints = client.endpoints();
    let calls = endpoints.iter().map(|endpoint| {
        Box::pin(async {
            let status = client.admin(endpoint).status().await.map_err(drop)?;
            let first = status.groups.into_iter().next().filter(|group| group.age_ms.is_some());
            let members = first.and_then(|group| group.members).ok_or(())?.nodes;
            let id = Uuid::from_slice(&status.cluster_id).map_err(drop)?;
            let disk = Uuid::from_slice(&status.node_uuid).map_err(drop)?;
            Ok::<_, ()>(Answer {
                cluster: format!("{id}/{}/{disk}", status.node_id),
                members: members.into_iter().map(|member| member.client_address).collect(),
            })
        })
    });
    let (answer, _) = tokio::time::timeout(ASK_FOR, select_ok(calls)).await.ok()?.ok()?;
    Some(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_remembered_for_the_same_endpoints_only() {
        let dir = tempfile::tempdir().unwrap();
        let global = |at: &str| Global::parsed(&format!("--endpoints {at}"));
        let open = |at| Members::of(&dir.path().join("profile.toml"), &global(at));
        let learn = |addresses: &[&str]| {
            let mut members = open("a:1");
            members.learn(addresses.iter().map(|at| members.url(at)).collect());
            members.save().unwrap();
        };
        learn(&["b:1", "a:1"]);
        assert_eq!(open("a:1").add_to(&global("a:1")).endpoints(), ["http://a:1", "http://b:1"]);
        assert_eq!(open("x:1").add_to(&global("x:1")).endpoints(), ["http://x:1"]);
        let endpoints = open("a:1").add_to(&global("a:1")).given_endpoints.unwrap();
        assert_eq!(endpoints.remembered.urls, ["http://b:1"], "it may lead to another cluster");
        learn(&["b:1", "c:1"]);
        assert_eq!(open("a:1").add_to(&global("a:1")).endpoints(), ["http://b:1", "http://c:1"]);
    }
}
