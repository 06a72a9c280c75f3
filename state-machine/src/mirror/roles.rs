//! Creating and deleting links, and changing which site writes. A change takes effect for all logs of the group at once.

use super::{CopyOf, Following, Fork, Link, LinkKey, Role, ages, loss, recovery, suspension};
use crate::{
    access::Action,
    apply::{Context, Done, Session},
    command::{ChangeLink, LinkChange},
    copy::LEAP,
    cursor, keys,
    level::FormatLevel,
    limits::MAX_LINKS,
    outcome::Refused,
    planted, retention,
    types::{Incarnation, LogIndex, LogName, Offset, WriterEpoch},
    values::LogMeta,
    view::{View, ViewError},
};

/// The link after a change, and the logs that got new incarnations.
type Changed = (Option<Box<Link>>, Vec<Incarnation>);

pub(super) fn apply<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    ChangeLink { key, change }: &ChangeLink,
) -> Result<Done<Changed>, ViewError> {
    let mut others = session.links()?.to_vec();
    let found =
        others.iter().position(|link| link.key.name == key.name).map(|at| others.remove(at));
    let refuse = |why| Ok(Done::refused(None, Refused::LinkState { link: key.name.clone(), why }));
    let mut link = match (found, *change) {
        (Some(link), LinkChange::Extend) if key.extends(&link.key) => link,
        (Some(link), _) if link.key != *key => {
            return refuse("another link has this name here".to_owned());
        }
        (Some(link), _) => link,
        (None, LinkChange::Delete | LinkChange::Retire) => {
            return Ok(Done::accepted(None, (None, Vec::new())));
        }
        (None, LinkChange::Create { .. } | LinkChange::Revive { .. })
            if others.len() >= MAX_LINKS =>
        {
            return Ok(Done::refused(None, Refused::TooManyLinks { limit: MAX_LINKS as u64 }));
        }
        (None, LinkChange::Create { peer, role, limits }) => {
            let (key, generation) = (key.clone(), context.number());
            let (term, forced, run, skipped_records) = (1, false, 0, 0);
            let link =
                Link { key, peer, role, term, forced, limits, generation, run, skipped_records };
            if let Some(why) = obstacle_to_creation(session, &link, &others)? {
                return refuse(why);
            }
            link
        }
        (None, LinkChange::Revive { .. }) => {
            let Some(link) = recovery::retired(session, key)? else {
                return refuse("there is no such link here".to_owned());
            };
            if let Some(why) = clash(&link, &others) {
                return refuse(why);
            }
            link
        }
        (None, _) => return refuse("there is no such link here".to_owned()),
    };
    if change.is_of_runner()
        && let Some(refused) = super::runner::refusal(session, context, &link)?
    {
        return Ok(Done::refused(None, refused));
    }
    let upstream = others.iter().find(|other| other.role == Role::Copy && overlap(other, key));
    let upstream = upstream.map(|other| other.key.name.as_str());
    let (mut renamed, mut keep) = (Vec::new(), true);
    match (*change, link.role) {
        (LinkChange::Create { peer, .. } | LinkChange::Revive { peer }, _) if peer == link.peer => {
        }
        (LinkChange::Diverge { run }, Role::Copy) if run == link.run && run > 0 => link.run = 0,
        (LinkChange::Follow { peer, term }, _) if (peer, term) == (link.peer, link.term) => {}
        (LinkChange::Follow { peer, term }, role) if term > link.term && !link.forced => {
            link.peer = peer;
            if let Some(why) = clash(&link, &others) {
                return refuse(why);
            }
            enter(session, &mut link, role, term, context);
            // The bound would stop the source until the mirror has caught up.
            suspension::begin(session, &mut link);
            if role == Role::Copy {
                forget_proofs(session, &mut link, context)?;
            }
        }
        (LinkChange::LowerFork { log, end }, Role::Source) if link.forced => {
            if !recovery::lower_fork(session, &link, log, end)? {
                return refuse("the log was deleted meanwhile; repeat the command".to_owned());
            }
        }
        (LinkChange::Retire, Role::Source) if link.forced => {
            recovery::retire(session, &link);
            keep = false;
        }
        (LinkChange::StartRun, Role::Copy) => {
            link.run = context.number();
            super::runner::note(session, context, &link);
        }
        (LinkChange::Seal { term }, Role::Copy) if term == link.term => {}
        (LinkChange::Open { term, .. }, Role::Source) if term == link.term && !link.forced => {}
        (LinkChange::Promote { term }, Role::Source) if term == link.term && link.forced => {}
        (LinkChange::Seal { .. } | LinkChange::Promote { .. }, _) if upstream.is_some() => {
            let other = upstream.unwrap_or_default();
            return refuse(format!(
                "this site has its logs as copies through link {other:?}, so it doesn't write them"
            ));
        }
        (LinkChange::Seal { term }, _) if term > link.term => {
            enter(session, &mut link, Role::Copy, term, context);
            seal(session, &link)?;
        }
        (LinkChange::Open { term, epoch_floor }, Role::Copy) if term == link.term + 1 => {
            let logs = copies(session, key)?;
            let is_partial = |log: &LogMeta| {
                log.mirroring.copy.as_ref().is_some_and(|copy| copy.partial)
                    || log.table.as_ref().is_some_and(|table| table.incomplete)
            };
            if let Some((name, _)) = logs.iter().find(|(_, log)| is_partial(log)) {
                return refuse(format!("log {name:?} is not copied completely"));
            }
            enter(session, &mut link, Role::Source, term, context);
            session.group.epoch_floor = session.group.epoch_floor.max(epoch_floor.0);
            logs.into_iter().try_for_each(|(name, log)| open(session, &name, log))?;
        }
        (LinkChange::Promote { term }, role) if term > link.term => {
            // An interrupted switch leaves a site with both roles. All its groups fork alike.
            if role == Role::Source {
                seal(session, &link)?;
            }
            enter(session, &mut link, Role::Source, term, context);
            // The bound would stop this site too, because the peer confirms nothing.
            suspension::begin(session, &mut link);
            link.forced = true;
            renamed = promote(session, &link)?;
        }
        (LinkChange::Rejoined { term }, Role::Source) if term == link.term => link.forced = false,
        (LinkChange::Extend, _) if link.key == *key => {}
        (LinkChange::Notify(_), Role::Copy) => {}
        (LinkChange::Extend, role) => {
            if !key.only_completes(&link.key)
                && let Some(refused) = obstacle_to_more_logs(session, context, key, role)?
            {
                return Ok(Done::refused(None, refused));
            }
            link.key = key.clone();
            if let Some(why) = clash(&link, &others) {
                return refuse(why);
            }
            if role == Role::Copy {
                forget_proofs(session, &mut link, context)?;
            }
        }
        (LinkChange::SetLimits(limits), _) => {
            link.limits = limits;
            if limits.max_loss_ms == 0 {
                session.set_row(loss::key(key.id), None);
            } else {
                suspension::set(session, &link, 0);
            }
        }
        (LinkChange::ChangeLimits { max_loss_ms, max_age_ms }, _) => {
            link.limits.max_age_ms = max_age_ms.unwrap_or(link.limits.max_age_ms);
            if let Some(max_loss_ms) = max_loss_ms {
                link.limits.max_loss_ms = max_loss_ms;
                suspension::set(session, &link, 0);
                if max_loss_ms == 0 {
                    session.set_row(loss::key(key.id), None);
                }
            }
        }
        (LinkChange::Suspend { .. }, _) if link.limits.max_loss_ms > 0 => {}
        (LinkChange::Suspend { max_loss_ms }, _) => suspension::set(session, &link, max_loss_ms),
        (LinkChange::Confirm { index, at }, _) => {
            loss::confirm(session, key.id, index, at)?;
            suspension::end_if_current(session, &mut link, index, at)?;
        }
        (LinkChange::Delete, role) => {
            if role == Role::Copy && !copies(session, key)?.is_empty() {
                return refuse("it still has copies here: --keep-copies keeps them".to_owned());
            }
            if others.iter().all(|other| !overlap(other, key)) {
                forget_forks(session, key)?;
            }
            for (row, _) in session.scan(&keys::lane(key.id, 0), &keys::lane(key.id, u64::MAX))? {
                session.set_row(row, None);
            }
            keep = false;
        }
        (_, role) => {
            let role = if role == Role::Copy { "the copy" } else { "the source" };
            let term = link.term;
            return refuse(format!(
                "the change doesn't fit its state: this site is {role} in term {term}. Compare \
                 `quorate mirror status` with the other site's"
            ));
        }
    }
    let link = keep.then_some(link);
    others.extend(link.clone());
    session.set_links(others)?;
    Ok(Done::accepted(None, (link.map(Box::new), renamed)))
}

