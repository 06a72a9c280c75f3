//! The names of the restored logs, and what the target already has under them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::LogInfo;
use quorate_kit::{
    exit::Failure,
    output::units,
    shell,
    target::{self, Destructive},
};
pub(super) use quorate_proto::patterns::matches;
use quorate_proto::route::AUDIT_LOG;

use super::{
    label::Label,
    plan::{Log, Stage},
};

pub(super) const RULE: &str = "a log's name is 1 to 255 of A-Z a-z 0-9 . _ - / : @ { }";

/// For the audit log if there is no `--prefix`: only a cluster itself writes to the log of that name.
pub(super) const AUDIT_PREFIX: &str = "restored/";

pub(super) fn is_valid(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-/:@{}".contains(c);
    (1..=255).contains(&name.len()) && name.chars().all(allowed)
}

pub(super) fn check(name: &str) -> Result<(), Failure> {
    if is_valid(name) {
        return Ok(());
    }
    Err(Failure::refused(format!("{name:?} has {} bytes, and {RULE}", name.len()))
        .advise("choose a shorter --prefix"))
}

/// The `{tag}` that selects a log's group.
fn tag(name: &str) -> Option<&str> {
    let (tag, _) = name.split_once('{')?.1.split_once('}')?;
    Some(tag).filter(|tag| !tag.is_empty())
}

/// The first few of `names`, for a message.
pub(super) fn some_of<T: AsRef<str>>(names: &[T]) -> String {
    let shown: Vec<&str> = names.iter().take(3).map(AsRef::as_ref).collect();
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {} more", shown.join(", "), units::grouped(more as u64)),
    }
}

/// Sets the name that each log gets in a target with this many groups.
pub(super) fn assign(
    logs: &mut [Log],
    prefix: &str,
    groups: u32,
    notes: &mut Vec<String>,
) -> Result<(), Failure> {
    // A schedule stays with its target under any prefix.
    let others = logs.iter().filter(|log| log.info.schedule_target().is_none());
    let originals: BTreeSet<String> = others.map(|log| log.info.name.clone()).collect();
    check_tags(&originals, prefix, groups, notes)?;
    for log in logs {
        log.name = match log.info.schedule_target() {
            Some(target) => super::schedules::name(target, prefix)?,
            None => format!("{prefix}{}", log.info.name),
        };
        if log.info.name == AUDIT_LOG {
            // The source may have the audit log of an earlier restore.
            while prefix.is_empty() && originals.contains(&log.name) {
                log.name.insert_str(0, AUDIT_PREFIX);
            }
        } else if log.name == AUDIT_LOG {
            return Err(Failure::refused(format!("{AUDIT_LOG} is the cluster's own log"))
                .advise("choose another --prefix"));
        }
        check(&log.name)?;
        for cursor in &mut log.cursors {
            if originals.contains(&cursor.dead_letter_log) {
                cursor.dead_letter_log.insert_str(0, prefix);
            }
        }
    }
    Ok(())
}

fn check_tags(
    originals: &BTreeSet<String>,
    prefix: &str,
    groups: u32,
    notes: &mut Vec<String>,
) -> Result<(), Failure> {
    let tags: BTreeSet<&str> = originals.iter().filter_map(|name| tag(name)).collect();
    let own_tag = tag(prefix).is_some();
    if let Some(tag) = tags.first().filter(|_| prefix.contains('{') && !own_tag) {
        return Err(Failure::refused(format!(
            "with the prefix {prefix}, logs with the tag {{{tag}}} would not share a group"
        ))
        .advise("choose a prefix without braces, such as restored/"));
    }
    if groups == 1 || prefix.is_empty() {
        return Ok(());
    }
    if own_tag {
        notes.push("the prefix has a {tag}, so all logs will be in one group".to_owned());
    } else if let Some(tag) = tags.iter().find(|tag| originals.contains(**tag)) {
        notes.push(format!(
            "{prefix}{tag} may be in another group than the logs with the tag {{{tag}}}, so that one \
             step can't append to both; a prefix with a tag, such as {{restored}}/, keeps them together"
        ));
    }
    Ok(())
}

