//! `quorate mirror promote` and `rejoin`.

use std::{cmp::Reverse, path::Path};

use quorate_client::{Client, LogInfo};
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::{Align, Output, Table, progress::Progress, units},
    sdk, shell,
    target::{self, Destructive, Target},
    transactions::{Doubtful, FIELD},
};
use quorate_proto::{groups::name_groups, patterns::Incomplete, topics::split_name};
use serde_json::{Value, json};

use super::{
    args::{PromoteArgs, RejoinArgs},
    bounds::{self, lifted_bound},
    checks,
    lost::{self, Keep, Saver},
    newest,
    sites::{DIAGNOSIS_TIMEOUT, Sites},
    time, topics,
    transactions::{self, OldSource},
};
use crate::{
    Error, Loss, LostLog, LostTopic, Preview, links::bound_of, status::missing_groups,
    topics::name_topics,
};

/// A longer list would delay the promotion, and hide the age.
const SHOWN_LOGS: usize = 50;
const NOT_REVIVED: &str = "if the promoted site has deleted the link, repeat this without --dry-run. \
    That brings the link back, and only lists lost records unless you add --save-lost or --discard-lost";
pub const CHECK_FIRST: &str = "Check saved records before you append them at the new source: outboxes, \
                           resumed producers and workers may have repeated some there. In tables, \
                           the commands skip and list keys that changed after the promotion.\n";

pub async fn promote(args: &PromoteArgs, global: &Global, output: Output) -> Result<Exit, Failure> {
    let (name, force) = (&args.name, args.force);
    let client = sdk::client(global)?;
    let operand = shell::operand(name);
    let from = super::other_profile(global);
    let alternatives = format!(
        "`quorate mirror switch --from {from} {operand}` moves the writers here without loss, and \
         `quorate mirror delete --keep-copies --from {from} {operand}` makes both sites writable"
    );
    if force && crate::source_answers(&client, name).await? {
        return Err(Failure::refused(format!(
            "the source of link {name:?} still answers the runner, and a promotion would make it \
             read-only; nothing was changed"
        ))
        .advise(alternatives));
    }
    let asked_ms = units::now_ms();
    let preview = match crate::preview(&client, name).await {
        Ok(preview) => preview,
        Err(error) => return Err(explain_outage(&client, error).await),
    };
    // A closed pipe must not end the command as a success before it has promoted.
    if !output.is_json() {
        output.print(&preview_text(&preview, output.color)).unwrap_or_else(|e| output.fail(&e));
    }
    let Preview { link, logs, missing_groups, .. } = &preview;
    if !missing_groups.is_empty() {
        output.note(&format!(
            "this site has no majority in {}, whose logs are not listed; a promotion leaves them out",
            name_groups(missing_groups)
        ));
    }
    let promoted = if force { crate::promote(&client, name).await } else { Ok(link.term) };
    // This may ask the old source, so it follows the promotion.
    let doubtful = match promoted {
        Ok(_) | Err(Error::PartlyPromoted(_)) => {
            Box::pin(transactions::of_promotion(&preview, asked_ms, global)).await
        }
        Err(_) => None,
    };
    let doubts = doubtful.as_ref().map(Doubtful::text).unwrap_or_default();
    if promoted.is_err() && doubtful.is_some() {
        output.remark(doubts.trim());
    }
    let term = promoted?;
    let end = |l: &LogInfo| {
        json!({
            "log": l.name, "next_offset": l.next_offset, "partial": l.partial,
            "incomplete": is_incomplete(l),
        })
    };
    let mut document = json!({
        "name": name, "promoted": force, "term": term, "age_ms": link.age_ms,
        "max_loss_ms": link.limits.max_loss_ms, "logs": Value::from_iter(logs.iter().map(end)),
        "incomplete_topics": topics::incomplete_document(&Incomplete::among(logs)),
        "missing_groups": missing_groups,
    });
    if let Some(doubtful) = &doubtful {
        document[FIELD] = json!(doubtful);
    }
    let report = checks::before_promotion(&client, name, force).await;
    let mut findings = report.findings_text(output.color);
    if !findings.is_empty() {
        document["findings"] = json!(report.findings);
        findings.insert(0, '\n');
    }
    let name = shell::word(name);
    let loss = bound_of(&link.groups);
    let resumes = link.groups.iter().all(|row| row.suspended_max_loss_ms.is_some());
    let rejoin = target::command(
        Destructive::MirrorRejoin,
        &format!("--from {from} --save-lost DIR {operand}"),
    );
    let bound = (loss > 0).then(|| lifted_bound(loss, resumes));
    output.answer(&document, || match force {
        false => format!(
            "{doubts}{findings}\nNothing was changed. If the source is lost, add --force to accept the loss.\n\
             If it still works, {alternatives}.\n"
        ),
        true => format!(
            "{doubts}\nThis site is the source of {name}, in term {term}. Point the writers at it.\n{}\
             The other site may accept appends until a runner reaches it. When it is back, run:\n  \
             {rejoin}\n\
             That reports lost records, logs and deletions, but not lost changes of cursors, trims \
             and settings.\n\
             Other mirrors of that site can follow this one; see quorate mirror follow --help.\n",
            bound.unwrap_or_default()
        ),
    })?;
    Ok(if force { Exit::Ok } else { Exit::Refused })
}

