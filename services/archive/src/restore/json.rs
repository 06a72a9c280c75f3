//! The plan and the result, for programs.

use quorate_archive::Damage;
use quorate_kit::views::retention;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    archived::Archived,
    choice::Source,
    plan::{Log, Plan},
    show::Done,
    survivors::Group,
};

/// The whole answer. A log's part is built only while it is written.
pub(super) fn document<'a>(plan: &'a Plan, result: Option<&'a Done>) -> impl Serialize + 'a {
    #[derive(Serialize)]
    struct Document<'a> {
        plan: PlanView<'a>,
        result: Option<&'a Done>,
    }
    Document { plan: PlanView::of(plan), result }
}

#[derive(Serialize)]
struct PlanView<'a> {
    archive: Option<Value>,
    resumed: bool,
    records: u64,
    bytes: u64,
    resume_retention: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    overdue_scheduled_records: Option<u64>,
    #[serde(serialize_with = "log_views")]
    logs: &'a [Log],
    groups: Vec<Value>,
    notes: &'a [String],
    incomplete_topics: Vec<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    damage: Vec<&'a Damage>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    lost_rounds: Vec<&'a Damage>,
}

impl<'a> PlanView<'a> {
    fn of(plan: &'a Plan) -> Self {
        let source = |source: Source| {
            json!({
                "source": if source.node.is_some() { "survivor" } else { "archive" },
                "node": source.node,
                "term": source.term,
                "log_index": source.log_index,
                "missing_after_ms": source.missing_after_ms,
            })
        };
        let group = |group: &Group| {
            let mut view = source(group.source);
            view["group"] = group.number.into();
            view["other_logs"] = group.others.map(source).into();
            view
        };
        let archive = |archived: &Archived| {
            let header = archived.point().header();
            json!({
                "location": archived.archive.location(),
                "name": archived.archive.manifest().name(),
                "chain": header.chain,
                "round": header.round,
                "requested_ms": header.requested_ms,
                "completed_ms": header.completed_ms,
                "complete_until_ms": archived.complete_until_ms(),
                "missing_groups": header.lacking().map(|missing| missing.group).collect::<Vec<_>>(),
                "newest": archived.is_newest(),
                "exact_ms": archived.exact_ms,
            })
        };
        let incomplete = plan
            .incomplete
            .iter()
            .map(|it| json!({ "topic": it.topic, "missing_partitions": it.missing }));
        Self {
            archive: plan.archived.as_ref().map(archive),
            resumed: plan.resumed,
            records: plan.records(),
            bytes: plan.bytes(),
            resume_retention: plan.resume_retention,
            overdue_scheduled_records: Some(plan.overdue_scheduled).filter(|count| *count > 0),
            logs: &plan.logs,
            groups: plan.survivors.groups.iter().map(group).collect(),
            notes: &plan.notes,
            incomplete_topics: incomplete.collect(),
            damage: plan.archived.iter().flat_map(|archived| &archived.damage).collect(),
            lost_rounds: plan.archived.iter().flat_map(|archived| &archived.lost_rounds).collect(),
        }
    }
}

fn span(offsets: std::ops::Range<u64>) -> Value {
    json!({ "from_offset": offsets.start, "to_offset": offsets.end })
}

fn log_views<S: serde::Serializer>(logs: &[Log], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(logs.iter().map(|log| {
        let cursors = log.own_cursors().map(|c| json!({ "name": c.name, "offset": c.offset }));
        let gaps = log.gaps.iter().cloned().map(span);
        let mut view = json!({
            "name": log.name,
            "original": log.info.name,
            "group": log.info.group,
            "source": if log.salvaged { "survivor" } else { "archive" },
            "start_offset": log.offsets.start,
            "next_offset": log.offsets.end,
            "bytes": log.bytes,
            "cursors": cursors.collect::<Vec<_>>(),
            "gaps": gaps.collect::<Vec<_>>(),
            "table": log.info.table.is_some(),
            "lacks_rows": log.lacks_rows || log.doubtful_rows_below().is_some(),
            "retention": retention::View::of(&log.info),
            "unconfirmed_from": log.unconfirmed_from,
        });
        if log.has_losses() {
            view["lost"] = log.lost().map(span).collect();
            view["doubtful_rows_below"] = log.doubtful_rows_below().into();
        }
        if let Some(trim) = &log.unconfirmed_trim {
            view["unconfirmed_trim"] = span(trim.clone());
        }
        view
    }))
}