/// Sets how far each log is in a target that has `existing`, and refuses names that are taken.
pub(super) fn compare(
    logs: &mut Vec<Log>,
    existing: &BTreeMap<String, LogInfo>,
    label: &Label,
    notes: &mut Vec<String>,
) -> Result<(), Failure> {
    let taken = |log: &Log| {
        existing.get(&log.name).filter(|other| other.incarnation != label.incarnation(&log.name))
    };
    if let Some(at) = logs.iter().position(|log| log.info.name == AUDIT_LOG) {
        let name = logs[at].name.clone();
        if taken(&logs[at]).is_some() && logs.len() > 1 {
            logs.remove(at);
            notes.push(format!(
                "{AUDIT_LOG} is left out, because {name} exists; restore it with --logs {AUDIT_LOG} \
                 and another --prefix"
            ));
        } else {
            notes
                .push(format!("{AUDIT_LOG} is the cluster's own log, so it is restored as {name}"));
        }
    }
    let (unfinished, ordinary): (Vec<&LogInfo>, Vec<&LogInfo>) =
        logs.iter().filter_map(taken).partition(|other| !other.copying.is_empty());
    let listed = |logs: &[&LogInfo]| some_of(&logs.iter().map(|log| &log.name).collect::<Vec<_>>());
    if let Some(first) = unfinished.first() {
        let arguments = format!("--if-unfinished --yes {}", shell::operand(&first.name));
        return Err(Failure::refused(format!(
            "a different restore of {} is unfinished; nothing was written",
            listed(&unfinished)
        ))
        .advise(format!(
            "to continue it, repeat its command with the same options; to abandon it, delete each of \
             its unfinished logs, as with `{}`",
            target::command(Destructive::LogDelete, &arguments)
        )));
    }
    if !ordinary.is_empty() {
        let example = if logs.iter().all(|log| log.name == log.info.name) {
            // Kafka's clients can't name a topic with a slash.
            let has_topics = logs.iter().any(|log| super::topics::id_of(&log.info).is_some());
            if has_topics { "--prefix restored." } else { "--prefix restored/" }
        } else {
            "another --prefix"
        };
        let mut advice =
            format!("restore next to existing logs with {example}, or choose with --logs");
        let recreated = logs.iter().find(|log| {
            super::topics::id_of(&log.info).is_some()
                && quorate_proto::topics::is_topic_name(&log.name)
                && taken(log).is_some_and(|other| other.created_ms != log.info.created_ms)
        });
        if let Some(log) = recreated {
            advice += &format!(". {}", super::recreated::advice(&log.name));
        }
        return Err(Failure::refused(format!(
            "the target already has {}; nothing was written",
            listed(&ordinary)
        ))
        .advise(advice));
    }
    for log in logs {
        log.stage = match existing.get(&log.name) {
            None => Stage::New,
            Some(copy) if copy.copying.is_empty() => Stage::Finished,
            Some(copy) => Stage::Begun { next_offset: copy.next_offset, bytes: copy.stored_bytes },
        };
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_proto::copy::v1::CursorState;

    use super::*;

    fn logs(names: &str) -> Vec<Log> {
        let info = |name: &str| LogInfo { name: name.to_owned(), ..LogInfo::default() };
        names.split(' ').map(|name| Log::new(info(name))).collect()
    }

    /// The new names followed by the notes, or the refusal.
    fn assigned(names: &str, prefix: &str) -> String {
        let (mut logs, mut notes) = (logs(names), Vec::new());
        match assign(&mut logs, prefix, 4, &mut notes) {
            Ok(()) => {
                logs.into_iter().map(|log| log.name).chain(notes).collect::<Vec<_>>().join(" ")
            }
            Err(failure) => failure.what,
        }
    }

    #[test]
    fn names_get_the_prefix_unless_that_breaks_a_rule() {
        let long = "x".repeat(254);
        for (names, prefix, want) in [
            ("a {t}b", "", "a {t}b"),
            ("a {t}b", "r/", "r/a r/{t}b"),
            ("a", "r{", "r{a"),
            ("_quorate/audit", "", "restored/_quorate/audit"),
            ("_quorate/audit", "old/", "old/_quorate/audit"),
            (
                "_quorate/audit restored/_quorate/audit",
                "",
                "restored/restored/_quorate/audit restored/_quorate/audit",
            ),
        ] {
            assert_eq!(assigned(names, prefix), want);
        }
        for (names, prefix, part) in [
            ("{t}a {t}b", "r{", "would not share a group"),
            ("{t}a {t}b", "{}", "would not share a group"),
            ("{t}a b", "{r}/", "{r}/{t}a {r}/b the prefix has a {tag}"),
            ("jobs {jobs}-dead", "r/", "r/jobs may be in another group"),
            ("audit", "_quorate/", "the cluster's own log"),
            (long.as_str(), "r/", "has 256 bytes"),
        ] {
            assert!(assigned(names, prefix).contains(part), "{}", assigned(names, prefix));
        }
    }

    #[test]
    fn a_dead_letter_log_gets_the_prefix_only_if_it_is_restored() {
        let mut logs = logs("jobs dead");
        let cursor = |log: &str| CursorState { dead_letter_log: log.into(), ..Default::default() };
        logs[0].cursors = vec![cursor("dead"), cursor("other"), cursor("")];
        assign(&mut logs, "r/", 1, &mut Vec::new()).unwrap();
        assert_eq!(logs[0].cursors, [cursor("r/dead"), cursor("other"), cursor("")]);
    }

    #[test]
    fn only_the_logs_of_the_same_restore_may_exist() {
        let label = Label { nonce: 1, ..Label::default() };
        // Each existing log has a name, the nonce of its restore, and whether it is unfinished.
        let compared = |names: &str, existing: &[(&str, u64, bool)]| {
            let existing = existing.iter().map(|&(name, nonce, unfinished)| {
                let label = Label { nonce, ..label };
                let copying = if unfinished { label.to_string() } else { String::new() };
                let (incarnation, name) = (label.incarnation(name), name.to_owned());
                let info = LogInfo { incarnation, copying, next_offset: 5, ..LogInfo::default() };
                (name.clone(), LogInfo { name, ..info })
            });
            let mut logs = logs(names);
            assign(&mut logs, "", 1, &mut Vec::new()).unwrap();
            compare(&mut logs, &existing.collect(), &label, &mut Vec::new())
                .map(|()| logs.iter().map(|log| log.stage).collect::<Vec<_>>())
                .map_err(|failure| failure.what)
        };
        let begun = Stage::Begun { next_offset: 5, bytes: 0 };
        assert_eq!(
            compared("a b c", &[("a", 1, false), ("b", 1, true), ("z", 2, true)]),
            Ok(vec![Stage::Finished, begun, Stage::New])
        );
        let refusal = compared("a b", &[("b", 2, false)]).unwrap_err();
        assert!(refusal.contains("already has b"), "{refusal}");
        let refusal = compared("a b", &[("a", 2, false), ("b", 2, true)]).unwrap_err();
        assert!(refusal.contains("a different restore of b is unfinished"), "{refusal}");

        let audit = [("restored/_quorate/audit", 2, false)];
        assert_eq!(compared("_quorate/audit a", &audit), Ok(vec![Stage::New]));
        assert!(compared("_quorate/audit", &audit).is_err());
    }

    #[test]
    fn long_lists_are_shortened() {
        assert_eq!(some_of(&["a", "b", "c"]), "a, b, c");
        assert_eq!(some_of(&["a", "b", "c", "d", "e"]), "a, b, c and 2 more");
    }
}
