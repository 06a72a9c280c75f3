//! Deleting a link. Its copies become ordinary logs, or are deleted if the source has their records.

use std::collections::BTreeMap;

use quorate_client::{
    Client, ErrorKind, LogInfo,
    copy::{Change, DeleteLink, LinkRole, LinkStatus, LogChange},
};

use crate::{
    Error, Mirror, Result, Timing,
    agreement::{Comparison, fork_between},
    loss::forks,
    packer::Packer,
    run::{Writer, start_run},
    site::{ENDING_TERM, Site, is_copy, is_ending},
    status,
};

/// A refusal names at most this many logs.
const NAMED_LOGS: usize = 3;

/// What becomes of a link's copies when it is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copies {
    /// The deletion is refused if there are any.
    Refuse,
    /// They become ordinary logs with new incarnations, unless some are still being copied.
    Keep,
    /// They become ordinary logs, even if they lack rows or parts of atomic appends.
    KeepUnfinished,
    /// They are deleted, unless the source may lack some of their records.
    Delete,
    /// They are deleted, even if no other site has their records.
    Discard,
}

/// What a deletion has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// There was such a link.
    pub existed: bool,
    /// The number of deleted copies.
    pub logs: u64,
    /// The number of copies that have become ordinary logs.
    pub kept: u64,
    /// The kept logs that were still being copied. They may lack rows, or parts of atomic appends.
    pub unfinished: Vec<String>,
    /// An address of each cluster that had copies.
    pub copies_at: Vec<String>,
    /// A site had been promoted by force, and the other one had not rejoined.
    pub diverged: bool,
    /// The link comes back if the old source does.
    pub retired: bool,
}

impl Mirror {
    /// Deletes the link at both sites. The source keeps its logs, and stays writable.
    pub async fn delete(&self, copies: Copies) -> Result<Deleted> {
        let (here, other) = self.peers(true).await?;
        refuse_hidden(&here, other.rows.first()).await?;
        refuse_hidden(&other, here.rows.first()).await?;
        let is_source_here = !has_copy_role(&here) && !other.overrules(&here);
        let [source, copy] = if is_source_here { [here, other] } else { [other, here] };
        let mut deleted = Deleted::default();
        // The source is first, so that no runner copies the logs again, or seals the source.
        if matches!(copies, Copies::Keep | Copies::KeepUnfinished) {
            refuse_unfinished(&source, copies).await?;
            refuse_unfinished(&copy, copies).await?;
            detach(&source, &mut deleted).await?;
            detach(&Site::read(&copy.client, &self.name, true).await?, &mut deleted).await?;
            return Ok(deleted);
        }
        if has_copy_role(&source) {
            return Err(interrupted(&self.name));
        }
        let logs = check(&copy, copies).await?;
        if copies == Copies::Delete && !logs.is_empty() {
            self.check_redundant(&source, &copy, &logs).await?;
        }
        remove(&source, Copies::Refuse, &mut deleted).await?;
        remove(&copy, copies, &mut deleted).await?;
        Ok(deleted)
    }

    /// Fails unless the source has the records of `logs`, or a rejoin has dealt with them.
    async fn check_redundant(&self, source: &Site, copy: &Site, logs: &[LogInfo]) -> Result<()> {
        if copy.has_diverged() {
            let names = logs.iter().filter(|log| has_data(log)).map(|log| &log.name);
            refuse_only_copies(copy, names, "the source has gone back in time")?;
        }
        let is_linked = [source, copy].iter().all(|site| site.rows.len() == site.groups as usize);
        let loss = if is_linked { self.loss().await? } else { None };
        if let Some(loss) = &loss {
            let lost = loss.logs.iter().filter(|log| !log.offsets.is_empty());
            let why = "the promoted site lacks them, and no rejoin has saved them";
            refuse_only_copies(copy, lost.map(|log| &log.name), why)?;
        }
        // After a promotion, the old site has its own incarnations until a runner replaces them.
        let awaits_runner =
            is_linked && source.feeds(copy) && copy.rows.iter().all(|row| row.run == 0);
        let forks = if loss.is_some() || awaits_runner { forks(source).await? } else { Vec::new() };
        let forks: BTreeMap<_, _> = forks.iter().map(|fork| (&fork.log, fork)).collect();
        let new_logs = source.list_matching(&copy.rows[0].patterns).await?.logs;
        // No runner may have seen yet that the source has other records at the same offsets.
        let mut same: Vec<_> =
            logs.iter().filter_map(|log| fork_between(log, new_logs.get(&log.name)?)).collect();
        same.retain(|fork| fork.incarnation == fork.promoted_incarnation);
        let old_logs = logs.iter().map(|log| (log.name.clone(), log.clone())).collect();
        let sites = Comparison { old: copy, new: source, old_logs, new_logs };
        let differing = sites.lower(&mut same, |_| false).await?;
        refuse_only_copies(
            copy,
            differing.iter().map(|fork| &fork.log),
            "the source has lost them",
        )?;
        let originals = sites.new_logs;
        let is_redundant = |log: &LogInfo| match (originals.get(&log.name), forks.get(&log.name)) {
            (Some(original), _) if original.incarnation == log.incarnation => {
                has_records_of(original, log, log.next_offset)
            }
            // Only the records past the fork count as lost, so no rejoin saves the earlier ones.
            (original, Some(fork)) => original.is_some_and(|original| {
                original.incarnation == fork.promoted_incarnation
                    && has_records_of(original, log, fork.next_offset.min(log.next_offset))
            }),
            // If there was a promotion, it lost this log whole, and the rejoin has dealt with it.
            (_, None) => !forks.is_empty(),
        };
        let unique = logs.iter().filter(|log| has_data(log) && !is_redundant(log));
        let why = format!(
            "the source at {} has trimmed or deleted them, or never had them",
            source.address()
        );
        refuse_only_copies(copy, unique.map(|log| &log.name), &why)
    }
}

