//! After healing, the status says that each archive and link protects what it should.

use anyhow::{Result, bail, ensure};
use quorate_proto::{admin::v1::ServiceKind, protection::joined};

use crate::{
    finding::Finding,
    wait::{TIMEOUT, until_slowly},
    world::{World, cluster::View, mirror},
};

/// `is_linked`: the site has a link whose other site exists.
fn check(world: &World, view: &View, is_linked: bool) -> Result<()> {
    // Skipped records are reported for an hour by design.
    let stays =
        |kind: &str| kind == "skipped" || kind == "gap" && world.expects_alarm("archive_gap");
    let assessments = joined(view.statuses.values());
    for one in assessments.iter().filter(|one| is_linked || one.kind != ServiceKind::Mirror) {
        if let Some(finding) = one.findings.iter().find(|it| !stays(&it.shortfall.kind)) {
            let name = one.name.or(one.location).unwrap_or_default();
            bail!("{} {name}: {}", one.label(), finding.shortfall.problem);
        }
    }
    let is_owed = view.statuses.values().any(|node| !node.links.is_empty());
    let is_listed = assessments.iter().any(|one| one.kind == ServiceKind::Mirror);
    ensure!(is_listed || !is_owed, "the status leaves a link out");
    Ok(())
}

/// Waits until no shortfall is left whose cause is gone.
pub(super) async fn until_restored(world: &World) -> Result<()> {
    let is_restored = async || {
        let linked_sites = mirror::sites(world).len();
        for (number, site) in world.sites() {
            check(world, &site.view().await, number < linked_sites)?;
        }
        Ok(())
    };
    let restored = until_slowly("after healing", TIMEOUT, is_restored).await;
    Ok(restored.map_err(|why| Finding { name: "unprotected", what: format!("{why:#}") })?)
}
