//! `docs/reference/metrics.md`, generated from the table.

use super::table::TABLE;

const HEAD: &str = "\
# Metrics

`GET /metrics` on a node's HTTP address answers in the OpenMetrics text format, or in Prometheus's own
(version 0.0.4) if the `Accept` header prefers `text/plain`. Counters start at 0 with the process. Histograms
have the series `_bucket`, `_sum` and `_count`. A metric appears with its first value, so a new node shows fewer
than these.

The label `group` is the number of a Raft group, and `node` is a node id. The meaning column lists the values of
the other labels.

This page is generated from `raft-node/src/observe/metrics/table.rs` ([how](../internals/developing.md#the-manual)).

| Metric | Type | Unit | Labels | Meaning |
|---|---|---|---|---|
";

#[must_use]
pub fn page() -> String {
    let mut page = HEAD.to_owned();
    for row in TABLE {
        let labels: Vec<String> = row.labels.iter().map(|l| format!("`{l}`")).collect();
        page.push_str(&format!(
            "| `{}` | {} | {} | {} | {} |\n",
            row.name(),
            row.kind.name(),
            row.unit.name(),
            labels.join(" "),
            row.help,
        ));
    }
    page
}