/// Names the groups without a majority that keep a site from being promoted.
async fn explain_outage(client: &Client, error: Error) -> Failure {
    if !error.is_outage() {
        return error.into();
    }
    let quick = client.with_timeout(DIAGNOSIS_TIMEOUT);
    // The original error already describes a site that doesn't answer at all.
    let missing = Box::pin(missing_groups(&quick)).await.unwrap_or_default();
    if missing.is_empty() {
        return error.into();
    }
    let what = format!("this site has no majority in {}", name_groups(missing));
    Failure { what, ..Failure::from(error) }
        .at("nothing was changed")
        .advise("`quorate status` shows which voters are down; start them, and repeat")
}

fn is_incomplete(log: &LogInfo) -> bool {
    log.table.is_some_and(|table| table.incomplete)
}

fn preview_text(Preview { link, logs, .. }: &Preview, color: bool) -> String {
    let mut text = match link.age_ms.map(time) {
        Some(age) => format!("Last proven age: {age}. Newer records may be lost.\n\n"),
        None if link.limits.max_loss_ms > 0 => format!(
            "Last proven age: unknown. With --max-loss, at most the last {} of appends may be lost, \
             unless the first copy was unfinished or the bound was lifted at the source alone.\n\n",
            time(link.limits.max_loss_ms)
        ),
        None => "Last proven age: unknown. Any number of records may be lost.\n\n".to_owned(),
    };
    let mut table =
        Table::new(&[("LOG", Align::Left), ("NEXT OFFSET", Align::Right), ("STATE", Align::Left)]);
    let mut worst_first: Vec<_> = logs.iter().collect();
    worst_first.sort_by_key(|log| (!is_incomplete(log), !log.partial));
    for log in worst_first.into_iter().take(SHOWN_LOGS) {
        let state = match (is_incomplete(log), log.partial) {
            (true, _) => "incomplete",
            (false, true) => "partial",
            (false, false) => "ok",
        };
        table.row(vec![(&log.name).into(), log.next_offset.into(), state.into()]);
    }
    text += &table.render(color);
    if logs.len() > SHOWN_LOGS {
        text += &format!("and {} more; --output json lists all\n", logs.len() - SHOWN_LOGS);
    }
    let partial = logs.iter().filter(|log| log.partial).count();
    if partial > 0 {
        text += &format!(
            "\nPartial logs: {partial}. They were catching up, so they may have only a part of an \
             atomic append, and their cursors may lag.\n"
        );
    }
    let incomplete = logs.iter().filter(|log| is_incomplete(log)).count();
    if incomplete > 0 {
        text += &format!(
            "\nIncomplete tables: {incomplete}. Their rows were still being copied, so a promotion \
             may lose rows of any age.\n"
        );
    }
    text + &topics::incomplete_text(&Incomplete::among(logs))
}

fn saved_file(log: &LostLog, dir: Option<&Path>) -> Option<String> {
    dir.filter(|_| lost::kept(log) > 0)
        .map(|dir| dir.join(lost::file_name(log)).display().to_string())
}

/// The file to append in place of a saved one, if there is such a file.
fn newest_file(saved: &str) -> Option<String> {
    let copy = newest::copy_of(Path::new(saved));
    copy.exists().then(|| copy.display().to_string())
}

