//! `--principals`: adds the source's principals and tokens to the target.
//!
//! They are always the latest: those of the newest round, or of a survivor that is ahead of it. Earlier
//! ones would undo later revocations.

use quorate_kit::{
    access::{Access, Copied, Selection, Snapshot},
    exit::Failure,
    output::units,
};

use super::{archived::Archived, plan::Plan, survivors::Supplier, target::Target};
use crate::store_args::failure;

const WITHOUT: &str = "restore without --principals, and add them with quorate access add";

pub(super) struct Principals {
    access: Access,
    latest: Snapshot,
}

impl Principals {
    /// Refuses what can be refused before anything is written, and adds the changes to the notes.
    pub async fn plan(plan: &mut Plan, target: &Target) -> Result<Self, Failure> {
        let access = Access::of(&target.client);
        access.check_may_copy().await?;
        let (latest, origin) = match (plan.survivors.of_principals(), &plan.archived) {
            (Some(Supplier { node, principals: Some(principals), .. }), _) => {
                let latest = Snapshot::archived(&units::hex(&node.cluster_id), principals.clone());
                (latest, format!("the last entry of node {}", node.id))
            }
            (None, Some(archived)) => {
                let latest = of_newest_round(archived, &mut plan.notes).await?;
                (latest, "the archive's newest round".to_owned())
            }
            (Some(_), _) | (None, None) => {
                let what = "no source has the latest principals; nothing was restored";
                return Err(Failure::refused(what).advise(WITHOUT));
            }
        };
        let preview = access.copy(&latest, &Selection::default(), true).await?;
        plan.notes.push(format!("principals, as of {origin}: {}", preview.summary()));
        // No commands are printed for them.
        plan.principals.clear();
        Ok(Self { access, latest })
    }

    pub async fn write(&self) -> Result<Copied, Failure> {
        let copied = self.access.copy(&self.latest, &Selection::default(), false).await;
        copied.map_err(|failure| {
            failure.at("the logs are restored, but not the principals").advise(super::CONTINUE)
        })
    }
}

async fn of_newest_round(
    archived: &Archived,
    notes: &mut Vec<String>,
) -> Result<Snapshot, Failure> {
    let archive = &archived.archive;
    let chains = archive.chains().await.map_err(failure)?;
    let rounds = chains.iter().map(|chain| (chain.number, chain.last_round));
    let (chain, round) = rounds.filter(|(_, round)| *round > 0).fold(archived.round, Ord::max);
    let newest = archive.point(chain, round).await.map_err(|error| {
        failure(error).at("the latest principals can't be read").advise(WITHOUT)
    })?;
    if newest.header().lacks_principals {
        let what = "the archiver could not read the principals; nothing was restored";
        return Err(Failure::refused(what).advise(WITHOUT));
    }
    if !newest.header().has_tokens {
        notes.push(
            "the archiver ran without --tokens, so the principals need new tokens".to_owned(),
        );
    }
    let cluster_id = archive.manifest().cluster_of(chain);
    Ok(Snapshot::archived(cluster_id, newest.principals().to_vec()))
}
