//! `--principals`: adds the archive's principals and tokens to the target.
//!
//! They are always those of the newest round. An earlier one would undo later revocations.

use quorate_kit::{
    access::{Access, Copied, Selection, Snapshot},
    exit::Failure,
};

use super::{plan::Plan, target::Target};
use crate::store_args::failure;

const WITHOUT: &str = "restore without --principals, and add them with quorate access add";

pub(super) struct Principals {
    access: Access,
    archived: Snapshot,
}

impl Principals {
    /// Refuses what can be refused before anything is written, and adds the changes to the notes.
    pub async fn plan(plan: &mut Plan, target: &Target) -> Result<Self, Failure> {
        let access = Access::of(&target.client);
        access.check_may_copy().await?;
        let archived = plan.archived.as_ref().expect("--principals requires --archive");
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
        let cluster_id = archive.manifest().cluster_of(chain);
        let archived = Snapshot::archived(cluster_id, newest.principals().to_vec());
        let preview = access.copy(&archived, &Selection::default(), true).await?;
        plan.notes
            .push(format!("principals, as of the archive's newest round: {}", preview.summary()));
        if !newest.header().has_tokens {
            let note = "the archiver ran without --tokens, so the principals need new tokens";
            plan.notes.push(note.to_owned());
        }
        // No commands are printed for them.
        plan.principals.clear();
        Ok(Self { access, archived })
    }

    pub async fn write(&self) -> Result<Copied, Failure> {
        let copied = self.access.copy(&self.archived, &Selection::default(), false).await;
        copied.map_err(|failure| {
            failure.at("the logs are restored, but not the principals").advise(super::CONTINUE)
        })
    }
}