/// Like [`Mirror::delete`], at one site alone.
pub async fn delete(site: &Client, name: &str, copies: Copies) -> Result<Deleted> {
    let site = Site::read(site, name, true).await?;
    refuse_hidden(&site, None).await?;
    let mut deleted = Deleted::default();
    if matches!(copies, Copies::Keep | Copies::KeepUnfinished) {
        refuse_runner(&site).await?;
        refuse_unfinished(&site, copies).await?;
        detach(&site, &mut deleted).await?;
        return Ok(deleted);
    }
    let logs = check(&site, copies).await?;
    if copies == Copies::Delete {
        let names = logs.iter().filter(|log| has_data(log)).map(|log| &log.name);
        refuse_only_copies(&site, names, "without --from, the source can't be checked")?;
    }
    deleted.retired = crate::retired::retire(&site).await?;
    remove(&site, copies, &mut deleted).await?;
    Ok(deleted)
}

/// Fails if the site may have the link, but the caller can't delete it. `known` is the link as the
/// other site has it.
async fn refuse_hidden(site: &Site, known: Option<&LinkStatus>) -> Result<()> {
    site.check_permissions()?;
    if !site.rows.is_empty() || site.client.who_am_i().await.is_ok_and(|me| me.administrator) {
        return Ok(());
    }
    // The site checks the permission first. A caller who has it would have seen the link.
    let key = match known {
        Some(link) => site.key_with(link.id, &link.patterns),
        None => site.key_with(0, &["*".to_owned()]),
    };
    match site.client.change_link(0, &key, Change::Delete(DeleteLink {})).await {
        Err(error) if error.kind() == ErrorKind::NotAllowed => Err(Error::NoLink(format!(
            "nothing was deleted: the cluster at {} has no link {:?}, or the caller lacks \
             `replicate` on its logs",
            site.address(),
            site.name
        ))),
        Err(error) if error.kind() != ErrorKind::Conflict => Err(error.into()),
        _ => Ok(()),
    }
}

/// Whether the group's logs are copies, or were until an interrupted [`detach`].
fn holds_copies(row: &LinkStatus) -> bool {
    is_copy(row) || is_ending(row)
}

fn has_copy_role(site: &Site) -> bool {
    site.rows.iter().any(holds_copies)
}

fn has_data(log: &LogInfo) -> bool {
    log.start_offset < log.next_offset || log.table.is_some_and(|table| table.keys > 0)
}

/// Whether `original` still has the records that `copy` has before the offset `end`.
fn has_records_of(original: &LogInfo, copy: &LogInfo, end: u64) -> bool {
    let has_trimmed_some = copy.start_offset < original.start_offset.min(end);
    original.next_offset >= end && !has_trimmed_some && !lacks_rows(original)
}

fn lacks_rows(log: &LogInfo) -> bool {
    log.table.is_some_and(|table| table.incomplete)
}

/// Whether a copy is in a state that its original never had.
fn is_unfinished(log: &LogInfo) -> bool {
    log.partial || lacks_rows(log)
}

/// Whether a deletion has changed some of the site's groups. It may then always finish.
fn has_begun(site: &Site) -> bool {
    site.rows.len() < site.groups as usize || site.rows.iter().any(is_ending)
}

/// Without its link, an unfinished copy could never be completed.
async fn refuse_unfinished(site: &Site, copies: Copies) -> Result<()> {
    if copies == Copies::KeepUnfinished || has_begun(site) {
        return Ok(());
    }
    let Some(log) = list_copies(site).await?.into_iter().find(is_unfinished) else { return Ok(()) };
    Err(Error::State(format!(
        "the copy of {:?} at {} is still catching up, and may lack rows or parts of atomic appends, \
         so nothing was changed. Let a runner finish, or add --skip-checks to keep it as it is",
        log.name,
        site.address()
    )))
}

/// Either site may then have the only complete logs.
fn interrupted(name: &str) -> Error {
    Error::Copies(format!(
        "a switch, promotion or deletion of link {name:?} was interrupted, and has to be repeated \
         before copies can be deleted"
    ))
}