fn overlap(link: &Link, key: &LinkKey) -> bool {
    key.patterns.iter().any(|pattern| link.key.overlaps(pattern))
}

/// A log has one source, and doesn't travel to the same peer twice, or back from it.
fn clash(link: &Link, others: &[Link]) -> Option<String> {
    let clashes = |other: &&Link| {
        let both_copy = (other.role, link.role) == (Role::Copy, Role::Copy);
        other.key.id == link.key.id
            || overlap(other, &link.key) && (both_copy || other.peer == link.peer)
    };
    let other = others.iter().find(clashes)?;
    Some(format!("its logs overlap those of link {:?}", other.key.name.as_str()))
}

/// Begins a generation without a run, because earlier proofs of age don't include the added logs.
fn forget_proofs<V: View>(
    session: &mut Session<'_, V>,
    link: &mut Link,
    context: Context<'_>,
) -> Result<(), ViewError> {
    link.generation = context.number();
    link.run = 0;
    for (name, mut log) in copies(session, &link.key)? {
        log.mirroring.copy.as_mut().expect("only copies are listed").generation = link.generation;
        session.set_log(name.as_str(), Some(log));
    }
    Ok(())
}

/// Ends the runs and the proofs of age of all copies, which may have gone back in time.
pub(crate) fn restart_copies<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
) -> Result<(), ViewError> {
    let mut links = session.links()?.to_vec();
    for link in links.iter_mut().filter(|link| link.role == Role::Copy) {
        forget_proofs(session, link, context)?;
    }
    session.set_links(links)
}

