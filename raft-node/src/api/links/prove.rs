//! `Prove`: a runner's report, and the proof of a copy's age.

use std::time::Duration;

use quorate_proto::{admin::v1::RunnerStatus, copy::v1 as wire};
use quorate_state_machine::{limits::MAX_GROUPS, mirror::Role, types::LogIndex};

use super::{key, refused_patterns, replicate, status::status};
use crate::api::{
    access::{Caller, Need, Needs},
    context::{Context, Deadline},
    cursors::at_most,
    errors::ApiError,
};

/// The longest problem that a runner reports.
const MAX_PROBLEM_BYTES: u64 = 1024;

fn report(runner: RunnerStatus) -> Result<RunnerStatus, ApiError> {
    at_most("the number of bytes in the runner's name", runner.name.len() as u64, u8::MAX.into())?;
    at_most("the number of bytes in `problem`", runner.problem.len() as u64, MAX_PROBLEM_BYTES)?;
    at_most("the number of `groups`", runner.groups.len() as u64, MAX_GROUPS.into())?;
    for group in &runner.groups {
        at_most("a group's number", (*group).into(), (MAX_GROUPS - 1).into())?;
    }
    Ok(runner)
}

pub(in crate::api) async fn prove(
    context: &Context,
    caller: Caller,
    request: wire::ProveRequest,
    _: Deadline,
) -> Result<wire::ProveResponse, ApiError> {
    let key = key(request.link.as_ref())?;
    let report = request.runner.map(report).transpose()?;
    let is_restricted = !refused_patterns(context, &caller, &key.patterns)?.is_empty();
    let round = (&request.ticket[..], Duration::from_millis(request.source_age_ms));
    let mut links = Vec::new();
    for group in context.replicas.local_groups() {
        let view = group.view()?;
        let all = view.links()?;
        let copies = all.iter().filter(|link| link.role == Role::Copy);
        context
            .origins
            .keep_only(group.id, &copies.map(|link| link.generation).collect::<Vec<_>>());
        let Some(link) = all.iter().find(|link| link.key == key) else { continue };
        if let Some(report) = &report
            && link.role == Role::Source
            && request.groups.is_empty()
        {
            context.contacts.report(group.id, link, report, request.source_age_ms);
        }
        // Only a copy has a run, and each generation has runs of its own.
        let is_current =
            |of: &&wire::ProvenGroup| of.group == group.id.0 && of.run == link.run && of.run > 0;
        let may_report = match caller.name() {
            Some(name) if is_restricted => view.is_runner(&key, name)?,
            _ => true,
        };
        if may_report && let Some(proven) = request.groups.iter().find(is_current) {
            let (copy, applied) =
                ((group.id, link.generation), view.applied().unwrap_or_default().index);
            context.origins.prove(copy, round, LogIndex(proven.log_index), applied);
            context.origins.report(copy, report.clone());
        }
        links.push(status(context, group.id, &view, link)?);
    }
    let token_expires_ms = context.access.token_expires_ms(context, &caller)?;
    Ok(wire::ProveResponse { ticket: context.origins.ticket(), links, token_expires_ms })
}

impl Needs for wire::ProveRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        replicate(self.link.as_ref(), needs);
    }

    /// A ticket, or a report to the source, vouches for all of the link's logs.
    fn any_suffices(&self) -> bool {
        self.ticket.is_empty() && !self.groups.is_empty()
    }
}
