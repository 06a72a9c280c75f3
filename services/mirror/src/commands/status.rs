//! `quorate mirror status`: what this site knows about its links.

use std::collections::BTreeSet;

use quorate_client::copy::{LinkContact, LinkNotice};
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::{Align, Output, Table, records::escaped, units},
    sdk, shell,
    target::{self, Destructive},
};
use quorate_proto::{admin::v1::ReplacedCursor, groups::name_groups};
use serde_json::{Value, json};

use super::{other_profile, peers::Peer, time};
use crate::{Link, Role, site::is_ending, status::missing_groups, topics::name_topics};

/// A runner that works reports several times a second.
const SILENT_MS: u64 = 3000;

/// A runner's token needs attention this long before it expires: three weeks.
const TOKEN_WARNING_MS: u64 = 21 * 24 * 3_600_000;

pub async fn run(name: Option<&str>, global: &Global, output: Output) -> Result<Exit, Failure> {
    let client = sdk::client(global)?;
    let mut status = crate::status(&client).await?;
    if let Some(name) = name {
        status.links.retain(|link| link.name == name);
        if status.links.is_empty() {
            return Err(Failure::refused(format!("this site has no link {name:?}"))
                .advise("quorate mirror status lists the links that you may see"));
        }
    }
    for (node, why) in &status.unreachable {
        output.note(&format!("Node {node} did not answer: {}", escaped(why.as_bytes())));
    }
    let missing = match status.links.is_empty() {
        true => Vec::new(),
        false => missing_groups(&client).await.unwrap_or_else(|error| {
            output.note(&format!("Can't tell whether every group has a majority: {error}"));
            Vec::new()
        }),
    };
    let from = other_profile(global);
    let peers = if status.links.is_empty() { Vec::new() } else { Peer::all(global, output).await };
    let attention = |link| {
        let state = outage(link, &missing).or_else(|| attention(link, status.groups, &from));
        let peer = peers.iter().find(|peer| peer.is_of(link));
        peer.and_then(|peer| peer.attention(link))
            .into_iter()
            .chain(state)
            .chain(partial(link, &from))
            .chain(replaced(link))
            .chain(expiring(link))
            .reduce(|first, second| format!("{first} {second}"))
    };
    let links: Vec<_> = status.links.iter().map(|link| (link, attention(link))).collect();
    let documents: Vec<_> = links.iter().map(document).collect();
    let mut answer = json!({ "links": documents });
    if !missing.is_empty() {
        answer["missing_groups"] = json!(missing);
    }
    output.answer(&answer, || text(&links, &peers, output.color))?;
    Ok(if links.iter().all(|(_, attention)| attention.is_none()) {
        Exit::Ok
    } else {
        Exit::Refused
    })
}

/// The bound on loss that waits for the mirror in some of a source's groups.
fn suspended_max_loss_ms(link: &Link) -> Option<u64> {
    let bounds = link.groups.iter().filter_map(|row| row.suspended_max_loss_ms);
    bounds.max().filter(|ms| *ms > 0 && link.role != Role::Copy)
}

fn document((link, attention): &(&Link, Option<String>)) -> Value {
    let runner = link.runner.as_ref();
    json!({
        "name": link.name, "role": link.role.as_str(), "term": link.term, "patterns": link.patterns,
        "peer_cluster_id": uuid::Uuid::from_slice(&link.peer_cluster_id).ok(),
        "max_age_ms": link.limits.max_age_ms, "max_loss_ms": link.limits.max_loss_ms,
        "suspended_max_loss_ms": suspended_max_loss_ms(link),
        "age_ms": link.age_ms, "unconfirmed_ms": link.unconfirmed_ms,
        "last_contact_ms": link.contact.filter(|it| !it.none_yet).map(|it| it.silent_ms),
        "token_expires_ms": token_expires_ms(link),
        "behind_records": runner.and_then(|runner| runner.behind_records),
        "skipped_records": link.skipped_records, "partial_topics": partial_topics(link),
        "replaced_cursors": replaced_document(link),
        "attention": attention.as_deref().map(target::qualify),
        "runner": runner.map(|runner| &runner.name),
        "runner_silent_ms": runner.map(|runner| runner.silent_ms),
        "problem": runner.map(|runner| &runner.problem).filter(|text| !text.is_empty()),
    })
}

fn replaced_cursors(link: &Link) -> Vec<ReplacedCursor> {
    link.groups.iter().flat_map(|row| row.replaced_cursors.clone()).collect()
}

fn replaced_document(link: &Link) -> Vec<Value> {
    let document =
        |it: &ReplacedCursor| json!({ "log": it.log, "cursor": it.cursor, "offset": it.offset });
    replaced_cursors(link).iter().map(document).collect()
}

