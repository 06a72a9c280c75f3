//! Options and circumstances at the start that the operator may not intend.

use std::collections::BTreeSet;

use quorate_archive::Archive;
use quorate_kit::{exit::Failure, output::Output};
use quorate_proto::{patterns, v1::LogInfo};

use super::{exports::Changes, problem::warn};
use crate::{args::RunArgs, coverage, store_args::printable};

/// The `given` exclusions, in which the name of a topic stands for all its partitions.
pub fn exclusions(
    given: &[String],
    existing: Option<&Archive>,
    logs: &[LogInfo],
) -> Result<Vec<String>, Failure> {
    let mut topics: BTreeSet<String> = patterns::all_divided(given, logs);
    topics.extend(
        existing.iter().flat_map(|archive| patterns::topics_in(&archive.manifest().excluded)),
    );
    topics.retain(|topic| given.contains(topic));
    let excluded = patterns::extended(given, &topics);
    if let Some(topic) = patterns::all_divided(&excluded, logs).first() {
        let what = format!("--exclude names only some partitions of topic {}", printable(topic));
        return Err(Failure::usage(what).advise("exclude the topic by its name, or none of it"));
    }
    Ok(excluded)
}

/// Refuses to begin an archive with a mistyped pattern in one run, because `--logs` can't be changed
/// afterwards. A service may start before its logs exist, and `archive status` reports its patterns.
pub fn refuse_unmatched(args: &RunArgs, present: &Changes) -> Result<(), Failure> {
    match unmatched(&args.logs, args, present).filter(|_| args.once) {
        Some(patterns) => {
            Err(Failure::refused(format!("no log matches --logs {patterns}; nothing was archived"))
                .advise("check the spelling with quorate log list, or create the log first"))
        }
        None => Ok(()),
    }
}

pub fn warn_of_unmatched(args: &RunArgs, present: &Changes, output: Output) {
    for (option, patterns) in [("--logs", &args.logs), ("--exclude", &args.exclude)] {
        if let Some(unmatched) = unmatched(patterns, args, present) {
            warn(output, &format!("no log matches {option} {unmatched}; check the spelling"));
        }
    }
}

/// Names the patterns without a match, unless a missing group may have their logs.
fn unmatched(patterns: &[String], args: &RunArgs, present: &Changes) -> Option<String> {
    if !present.missing.selected_by(&args.logs).is_empty() {
        return None;
    }
    let names: Vec<&str> = present.logs.iter().map(|log| log.name.as_str()).collect();
    coverage::unmatched(patterns, &names)
}
