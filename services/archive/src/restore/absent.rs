//! Refuses a restore that would leave out logs or rows which its source never got. Applications
//! would take them for deleted.

use quorate_archive::format::MissingGroup;
use quorate_kit::exit::Failure;
use quorate_proto::route::routing_key;

use super::{
    RestoreArgs, UNFINISHED, names,
    plan::{Log, Plan},
};
use crate::{groups, store_args::printable};

pub(super) fn refuse(plan: &Plan, args: &RestoreArgs) -> Result<(), Failure> {
    let (option, is_accepted) = match plan.archived {
        Some(_) => ("--skip-damaged", args.skip_damaged),
        None => ("--force", args.force),
    };
    if is_accepted || plan.is_repeated {
        return Ok(());
    }
    let lacking = plan.archived.iter().flat_map(|archived| archived.point().header().lacking());
    let mut reasons: Vec<String> = lacking
        .filter(|missing| lacks_selected_logs(missing, &plan.logs, args))
        .map(groups::describe)
        .collect();
    let tables = plan.logs.iter().filter(|log| log.lacks_rows);
    let tables: Vec<&String> = tables.map(|log| &log.info.name).collect();
    if !tables.is_empty() {
        reasons.push(format!("table {} may lack rows at this point", names::some_of(&tables)));
    }
    if reasons.is_empty() {
        return Ok(());
    }
    let effect = if plan.resumed { UNFINISHED } else { "nothing was written" };
    Err(Failure::refused(printable(&format!("{}; {effect}", reasons.join("; ")))).advise(format!(
        "another round of an archive may be complete; to restore everything else, add {option}"
    )))
}

/// Whether the options may select a log of this group of which the chain has no copy at all.
fn lacks_selected_logs(missing: &MissingGroup, planned: &[Log], args: &RestoreArgs) -> bool {
    if missing.current_ms > 0 || args.group.is_some_and(|group| group != missing.group) {
        return false;
    }
    if missing.unreadable_logs.is_empty() {
        // The survey of survivors refuses a group without a source, and the plan a pattern without a match.
        return args.survivors.is_empty() && args.logs.iter().any(|pattern| spans_groups(pattern));
    }
    let is_planned = |name: &String| planned.iter().any(|log| log.info.name == *name);
    missing.unreadable_logs.iter().any(|name| args.selects(name) && !is_planned(name))
}

/// Whether the logs that match can be in different groups.
fn spans_groups(pattern: &str) -> bool {
    pattern.strip_suffix('*').is_some_and(|prefix| routing_key(prefix) == prefix)
}
