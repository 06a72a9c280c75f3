//! `docs/reference/service-metrics.md`, generated from the services' tables.

use std::{collections::BTreeSet, fs, path::Path};

use quorate_kit::service::{self, Cause, Metric, MetricKind};

const TABLES: &[(&str, &[Metric])] = &[
    ("Every service", service::METRICS),
    ("The HTTP gateway", quorate_gateway::METRICS),
    ("The Kafka gateway", quorate_kafka::METRICS),
    ("The archiver", quorate_archiver::METRICS),
    ("A mirror's runner", quorate_mirror::commands::METRICS),
];

const HEAD: &str = "\
# Metrics of the services

A [service](../operating/services.md) with `--metrics` answers `GET /metrics` in Prometheus's text format. Counters start at 0
with the process. Histograms have the series `_bucket`, `_sum` and `_count`. A metric appears with its first value, and
has at most 10,000 series. The nodes have [their own metrics](metrics.md).

This page is generated from the tables in the services' code ([how](../internals/developing.md#the-manual)).
";

const CAUSES: &str = "
## Causes

The values of the label `cause`. While a refused credential is the reason that a cluster seems unreachable,
`quorate_service_problem` shows only the credential.

| Cause | Meaning |
|---|---|
";

fn page() -> String {
    let mut page = HEAD.to_owned();
    for (title, table) in TABLES {
        page +=
            &format!("\n## {title}\n\n| Metric | Type | Labels | Meaning |\n|---|---|---|---|\n");
        for Metric { name, kind, labels, help } in *table {
            let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
            page += &format!("| `{name}` | {} | {} | {help} |\n", kind.name(), labels.join(" "));
        }
    }
    page += CAUSES;
    for cause in Cause::ALL {
        page += &format!("| `{}` | {} |\n", cause.name(), cause.meaning());
    }
    page
}

#[test]
fn the_reference_page_of_service_metrics_is_what_the_tables_say() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/service-metrics.md");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, page()).unwrap();
    }
    assert!(
        fs::read_to_string(&path).unwrap() == page(),
        "docs/reference/service-metrics.md is outdated; update it with UPDATE_GOLDEN=1"
    );
}

#[test]
fn the_names_of_metrics_are_unique_and_follow_the_conventions_of_prometheus() {
    let mut names = BTreeSet::new();
    for metric in TABLES.iter().flat_map(|(_, table)| *table) {
        let name = metric.name;
        assert!(names.insert(name) && name.starts_with("quorate_"), "{name}");
        assert_eq!(name.ends_with("_total"), metric.kind == MetricKind::Counter, "{name}");
        assert!(metric.kind != MetricKind::Histogram || name.ends_with("_seconds"), "{name}");
        assert!(!metric.help.contains(['\\', '\n', '|']), "the help of {name} needs no escapes");
    }
}
