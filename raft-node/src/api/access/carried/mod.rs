//! Revocations that links carry between sites.
//!
//! A runner passes on everything that a site has revoked and not given again, so a link that has missed something
//! catches up with its next call. Both ends work from their audit logs, and store nothing else.
//!
//! - `history`: what the audit log tells about each principal.
//! - `listing`: a site's revocations on the wire.
//! - `decide`: what they change at the receiving site.

mod decide;
mod history;
mod listing;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
};

use parking_lot::Mutex;
use prost::Message;
use quorate_proto::{admin::v1::AccessOrigin, copy::v1 as wire};
use quorate_state_machine::{
    access::{AUDIT_LOG, Logs, PrincipalName},
    batch,
    command::AccessChange,
    mirror::{Link, Role},
    types::{GroupId, LogName, Offset},
};

use self::{
    decide::{Decision, Sites},
    history::History,
    listing::Revoked,
};
use super::{
    Access, ApiError, Caller, Context, Table,
    audit::{self, Author},
    revocation::{self, Revocation},
};
use crate::{api::context::Deadline, runtime};

/// Keeps an answer below the limit on messages.
const MAX_BYTES: usize = 3 << 20;

/// The audit record of this many principals with the largest rules is still a valid record.
const AT_A_TIME: usize = 16;

/// How much of the audit log is read at a time.
const READ_BYTES: usize = 1 << 20;

/// What the leader of group 0 remembers between the calls of runners.
#[derive(Default)]
pub(super) struct Carried {
    read: Mutex<Read>,
    received: Mutex<Received>,
}

/// The part of the audit log that was read.
#[derive(Default)]
struct Read {
    history: History,
    start_offset: Offset,
    /// Of the last batch. A group that was restored may have other records at the same offsets.
    last_crc32c: Option<u32>,
}

/// The last report through each link, by the link's id. A site in the middle of a chain passes these on, because it
/// need not have the principals of the next one. Runners repeat their reports, so a new leader gets them too.
#[derive(Default)]
struct Received {
    by_link: BTreeMap<u64, Vec<wire::Revocations>>,
    changes: u64,
}

impl Read {
    fn catch_up(&mut self, context: &Context) -> Result<(), ApiError> {
        let view = context.replicas.first().group().view()?;
        let Some(log) = view.log(&LogName::new(AUDIT_LOG)?)? else { return Ok(()) };
        let read =
            |from, max_bytes| view.batches(log.incarnation, from, log.next_offset, max_bytes);
        let end = self.history.next_offset;
        let continues = self.start_offset == log.start_offset
            && end > log.start_offset.0
            && read(Offset(end - 1), 0)?.first().map(|batch| batch.crc32c) == self.last_crc32c;
        if !continues {
            *self = Self { start_offset: log.start_offset, ..Self::default() };
        }
        loop {
            let from = Offset(self.history.next_offset).max(log.start_offset);
            let batches = read(from, READ_BYTES)?;
            if batches.is_empty() {
                return Ok(());
            }
            for stored in batches {
                // Each change appends a plain batch of one record.
                let first = stored.body.as_plain().and_then(|body| batch::records(body).next());
                let value = first.and_then(Result::ok).map_or(&[][..], |record| record.value);
                self.history.add(stored.next_offset().0 - 1, value);
                self.last_crc32c = Some(stored.crc32c);
            }
        }
    }
}

impl Access {
    fn with_history<T>(
        &self,
        context: &Context,
        work: impl FnOnce(&History) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        runtime::in_place(|| {
            let mut read = self.carried.read.lock();
            read.catch_up(context)?;
            work(&read.history)
        })
    }

    /// When a principal of this name was last removed, as far as the audit log goes back.
    pub(super) fn removed_ms(
        &self,
        context: &Context,
        name: &PrincipalName,
    ) -> Result<Option<u64>, ApiError> {
        self.with_history(context, |history| {
            Ok(history.principals.get(name.as_str()).and_then(|past| past.removed_ms))
        })
    }

    /// The revocations for the peer of `link`. `links` are all of this site's.
    pub(in crate::api) fn list_revocations(
        &self,
        context: &Context,
        link: &Link,
        links: &[Link],
        known_version: Option<u64>,
    ) -> Result<wire::ListRevocationsResponse, ApiError> {
        let mut hasher = DefaultHasher::new();
        let revision = self.table(context)?.revision.0;
        (context.node_id, revision, self.carried.received.lock().changes).hash(&mut hasher);
        let mut answer = wire::ListRevocationsResponse {
            cluster_id: context.cluster.to_vec().into(),
            version: hasher.finish(),
            sites: Vec::new(),
        };
        if known_version == Some(answer.version) {
            return Ok(answer);
        }
        answer.sites.push(self.with_history(context, |history| {
            // The table must not be older than the history, or a revoked rule would count as remaining.
            let table = self.table(context)?;
            Ok(wire::Revocations {
                path: vec![answer.cluster_id.clone()],
                audit_offset: history.next_offset,
                principals: listing::of_site(history, &table, self.wall_ms(), MAX_BYTES),
            })
        })?);
        let mut received = self.carried.received.lock();
        received.by_link.retain(|id, _| links.iter().any(|link| link.key.id == *id));
        for site in received.by_link.values().flatten() {
            if site.path.iter().all(|passed| passed[..] != link.peer) {
                let mut site = site.clone();
                site.path.push(answer.cluster_id.clone());
                let left = MAX_BYTES.saturating_sub(answer.encoded_len());
                listing::truncate(&mut site.principals, left);
                answer.sites.push(site);
            }
        }
        answer.sites.retain(|site| !site.principals.is_empty());
        Ok(answer)
    }

