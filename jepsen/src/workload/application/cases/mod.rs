//! The cases of the application's known failures. Each provokes one failure every time, and first
//! checks that everything around it works, so that the list hides nothing else.

mod compaction;
mod groups;
mod topics;

use anyhow::Result;

pub(super) use self::{
    groups::{find_fork, list_group},
    topics::mirror_by_name,
};
use crate::world::World;

/// The cases that delete and trim logs. They need a site that is neither archived nor mirrored.
pub(super) async fn at_spare_site(world: &World, site: usize) -> Result<()> {
    tokio::try_join!(
        topics::archive_by_name(world, site),
        topics::restore_by_name(world, site),
        compaction::read_to_noted_end(world, site),
        compaction::read_across_trim(world, site),
    )?;
    Ok(())
}
