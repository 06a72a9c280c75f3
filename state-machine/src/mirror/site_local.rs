//! The logs in which a site's Kafka gateways keep their leases and their groups' members.
//!
//! Gateways have to write them at a mirror too, so they belong to no link, whatever its patterns.
//! Below [`FormatLevel::V0_9`], links copy them like any other log.

use super::roles;
use crate::{
    apply::Session,
    level::FormatLevel,
    view::{View, ViewError},
};

/// Begins the names of the logs that belong to no link.
pub const PREFIX: &str = "_kafka/";

/// Whether a group at this level keeps the log out of all links.
pub(crate) fn is_site_local(level: FormatLevel, log: &str) -> bool {
    level >= FormatLevel::V0_9 && log.starts_with(PREFIX)
}

/// Makes earlier copies of these logs the site's own, if the group has just reached the level.
pub(crate) fn release_copies<V: View>(
    session: &mut Session<'_, V>,
    earlier_level: FormatLevel,
) -> Result<(), ViewError> {
    let level = session.group.level;
    if earlier_level >= FormatLevel::V0_9 || level < FormatLevel::V0_9 {
        return Ok(());
    }
    let mut names = session.names_around([PREFIX].into_iter())?;
    names.retain(|name| is_site_local(level, name.as_str()));
    for name in names {
        let log = session.log(name.as_str())?.cloned();
        if let Some(log) = log.filter(|log| log.mirroring.copy.is_some()) {
            roles::open(session, &name, log)?;
        }
    }
    Ok(())
}