    /// Takes away what the peer of `link` reports as revoked. `logs` are those that the caller replicates through it.
    /// Returns the principals that have lost something.
    pub(in crate::api) async fn carry_revocations(
        &self,
        context: &Context,
        caller: &Caller,
        link: &Link,
        logs: &[Logs],
        mut sites: Vec<wire::Revocations>,
        deadline: Deadline,
    ) -> Result<Vec<String>, ApiError> {
        let name = link.key.name.as_str();
        let has_switched = self.with_history(context, |history| Ok(history.has_switched(name)))?;
        let take_turns = link.forced || has_switched;
        if link.role == Role::Source && !take_turns {
            return Ok(Vec::new());
        }
        sites.retain(|site| site.path.iter().all(|passed| passed[..] != context.cluster));
        let reports = sites.iter().map(|site| Report::from_wire(site, link));
        let reports: Vec<Report> = reports.collect::<Result<_, _>>()?;
        self.remember(link, sites);

        let mut changed = Vec::new();
        let mut refusal = None;
        for report in &reports {
            let mut rest = report.principals.iter();
            while !rest.as_slice().is_empty() {
                // The history must not be older than the table. If it is newer, apply refuses the change.
                let table = self.table(context)?;
                let decisions: Vec<_> = self.with_history(context, |history| {
                    let sites = Sites {
                        table: &table,
                        history,
                        configured: &self.settings.administrators,
                        logs,
                        here: context.cluster,
                        there: report.cluster_id,
                        take_turns: take_turns && report.cluster_id == link.peer,
                        now_ms: self.wall_ms(),
                    };
                    let decide = |it: &Revoked| Some((it.name.clone(), sites.decide(it)?));
                    Ok(rest.by_ref().filter_map(decide).take(AT_A_TIME).collect())
                })?;
                let author = Author { link: Some(name), ..caller.author() };
                let (change, refused) = report.change(&table, author, decisions, self.wall_ms())?;
                refusal = refusal.or(refused);
                let Some(change) = change else { continue };
                changed.extend(change.changes.iter().map(|(name, _)| name.to_string()));
                // The runner has no permission to change principals, so the node asks in its own name.
                let command = Caller::unrestricted(None).asks(change);
                context.execute(GroupId(0), command, deadline).await?;
            }
        }
        refusal.map_or(Ok(changed), Err)
    }

    fn remember(&self, link: &Link, sites: Vec<wire::Revocations>) {
        let mut received = self.carried.received.lock();
        if received.by_link.get(&link.key.id) != Some(&sites) {
            received.by_link.insert(link.key.id, sites);
            received.changes += 1;
        }
    }
}

/// The revocations of one site.
struct Report {
    cluster_id: [u8; 16],
    audit_offset: u64,
    principals: Vec<Revoked>,
}

impl Report {
    fn from_wire(site: &wire::Revocations, link: &Link) -> Result<Self, ApiError> {
        if site.path.last().is_none_or(|last| last[..] != link.peer) {
            return Err(ApiError::invalid("the path of revocations must end at the link's peer"));
        }
        Ok(Self {
            cluster_id: listing::cluster_id(&site.path[0])?,
            audit_offset: site.audit_offset,
            principals: site.principals.iter().map(Revoked::from_wire).collect::<Result<_, _>>()?,
        })
    }

    /// The command for these decisions, if they change anything. A principal that is at its limit of revoked
    /// certificates must not hold up the rest, so that refusal is returned next to the command.
    fn change(
        &self,
        table: &Table,
        author: Author<'_>,
        decisions: Vec<(PrincipalName, Decision)>,
        now_ms: u64,
    ) -> Result<(Option<AccessChange>, Option<ApiError>), ApiError> {
        let mut changes = Vec::new();
        let mut certificates = Vec::new();
        let mut refusal = None;
        for (name, decision) in decisions {
            let revoke = |id| Revocation { principal: name.clone(), id, any_name: false };
            let revoked: Vec<_> = decision.certificates.into_iter().map(revoke).collect();
            match revocation::rows(table, &[], &revoked, now_ms) {
                Ok(_) => certificates.extend(revoked),
                Err(error) => refusal = Some(error),
            }
            if decision.new.as_ref() != table.principals.get(&name) {
                changes.push((name, decision.new));
            }
        }
        let rows = revocation::rows(table, &changes, &certificates, now_ms)?;
        if rows.is_empty() {
            return Ok((None, refusal));
        }
        let origin = AccessOrigin {
            cluster_id: self.cluster_id.to_vec().into(),
            audit_offset: self.audit_offset,
            own: rows.iter().map(|(name, _)| name.to_string()).collect(),
        };
        let enforced = table.enforced;
        let audit =
            audit::record(author, Some(&origin), table, &changes, &certificates, enforced, now_ms)?;
        let change = AccessChange {
            expected: table.revision,
            revision: None,
            enforced,
            node_secret: rand::random(),
            changes: rows,
            audit: Some(audit),
        };
        Ok((Some(change), refusal))
    }
}