/// Adding logs to a link has the conditions of a new link for them.
fn obstacle_to_more_logs<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    key: &LinkKey,
    role: Role,
) -> Result<Option<Refused>, ViewError> {
    let action = Action::Operate;
    if let Some(name) = context.principal
        && session.principal(name)?.is_some_and(|principal| !principal.may(action, None))
    {
        return Ok(Some(Refused::NotAllowed {
            principal: Some(name.to_owned()),
            action,
            log: None,
        }));
    }
    if role == Role::Source {
        return Ok(None);
    }
    let own = session.logs_of(key)?.into_iter().find(|(_, log)| log.mirroring.copy.is_none());
    Ok(own.map(|(name, _)| Refused::LinkState {
        link: key.name.clone(),
        why: format!("log {name:?} exists here, and a mirror overwrites nothing"),
    }))
}

fn obstacle_to_creation<V: View>(
    session: &mut Session<'_, V>,
    link: &Link,
    others: &[Link],
) -> Result<Option<String>, ViewError> {
    if let Some(why) = clash(link, others) {
        return Ok(Some(why));
    }
    if link.role == Role::Source {
        return Ok(None);
    }
    let existing = session.logs_of(&link.key)?.into_iter().next();
    Ok(existing.map(|(name, _)| {
        format!("log {name:?} exists here, and a mirror overwrites nothing. Choose other logs, or another cluster")
    }))
}

fn enter<V: View>(
    session: &mut Session<'_, V>,
    link: &mut Link,
    role: Role,
    term: u64,
    context: Context<'_>,
) {
    assert!(term > link.term, "a link's term only rises");
    (link.role, link.term, link.forced) = (role, term, false);
    (link.generation, link.run) = (context.number(), 0);
    session.set_row(loss::key(link.key.id), None);
}

