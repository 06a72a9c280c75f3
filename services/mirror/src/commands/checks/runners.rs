//! The check that a link's runners may copy the logs that an extension adds.
//!
//! A runner that may not replicate all of a link's logs copies the others, but without their cursors
//! and without a proven age.

use std::collections::BTreeSet;

use quorate_client::Principal;
use quorate_kit::{access::has_action, exit::Failure, shell, target};
use quorate_proto::{admin::v1::ServiceKind, patterns, services};

use super::{nodes::Nodes, principals};
use crate::{
    Result,
    commands::sites::Sites,
    site::{Site, covers, is_copy},
};

/// Refuses to extend the link by `more`, and to whole topics, if a running runner may not follow. A
/// caller who may not see a site's services and principals gets no check there.
pub async fn refuse_extension(sites: &Sites, more: &[String]) -> Result<(), Failure> {
    let grants = missing_grants(sites, more).await.map_err(|error| sites.failure(error))?;
    if grants.is_empty() {
        return Ok(());
    }
    Err(Failure::refused(
        "a runner of this link may not replicate the added logs, so the whole link would fall \
         behind; nothing was changed",
    )
    .advise(format!("allow it with `{}`, and then repeat this command", grants.join(" && "))))
}

/// The commands that give the runners what they lack, at both sites.
async fn missing_grants(sites: &Sites, more: &[String]) -> Result<Vec<String>> {
    let (here, other) = sites.mirror.peers(true).await?;
    let runners_here = restricted_runners(&here).await?;
    let runners_there = restricted_runners(&other).await?;
    if runners_here.is_empty() && runners_there.is_empty() {
        return Ok(Vec::new());
    }
    let (source, copy) = match here.rows.iter().all(is_copy) {
        true => (&other, &here),
        false => (&here, &other),
    };
    // The extension itself reports a link that is missing.
    let Some(link) = source.rows.first() else { return Ok(Vec::new()) };
    let named = [&link.patterns[..], more].concat();
    let mut added = patterns::extended(&named, &source.divided_by(&named, copy).await?);
    added.retain(|pattern| !link.patterns.contains(pattern));

    let grants_here = runners_here.iter().filter_map(|runner| grant(runner, &added));
    let grants_there = runners_there.iter().filter_map(|runner| grant(runner, &added));
    let grants_here = grants_here.map(|command| target::qualify(&command));
    let grants_there = grants_there.map(|command| sites.other_target.qualify(&command));
    Ok(grants_here.chain(grants_there).collect())
}

/// The principals with which runners of the link report to this site, except for administrators.
async fn restricted_runners(site: &Site) -> Result<Vec<Principal>> {
    let nodes = Nodes::read(site).await;
    let mut running = services::joined(nodes.statuses.iter());
    running.retain(|service| {
        let report = service.report;
        report.kind() == ServiceKind::Mirror && report.name == site.name && !service.is_silent()
    });
    let mut names: BTreeSet<&str> = running.iter().map(|service| service.principal).collect();
    names.remove("");
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let Some(table) = principals::read(site).await?.filter(principals::is_closed) else {
        return Ok(Vec::new());
    };
    let is_restricted = |principal: &Principal| {
        names.contains(principal.name.as_str())
            && !has_action(principal, "admin")
            && !table.administrators.contains(&principal.name)
    };
    Ok(table.principals.iter().filter(|principal| is_restricted(principal)).cloned().collect())
}

/// The command that lets `runner` replicate all of `patterns`. `None` if it may already.
fn grant(runner: &Principal, patterns: &[String]) -> Option<String> {
    let rules = || runner.rules.iter().filter(|rule| rule.actions.iter().any(|a| a == "replicate"));
    let lacking =
        patterns.iter().filter(|pattern| !rules().any(|rule| covers(&rule.logs, pattern)));
    let options: Vec<String> =
        lacking.map(|pattern| format!("--allow=replicate:{pattern}")).collect();
    if options.is_empty() {
        return None;
    }
    Some(format!("quorate access add {} {}", shell::command(options), shell::operand(&runner.name)))
}