fn refuse_only_copies<'a>(
    site: &Site,
    mut logs: impl Iterator<Item = &'a String>,
    why: &str,
) -> Result<()> {
    let mut named: Vec<_> = logs.by_ref().take(NAMED_LOGS).map(|log| format!("{log:?}")).collect();
    if named.is_empty() {
        return Ok(());
    }
    let more = logs.count();
    if more > 0 {
        named.push(format!("and {more} more logs"));
    }
    Err(Error::Copies(format!(
        "the cluster at {} may have the only copy of records in {}: {why}",
        site.address(),
        named.join(", ")
    )))
}

/// A source that keeps its half of the link may refuse appends (`--max-loss`).
async fn refuse_runner(site: &Site) -> Result<()> {
    if has_begun(site) || !has_copy_role(site) {
        return Ok(());
    }
    let link = status(&site.client).await?.links.into_iter().find(|link| link.name == site.name);
    let timeout_ms = Timing::default().takeover.as_millis();
    match link.and_then(|link| link.runner) {
        Some(runner) if u128::from(runner.silent_ms) < timeout_ms => Err(Error::State(format!(
            "{:?} still runs link {:?}, so nothing was changed. Add --from with the source's \
             profile; if the source is gone, stop all runners first",
            runner.name, site.name
        ))),
        _ => Ok(()),
    }
}

/// Makes the checks that single groups would make, before any group is changed. Returns the copies.
async fn check(site: &Site, copies: Copies) -> Result<Vec<LogInfo>> {
    if !has_copy_role(site) {
        return Ok(Vec::new());
    }
    if !site.is_all(LinkRole::Copy) {
        return Err(interrupted(&site.name));
    }
    let next = site.neighbour(LinkRole::Source, &site.rows[0].patterns);
    if let Some(next) = next.filter(|_| copies != Copies::Refuse) {
        return Err(Error::State(format!(
            "link {next:?} mirrors the copies at {} to another site, which would lose its logs and \
             cursors too; delete that link first",
            site.address()
        )));
    }
    let logs = list_copies(site).await?;
    if copies == Copies::Refuse && !logs.is_empty() {
        return Err(Error::Copies(format!(
            "the cluster at {} is the copy of link {:?}, and still has logs ({})",
            site.address(),
            site.name,
            logs.len()
        )));
    }
    Ok(logs)
}

/// In groups that don't have the link as a copy, logs that match are ordinary ones.
async fn list_copies(site: &Site) -> Result<Vec<LogInfo>> {
    if !has_copy_role(site) {
        return Ok(Vec::new());
    }
    let logs = site.list().await?.logs.into_values();
    let is_copied = |group| site.rows.iter().any(|row| row.group == group && holds_copies(row));
    Ok(logs.filter(|log| is_copied(log.group)).collect())
}

impl Deleted {
    fn note(&mut self, site: &Site) {
        self.existed |= !site.rows.is_empty();
        self.diverged |= site.is_forced();
        self.copies_at.extend(has_copy_role(site).then(|| site.address()));
    }
}

/// Deletes the link at one site, whatever its roles, and keeps all logs. Copies are promoted, so
/// that no bookmark, epoch or claim is valid at both sites once their logs diverge.
async fn detach(site: &Site, deleted: &mut Deleted) -> Result<()> {
    deleted.note(site);
    let logs = list_copies(site).await?;
    deleted.kept += logs.len() as u64;
    let unfinished = logs.into_iter().filter(is_unfinished);
    deleted.unfinished.extend(unfinished.map(|log| log.name));
    for row in &site.rows {
        let is_this = |other: &LinkStatus| other.group == row.group;
        // The deletion is tried first, so that a caller who may not delete links promotes nothing.
        match site.change(Change::Delete(DeleteLink {}), is_this).await {
            Err(error) if is_copy(row) && error.kind() == Some(ErrorKind::Conflict) => {
                site.change(Change::Promote(ENDING_TERM.max(row.term + 1)), is_this).await?;
                site.change(Change::Delete(DeleteLink {}), is_this).await?;
            }
            result => drop(result?),
        }
    }
    Ok(())
}

async fn remove(site: &Site, copies: Copies, deleted: &mut Deleted) -> Result<()> {
    deleted.note(site);
    if matches!(copies, Copies::Delete | Copies::Discard) && has_copy_role(site) {
        let runs = start_run(site).await?;
        let mut packer = Packer::new(site.layout, []);
        let gone = |log: LogInfo| LogChange { name: log.name, deleted: true, ..Default::default() };
        let changes: Vec<_> = list_copies(site).await?.into_iter().map(gone).collect();
        deleted.logs += changes.len() as u64;
        let mut requests = packer.add(changes);
        requests.extend(packer.finish().into_iter().flatten());
        let mut writer = Writer::new(site, &runs, 0);
        writer.send(requests, 0).await?;
        writer.flush().await?;
    }
    site.change(Change::Delete(DeleteLink {}), |_| true).await?;
    Ok(())
}
