//! Deletes files under running nodes. Once the nodes report their repair, they are killed, so that
//! their next start proves it.

use std::{fs, io, path::Path};

use anyhow::{Result, ensure};
use quorate_jepsen_core::{ids::Node, seed::Seed};
use quorate_proto::admin::v1::DamageReport;
use serde::{Deserialize, Serialize};

use super::{
    processes::{release, take_down},
    strike::{Effect, Strike},
    target::Target,
};
use crate::{finding::Finding, world::cluster::View};

/// Which files of a data directory disappear.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Files {
    /// All in `log/`.
    Log,
    /// The folder `groups/`, with all states and snapshots.
    Groups,
    /// RocksDB's tables.
    Tables,
    /// The node's identity, and the number of its start.
    Identity,
    /// All of those.
    All,
}

impl Files {
    pub(super) fn draw(turn: usize, seed: &mut Seed) -> Self {
        let others = [Self::Groups, Self::Tables, Self::Identity, Self::All];
        if turn.is_multiple_of(4) { Self::Log } else { *seed.pick(&others) }
    }

    /// `path` is relative to the data directory.
    fn include(self, path: &Path) -> bool {
        match self {
            Self::Log => path.parent() == Some(Path::new("log")),
            Self::Groups => path.starts_with("groups"),
            Self::Tables => path.extension().is_some_and(|extension| extension == "sst"),
            Self::Identity => ["identity.json", "start.json"].map(Path::new).contains(&path),
            Self::All => {
                [Self::Log, Self::Groups, Self::Identity].iter().any(|some| some.include(path))
            }
        }
    }

    /// Deletes them at `relative` and below, while the node keeps creating and removing files.
    fn delete(self, data_dir: &Path, relative: &Path) -> io::Result<()> {
        let path = data_dir.join(relative);
        let attempt = || {
            if !path.is_dir() {
                return if self.include(relative) { fs::remove_file(&path) } else { Ok(()) };
            }
            for entry in fs::read_dir(&path)? {
                self.delete(data_dir, &relative.join(entry?.file_name()))?;
            }
            if self.include(relative) { fs::remove_dir(&path) } else { Ok(()) }
        };
        attempt().or_else(|error| match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::DirectoryNotEmpty => Ok(()),
            _ => Err(error),
        })
    }
}

pub(super) async fn delete(
    strike: &mut Strike<'_>,
    target: Target,
    files: Files,
) -> Result<Effect> {
    // An operator may kill the node at any moment, so its next start must be able to repair the loss.
    let (target, files) = match strike.is_during_operation {
        true => (Target::Leader, Files::Tables),
        false => (target, files),
    };
    let machines = strike.aim(target).await?;
    let nodes: Vec<Node> = machines.iter().map(|machine| machine.number).collect();
    strike.site.wait_caught_up(&nodes).await?;
    let before = strike.site.view().await;
    for node in &nodes {
        files.delete(&strike.site.data_dir(*node), Path::new(""))?;
    }
    let has_repaired = |view: &View, node: Node| {
        let now = reports(view, node);
        now != reports(&before, node)
            && !now.is_empty()
            && now.iter().all(|it| it.repaired_ms.is_some())
    };
    let is_repaired =
        strike.last_until(|view| nodes.iter().all(|node| has_repaired(view, *node))).await;
    if strike.is_during_operation {
        return Ok(Effect::new(is_repaired.into(), "nodes that have put files back"));
    }
    let what = format!("not all of {nodes:?} have put their files back ({files:?})");
    ensure!(is_repaired, Finding { name: "unrepaired", what });
    let killed = take_down(strike, &machines).await?;
    release(&machines)?;
    Ok(Effect::new(killed, "nodes that have put files back"))
}

pub(super) fn reports(view: &View, node: Node) -> &[DamageReport] {
    let scrub = view.statuses.get(&node).and_then(|status| status.scrub.as_ref());
    scrub.map(|scrub| scrub.damage.as_slice()).unwrap_or_default()
}
