//! Changes of an archive's manifest: the logs that it leaves out, and the cluster that writes it.

use quorate_proto::patterns;
use serde::{Deserialize, Serialize};

use crate::{Archive, Manifest, Result, THIRD_FORMAT, layout};

/// A cluster that wrote an archive before another one adopted it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Former {
    /// Its id, in hexadecimal.
    pub cluster_id: String,
    /// The number of groups that it was created with.
    pub groups: u32,
    /// The last chain that it wrote.
    pub last_chain: u64,
}

impl Manifest {
    /// Whether the log is left out on purpose.
    #[must_use]
    pub fn excludes(&self, log: &str) -> bool {
        self.excluded.iter().any(|pattern| patterns::matches(pattern, log))
    }

    /// The id of the cluster that wrote a chain.
    #[must_use]
    pub fn cluster_of(&self, chain: u64) -> &str {
        self.former_of(chain).map_or(self.cluster_id.as_str(), |former| former.cluster_id.as_str())
    }

    /// The number of groups that a chain's cluster was created with.
    #[must_use]
    pub fn groups_of(&self, chain: u64) -> u32 {
        self.former_of(chain).map_or(self.groups, |former| former.groups)
    }

    /// Whether a chain gets no more rounds.
    #[must_use]
    pub fn is_closed(&self, chain: u64) -> bool {
        self.first_chain.is_some_and(|first| chain < first)
    }

    fn former_of(&self, chain: u64) -> Option<&Former> {
        self.former.iter().find(|former| chain <= former.last_chain)
    }
}

impl Archive {
    /// Sets the logs that later rounds leave out. A chain can't take a log back that it has dropped,
    /// so the end of an exclusion closes the chains.
    pub async fn exclude(self, mut excluded: Vec<String>) -> Result<Self> {
        excluded.sort();
        excluded.dedup();
        let mut manifest = self.manifest().clone();
        if manifest.excluded == excluded {
            return Ok(self);
        }
        let stays =
            |old: &String| excluded.contains(old) || excluded.contains(&patterns::of_topic(old));
        if !manifest.excluded.iter().all(stays) {
            manifest.first_chain = Some(self.newest_chain_number().await? + 1);
        }
        self.replace_manifest(&Manifest { format: THIRD_FORMAT, excluded, ..manifest }).await
    }

    /// Makes this the archive of another cluster, which continues it with a new chain. The format
    /// rises, so that an older archiver of the former cluster stops too.
    pub async fn adopt(self, cluster_id: &[u8], groups: u32) -> Result<Self> {
        let mut manifest = self.manifest().clone();
        let last_chain = self.newest_chain_number().await?;
        manifest.former.push(Former {
            cluster_id: std::mem::replace(&mut manifest.cluster_id, layout::hex(cluster_id)),
            groups: std::mem::replace(&mut manifest.groups, groups),
            last_chain,
        });
        manifest.first_chain = Some(last_chain + 1);
        self.replace_manifest(&Manifest { format: THIRD_FORMAT, ..manifest }).await
    }

    async fn newest_chain_number(&self) -> Result<u64> {
        Ok(self.chain_numbers().await?.last().copied().unwrap_or(0))
    }

    pub(crate) async fn replace_manifest(self, manifest: &Manifest) -> Result<Self> {
        self.store.put(layout::MANIFEST, manifest.encode()).await?;
        self.store.put(layout::MANIFEST_COPY, manifest.encode()).await?;
        Self::open(self.store).await
    }

    /// Writes the manifest or its copy again if it is missing or damaged, and an outdated copy.
    pub(crate) async fn repair_manifest(&self) -> Result<()> {
        for name in [layout::MANIFEST, layout::MANIFEST_COPY] {
            let found = self.store.get(name).await?.and_then(|json| Manifest::decode(&json).ok());
            if found.is_none_or(|found| name == layout::MANIFEST_COPY && found != *self.manifest())
            {
                self.store.put(name, self.manifest().encode()).await?;
            }
        }
        Ok(())
    }
}