pub fn loss_document(loss: &Loss, dir: Option<&Path>) -> Value {
    let logs = loss.logs.iter().map(|log| {
        json!({
            "log": log.name, "incarnation": log.incarnation, "file": saved_file(log, dir),
            "newest_file": saved_file(log, dir).and_then(|file| newest_file(&file)),
            "from_offset": log.offsets.start, "to_offset": log.offsets.end,
            "trimmed_records": log.start_offset.saturating_sub(log.offsets.start),
        })
    });
    let topics = loss.topics.iter().map(|topic| {
        json!({
            "topic": topic.name, "partitions": topic.partitions, "settings": topic.settings,
            "promoted_offsets": topic.promoted_offsets,
        })
    });
    json!({
        "lost_records": loss.records(), "lost": logs.collect::<Vec<_>>(),
        "lost_deletions": loss.deletions, "sealed": loss.sealed,
        "topics": topics.collect::<Vec<_>>(), "partial_topics": loss.partial_topics,
    })
}

/// The commands that append a saved file at the new source, each on a new line. They don't create
/// a partition, which would be an ordinary log then.
fn append_commands(log: &LostLog, topic: Option<&LostTopic>, file: &Path) -> String {
    let is_partition = topic.is_some();
    let name = shell::word(&log.name);
    let mut text = String::new();
    let since = log.offsets.start;
    let mut options = match log.promoted_incarnation {
        _ if !log.table && is_partition => String::new(),
        _ if !log.table => "--create ".to_owned(),
        Some(incarnation) => format!("--unchanged-since {since} --if-incarnation {incarnation} "),
        None if is_partition => "--unchanged-since 0 ".to_owned(),
        None => {
            text += &format!("\n    quorate log create --table --if-absent -- {name}");
            "--unchanged-since 0 ".to_owned()
        }
    };
    if let Some(topic) = topic.filter(|topic| log.table && topic.partitions > 1) {
        let offsets: Vec<String> = topic.promoted_offsets.iter().map(u64::to_string).collect();
        options += &format!("--topic-offsets {} ", offsets.join(","));
    }
    text + &format!("\n    quorate append {options}--format json -- {name} {}", shell::path(file))
}

/// `elsewhere` is the new source, unless that is this site.
pub fn loss_text(loss: &Loss, dir: Option<&Path>, elsewhere: Option<&Target>) -> String {
    let mut text = format!("Lost records: {}\n", units::grouped(loss.records()));
    let at_new_source =
        |commands: String| elsewhere.map(|target| target.qualify(&commands)).unwrap_or(commands);
    for topic in &loss.topics {
        let commands = at_new_source(topics::completing_commands(topic));
        if !commands.is_empty() {
            text += &format!(
                "  topic {}: the new source lacks partitions; first run{commands}\n",
                topic.name
            );
        }
    }
    let topic_of = |log: &LostLog| loss.topics.iter().find(|topic| topic.has(&log.name));
    // Growth moves keys to the later partitions, so those come first.
    let mut logs: Vec<&LostLog> = loss.logs.iter().collect();
    logs.sort_by_cached_key(|log| {
        let place = split_name(&log.name).filter(|_| log.table && topic_of(log).is_some());
        let (name, index) = place.unwrap_or((log.name.as_str(), 0));
        (name.to_owned(), Reverse(index))
    });
    for log in logs {
        text += &match log.offsets.clone().next_back() {
            Some(last) => format!("  {}: offsets {} to {last}", log.name, log.offsets.start),
            None => format!("  {}: an empty log", log.name),
        };
        if log.start_offset > log.offsets.start {
            let fate = if log.table { "only their rows can" } else { "can't" };
            text +=
                &format!(" (those before {} were trimmed, and {fate} be saved)", log.start_offset);
        }
        if let Some(file) = saved_file(log, dir) {
            let newest = newest_file(&file);
            if newest.is_some() {
                text += &format!("; all are in {file}; those that no other partition outdates are");
            } else {
                text += ";";
            }
            let file = newest.unwrap_or(file);
            let commands = append_commands(log, topic_of(log), Path::new(&file));
            text += " saved for";
            text += &at_new_source(commands);
        }
        text.push('\n');
    }
    text.extend(loss.deletions.iter().map(|log| format!("  {log}: its deletion\n")));
    if !loss.partial_topics.is_empty() {
        text += &format!(
            "The link covers only a part of {}. The other partitions are not counted or saved: they \
             stay at the old source, and accept appends there. To move them, archive them there and \
             restore them at the new source.\n",
            name_topics(&loss.partial_topics)
        );
    }
    text + if loss.sealed { "" } else { "The old source accepts appends, so the loss may grow.\n" }
}