fn replaced(link: &Link) -> Option<String> {
    let mut all = replaced_cursors(link);
    let ReplacedCursor { log, cursor, offset } = all.pop()?;
    let others = if all.is_empty() { String::new() } else { format!(", and {} more", all.len()) };
    Some(format!(
        "Within the last day, the source's cursors have replaced the mirror's own of the same names: \
         {cursor:?} of log {log:?}, at offset {offset}{others}. --output json lists them all. Give their \
         consumers other cursors with `quorate cursor move {} NEW_CURSOR --to {offset}`, and so on. That \
         ends this notice, as does a switch or a promotion to this site.",
        shell::word(&log)
    ))
}

fn token_expires_ms(link: &Link) -> Option<u64> {
    let at_copy = link.runner.as_ref().map(|runner| runner.token_expires_ms);
    at_copy.or(link.contact.map(|contact| contact.token_expires_ms)).filter(|ms| *ms > 0)
}

fn expiring(link: &Link) -> Option<String> {
    let state = match token_expires_ms(link)?.checked_sub(units::now_ms()) {
        Some(left_ms) if left_ms > TOKEN_WARNING_MS => return None,
        Some(left_ms) => format!("expires in {}", time(left_ms)),
        None => "has expired".to_owned(),
    };
    let also = if link.limits.max_loss_ms > 0 { ", and the source's appends" } else { "" };
    Some(format!(
        "A token of the runner {state}, which stops the copying{also}. Issue new ones at both \
         sites, and write them to the runner's token files. Under systemd, also restart it."
    ))
}

fn last_contact(contact: LinkContact) -> String {
    match contact.none_yet {
        true => format!("none in {}", time(contact.silent_ms)),
        false => format!("{} ago", time(contact.silent_ms.max(1))),
    }
}

/// What an operator should know, although the link works.
fn skipped_records(link: &Link) -> Option<String> {
    let ago_ms = link.groups.iter().filter_map(|row| row.skipped_ago_ms).min()?;
    Some(format!(
        "{} ago, records were skipped that had expired at the source before they were copied.",
        time(ago_ms)
    ))
}

fn partial_topics(link: &Link) -> BTreeSet<String> {
    link.groups.iter().flat_map(|row| row.partial_topics.clone()).collect()
}

/// Why the link has to be extended, if it has to be.
fn partial(link: &Link, from: &str) -> Option<String> {
    let extend = format!("`quorate mirror extend --from {from} {}`", shell::operand(&link.name));
    if link.groups.iter().any(|row| row.patterns != link.patterns) {
        return Some(format!("An extension of this link is unfinished. Finish it with {extend}."));
    }
    let topics = Some(partial_topics(link)).filter(|topics| !topics.is_empty())?;
    Some(format!(
        "It copies only some partitions of {}. Add the others with {extend}.",
        name_topics(&topics)
    ))
}

/// Names the groups of either site that hold up the link. The runner is not to blame then.
fn outage(link: &Link, missing: &[u32]) -> Option<String> {
    if !missing.is_empty() {
        return Some(format!(
            "This site has no majority in {}, whose logs can't be copied. quorate status shows \
             which voters are down.",
            name_groups(missing)
        ));
    }
    let runner = link.runner.as_ref().filter(|runner| runner.silent_ms <= SILENT_MS)?;
    let group = runner.failing_source_groups().filter(|_| link.role == Role::Copy)?;
    let group = escaped(group.as_bytes());
    Some(format!(
        "The runner works, but can't read {group} of the source, so those logs fall behind. Check \
         quorate --profile SOURCE --no-env status."
    ))
}