fn copies<V: View>(
    session: &mut Session<'_, V>,
    key: &LinkKey,
) -> Result<Vec<(LogName, LogMeta)>, ViewError> {
    let mut logs = session.logs_of(key)?;
    logs.retain(|(_, log)| log.mirroring.copy.is_some());
    Ok(logs)
}

/// An unfinished restore is left as it is: it was never exported, and can only be deleted from now on.
fn seal<V: View>(session: &mut Session<'_, V>, link: &Link) -> Result<(), ViewError> {
    for (name, mut log) in session.logs_of(&link.key)? {
        if log.copying.is_none() {
            retention::apply::set_due(session, &mut log, None);
            ages::freeze(session, &mut log);
            let partial = log.mirroring.copy.is_some_and(|copy| copy.partial);
            let (link, generation) = (link.key.name.clone(), link.generation);
            let copy =
                CopyOf { link, generation, replaced_at: LogIndex(0), partial, source_start: None };
            log.mirroring.copy = Some(Box::new(copy));
            session.set_log(name.as_str(), Some(log));
        }
    }
    Ok(())
}

/// Makes a copy an ordinary log, whose retention is in force.
pub(super) fn open<V: View>(
    session: &mut Session<'_, V>,
    name: &LogName,
    mut log: LogMeta,
) -> Result<(), ViewError> {
    let copy = log.mirroring.copy.take().expect("only a copy is opened");
    if copy.partial && session.has(FormatLevel::V0_11) {
        cursor::mirror::mark_outboxes_as_lagging(session, log.incarnation)?;
    }
    // After a forced promotion, the missing rows will never come.
    log.table.iter_mut().for_each(|table| table.incomplete = false);
    log.following = Following::default();
    cursor::mirror::forget_local_marks(session, log.incarnation)?;
    ages::resume(session, name.as_str(), &mut log)?;
    let retention = log.retained.map(|retained| retained.retention);
    retention::apply::apply_to(session, name.as_str(), &mut log, retention)?;
    session.set_log(name.as_str(), Some(log));
    Ok(())
}

/// Opens the copies so that nothing that the peer has granted since the last cut is valid here.
fn promote<V: View>(
    session: &mut Session<'_, V>,
    link: &Link,
) -> Result<Vec<Incarnation>, ViewError> {
    forget_forks(session, &link.key)?;
    let logs = copies(session, &link.key)?;
    let epochs = logs.iter().filter_map(|(_, log)| log.writer_epoch.map(|epoch| epoch.0));
    let floor = epochs.fold(session.group.epoch_floor, u64::max).saturating_add(LEAP);
    session.group.epoch_floor = floor;
    let renamed = logs.iter().map(|(_, log)| log.incarnation).collect();
    for (name, mut log) in logs {
        let promoted = match planted::is("promotion_keeps_incarnation") {
            true => log.shown(),
            false => link.new_incarnation(name.as_str(), log.incarnation),
        };
        let fork = Fork { incarnation: log.shown(), next_offset: log.next_offset, promoted };
        // No other site's log agrees with a table that lacks rows.
        let is_whole = log.table.as_ref().is_none_or(|table| !table.incomplete);
        if session.has(FormatLevel::V0_9) {
            let end = if is_whole { log.next_offset } else { Offset(0) };
            log.lineage = log.lineage.forked(log.shown(), end).dated(session.now());
        }
        if is_whole {
            session.set_row(keys::fork(name.as_str()), Some(fork.encode().into()));
        }
        log.mirroring.shown = Some(promoted);
        log.writer_epoch = log.writer_epoch.map(|_| WriterEpoch(floor.saturating_add(1)));
        cursor::mirror::leap_claims(session, log.incarnation)?;
        open(session, &name, log)?;
    }
    Ok(renamed)
}

fn forget_forks<V: View>(session: &mut Session<'_, V>, key: &LinkKey) -> Result<(), ViewError> {
    for (row, _) in session.scan(&keys::fork(""), &keys::after_forks())? {
        let name = keys::parse_fork(&row).map_err(ViewError::damaged("a fork's key"))?;
        if key.may_include(name, session.group.level) {
            session.set_row(row, None);
        }
    }
    Ok(())
}