pub async fn rejoin(args: &RejoinArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let name = &args.link.name;
    let sites = Sites::open(name, &args.link.from, global).await?;
    if !args.dry_run {
        sites.mirror.revive(|_| true).await.map_err(|e| sites.failure(e))?;
    }
    let is_promoted_here = match sites.mirror.is_promoted_here().await {
        Err(error @ Error::NoLink(_)) if args.dry_run => {
            return Err(sites.failure(error).advise(NOT_REVIVED));
        }
        answer => answer.map_err(|e| sites.failure(e))?,
    };
    let elsewhere = (!is_promoted_here).then_some(&sites.other_target);
    let bound = bounds::of_rejoin(&sites).await.map_err(|e| sites.failure(e))?;
    let next_step = format!(
        "{bound}The old source is a copy again. It catches up only while a runner is running; if none is, \
         start `quorate mirror run --from {} {}`.\n",
        sites.profile,
        shell::operand(name)
    );
    let answer = |loss: Option<&Loss>, doubtful: Option<Doubtful>, rejoined: bool| {
        let dir = args.save_lost.as_deref().filter(|_| rejoined);
        let has_saved = dir.is_some()
            && loss.is_some_and(|loss| loss.logs.iter().any(|log| lost::kept(log) > 0));
        let none = Loss { sealed: true, ..Loss::default() };
        let mut document = loss_document(loss.unwrap_or(&none), dir);
        (document["name"], document["rejoined"]) = (json!(name), json!(rejoined));
        if let Some(doubtful) = &doubtful {
            document[FIELD] = json!(doubtful);
        }
        let doubts = doubtful.map(|doubtful| doubtful.text() + "\n").unwrap_or_default();
        let text = loss.map(|loss| loss_text(loss, dir, elsewhere) + &doubts);
        output.answer(&document, || match text {
            None => format!("{name} has no lost records that are waiting to be saved.\n"),
            Some(text) if has_saved => text + next_step.as_str() + CHECK_FIRST,
            Some(text) if rejoined => text + next_step.as_str(),
            Some(text) => text + "Nothing was changed.\n",
        })
    };

    let expected = sites.mirror.loss().await.map_err(|e| sites.failure(e))?;
    let old_client = if is_promoted_here { &sites.other } else { &sites.mirror.here };
    let old_source = match &expected {
        Some(loss) => Some(Box::pin(OldSource::examine(old_client, name, loss, output)).await),
        None => None,
    };
    let doubtful = async || old_source.as_ref()?.doubtful(output).await;
    let to_save: u64 = expected.iter().flat_map(|loss| &loss.logs).map(lost::kept).sum();
    let keep = match &args.save_lost {
        _ if args.dry_run => return answer(expected.as_ref(), doubtful().await, false),
        Some(dir) => Keep::In(dir),
        None if args.discard_lost => Keep::Nothing,
        None if to_save == 0 => Keep::Undecided,
        None => {
            let printed = answer(expected.as_ref(), doubtful().await, false);
            printed.unwrap_or_else(|failure| output.fail(&failure));
            return Err(Failure::refused(lost::UNDECIDED));
        }
    };
    let mut saver = Saver::new(keep, Progress::counting(output, "lost records"), to_save);
    let loss = sites.mirror.rejoin(&mut saver).await.map_err(|e| sites.failure(e))?;
    drop(saver);
    if let (Some(loss), Some(dir)) = (&loss, &args.save_lost)
        && let Err(error) = newest::write_copies(loss, dir)
    {
        output.remark(&format!(
            "warning: all lost records are saved, but where a key has different values in several \
             partitions, these commands may not write the newest: {}: {error}",
            dir.display()
        ));
    }
    answer(loss.as_ref(), doubtful().await, true)
}