/// What is wrong with the link, and what to do.
fn attention(link: &Link, groups: u32, from: &str) -> Option<String> {
    let (name, max_age, max_loss) =
        (shell::word(&link.name), link.limits.max_age_ms, link.limits.max_loss_ms);
    let runner = format!(
        "Check that quorate mirror run {name} --from {from} is running, and reaches both sites."
    );
    let promote = target::command(Destructive::MirrorPromote, &format!("{name} --force"));
    let rejoin = target::command(
        Destructive::MirrorRejoin,
        &format!("{name} --from {from} --save-lost DIR"),
    );
    let follow = target::command(
        Destructive::MirrorFollow,
        &format!("{name} --from PROFILE --save-lost DIR"),
    );
    let has_notice = |notice: LinkNotice| link.groups.iter().any(|row| row.notice() == notice);
    let confirmed_ms = link.groups.iter().filter_map(|row| row.contact?.confirmed_ms).max();
    let silent_ms = link.contact.map_or(0, |contact| contact.silent_ms);
    Some(match link.role {
        _ if link.groups.iter().any(is_ending) => format!(
            "The deletion of this link was interrupted. Finish it with \
             `quorate mirror delete --keep-copies {}`.",
            shell::operand(&link.name)
        ),
        _ if link.groups.len() < groups as usize => {
            "Only some groups have this link. Repeat the interrupted create or delete.".to_owned()
        }
        Role::Mixed if link.groups.iter().any(|group| group.forced) => format!(
            "A promotion or a rejoin was interrupted. Repeat {promote}, \
             or {rejoin}."
        ),
        // A seal doesn't record whether a switch or a promotion has caused it.
        Role::Mixed => format!(
            "Only some groups accept appends here. If the other site was promoted by force, both \
             sites accept them: stop the writers here, and run \
             `{rejoin}`. Otherwise a switch was \
             interrupted, and some logs have no writing site. Repeat quorate \
             --profile NEW_SOURCE --no-env mirror switch {name} --from OLD_SOURCE."
        ),
        Role::Forced => format!(
            "This site was promoted by force, and has no mirror. When the other site is back, run \
             {rejoin}."
        ),
        Role::Copy if link.groups.iter().any(|row| row.diverged) => format!(
            "The source has gone back in time; it may have been started from old copies of its disks, or \
             a log was restored from an earlier point. \
             Nothing is copied. To continue with this site's records, run \
             `{promote}`, and let the source rejoin. To continue with \
             the source's, run `{follow}`. Both \
             save the records of the other history."
        ),
        Role::Copy if has_notice(LinkNotice::Overruled) => format!(
            "The other site was promoted by force, and nothing is copied until this one has \
             rejoined. Run `{rejoin}`."
        ),
        Role::Copy if has_notice(LinkNotice::Switching) => format!(
            "A switch to this site is unfinished, so there may be no writing site. If it was \
             interrupted, repeat `quorate mirror switch {name} --from {from}`."
        ),
        Role::Copy if max_age > 0 && link.age_ms.is_none() => format!(
            "The copy has no proven age. {runner} If a switch was interrupted, repeat it at the \
             new source."
        ),
        Role::Copy if max_age > 0 && link.age_ms > Some(max_age) => {
            format!("The copy is older than {}. {runner}", time(max_age))
        }
        Role::Source if max_loss > 0 && link.unconfirmed_ms.max(confirmed_ms) > Some(max_loss) => {
            format!(
                "Appends are refused, because the copy is more than {} behind. {runner} To continue \
             without the bound, run quorate mirror set {name} --max-loss 0.",
                time(max_loss)
            )
        }
        Role::Source if max_age > 0 && silent_ms > max_age => format!(
            "This site has had no contact with its mirror for {}. {runner}",
            time(silent_ms)
        ),
        Role::Source if link.groups.iter().any(|row| row.awaits_copy) => {
            format!("The other site has no full copy yet. {runner}")
        }
        _ if link.runner.iter().all(|runner| runner.problem.is_empty()) => return None,
        _ => "The runner reports a problem.".to_owned(),
    })
}

fn text(links: &[(&Link, Option<String>)], peers: &[Peer], color: bool) -> String {
    if links.is_empty() {
        return "This site has no links. quorate mirror create makes one.\n".to_owned();
    }
    let titles =
        ["LINK", "ROLE", "AGE", "BEHIND", "SKIPPED", "MAX LOSS", "CONTACT", "RUNNER", "LOGS"];
    let mut table = Table::new(&titles.map(|title| (title, Align::Left)));
    let mut notes = String::new();
    for (link, attention) in links {
        let runner = link.runner.as_ref();
        let cells = [
            Some(link.name.clone()),
            Some(link.role.as_str().to_owned()),
            link.age_ms.map(time).or_else(|| (link.role == Role::Copy).then(|| "unknown".into())),
            runner.and_then(|runner| runner.behind_records).map(units::grouped),
            Some(units::grouped(link.skipped_records)),
            match suspended_max_loss_ms(link) {
                Some(ms) => Some(format!("{} (suspended)", time(ms))),
                None => Some(link.limits.max_loss_ms).filter(|ms| *ms > 0).map(time),
            },
            link.contact.map(last_contact),
            runner.map(|runner| escaped(runner.name.as_bytes())),
            Some(link.patterns.join(",")),
        ];
        table.row(cells.map(|cell| cell.as_deref().unwrap_or("-").into()).into());
        let report = runner.filter(|r| !r.problem.is_empty() || r.silent_ms > SILENT_MS).map(|r| {
            let problem = if r.problem.is_empty() { "no problem" } else { &r.problem };
            let problem = escaped(problem.as_bytes());
            format!("{} ago, the runner reported: {problem}", time(r.silent_ms))
        });
        let difference =
            peers.iter().find(|peer| peer.is_of(link)).and_then(|peer| peer.remark(link));
        for note in attention.iter().chain(&report).chain(&difference).chain(&skipped_records(link))
        {
            notes += &format!("\n{}: {}\n", link.name, note);
        }
    }
    table.render(color) + &notes
}
