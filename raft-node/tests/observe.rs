//! The alert rules and the Grafana board in `deploy/observe/` ask only for what a node or a service
//! reports: a misspelled metric, label or value has no series, so its alert would stay silent.
//!
//! `ci/observe/check.sh` tests when the alerts fire.

use std::{collections::BTreeSet, fs, path::Path};

use quorate_raft_node::observe::metrics::Name;
use serde_json::Value;

const RULES: &str = include_str!("../../deploy/observe/quorate.rules.yml");
const RULES_TEST: &str = include_str!("../../deploy/observe/rules_test.yml");
const BOARD: &str = include_str!("../../deploy/observe/grafana.json");
const PAGE: &str = include_str!("../../docs/reference/alerts.md");
/// Generated from the tables of the services, on which the node can't depend.
const SERVICES_PAGE: &str = include_str!("../../docs/reference/service-metrics.md");

/// Made by Prometheus itself.
const OF_PROMETHEUS: [&str; 3] = ["up", "scrape_duration_seconds", "ALERTS"];

/// Labels of the targets, which the configuration of Prometheus gives.
const OF_TARGETS: [&str; 3] = ["cluster", "instance", "job"];

/// Where the values of labels are set that the help of their metrics doesn't list.
const SOURCES: [&str; 3] = [
    include_str!("../src/alarms/alarm.rs"),
    include_str!("../src/api/append.rs"),
    include_str!("../src/certificates.rs"),
];

/// Words of PromQL that are followed by a list of labels.
const LISTS: [&str; 4] = ["by", "on", "group_left", "group_right"];

/// The other words of PromQL that are used. Any further word has to be a metric.
const WORDS: &[&str] = &[
    "and",
    "avg",
    "changes",
    "count",
    "floor",
    "histogram_quantile",
    "increase",
    "label_values",
    "max",
    "max_over_time",
    "min",
    "min_over_time",
    "offset",
    "or",
    "rate",
    "resets",
    "sum",
    "time",
    "topk",
    "unless",
    "vector",
];

/// What an expression asks for.
#[derive(Debug, Default)]
struct Asked<'a> {
    metrics: Vec<&'a str>,
    /// Metric, label, and the wanted value.
    matchers: Vec<(&'a str, &'a str, &'a str)>,
    /// Labels that series are grouped or joined by.
    labels: Vec<&'a str>,
}

fn word(text: &str) -> &str {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    &text[..end]
}

/// The text within the bracket at the start of `text`, and what follows it.
fn within(text: &str, close: char) -> (&str, &str) {
    text[1..].split_once(close).expect("the bracket is closed")
}

impl<'a> Asked<'a> {
    fn by(expression: &'a str) -> Self {
        let mut asked = Self::default();
        let mut rest = expression;
        while let Some(first) = rest.chars().next() {
            let word = word(rest);
            rest = match first {
                '{' => {
                    let (matchers, rest) = within(rest, '}');
                    asked.matchers(matchers);
                    rest
                }
                // A length of time.
                '[' => within(rest, ']').1,
                _ if word.is_empty() => &rest[first.len_utf8()..],
                _ => {
                    let after = rest[word.len()..].trim_start();
                    if LISTS.contains(&word) && after.starts_with('(') {
                        let (labels, rest) = within(after, ')');
                        asked.labels.extend(list(labels));
                        rest
                    } else {
                        if !WORDS.contains(&word) && !first.is_ascii_digit() {
                            asked.metrics.push(word);
                        }
                        after
                    }
                }
            };
        }
        asked
    }

    fn matchers(&mut self, matchers: &'a str) {
        let metric = self.metrics.last().expect("matchers follow the name of a metric");
        for matcher in list(matchers) {
            let label = word(matcher);
            let value =
                matcher[label.len()..].trim_start_matches(['=', '!', '~']).trim_matches('"');
            self.matchers.push((metric, label, value));
        }
    }

    /// What no node reports.
    fn unknown(&self) -> Vec<String> {
        let mut unknown = Vec::new();
        let mut known = BTreeSet::from(OF_TARGETS);
        for metric in self.metrics.iter().filter(|metric| !OF_PROMETHEUS.contains(metric)) {
            match labels(metric) {
                Some(labels) => known.extend(labels),
                None => unknown.push(format!("the metric {metric}")),
            }
        }
        let missing = self.labels.iter().filter(|label| !known.contains(*label));
        unknown.extend(missing.map(|label| format!("the label {label}")));
        for (metric, label, value) in &self.matchers {
            let own = labels(metric).unwrap_or_default();
            if OF_TARGETS.contains(label) || OF_PROMETHEUS.contains(metric) {
                continue;
            }
            if !own.contains(label) {
                unknown.push(format!("the label {label} of {metric}"));
            }
            let missing = value.split('|').filter(|value| !has_value(metric, label, value));
            unknown.extend(missing.map(|value| format!("{label}=\"{value}\" of {metric}")));
        }
        unknown
    }
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty())
}

/// A metric of the node or of a service.
struct Metric {
    name: String,
    is_histogram: bool,
    labels: Vec<&'static str>,
    help: &'static str,
}

/// The cells of each table row on the services' page that begins with a name.
fn service_rows() -> impl Iterator<Item = Vec<&'static str>> {
    let rows = SERVICES_PAGE.lines().filter(|line| line.starts_with("| `"));
    rows.map(|row| row.trim_matches('|').split('|').map(str::trim).collect())
}

fn metrics() -> impl Iterator<Item = Metric> {
    let of_node = Name::ALL.iter().map(|name| name.declared()).map(|declared| Metric {
        name: declared.name().as_str().to_owned(),
        is_histogram: declared.kind.name() == "histogram",
        labels: declared.labels.to_vec(),
        help: declared.help,
    });
    let of_services = service_rows().filter_map(|row| {
        let [name, kind, labels, help] = row[..] else { return None };
        Some(Metric {
            name: name.trim_matches('`').to_owned(),
            is_histogram: kind == "histogram",
            labels: labels.split_whitespace().map(|label| label.trim_matches('`')).collect(),
            help,
        })
    });
    of_node.chain(of_services)
}

/// The values of the services' label `cause`.
fn causes() -> impl Iterator<Item = &'static str> {
    service_rows().filter(|row| row.len() == 2).map(|row| row[0].trim_matches('`'))
}

/// The metric with a series of this name, and the suffix that only the series has.
fn declared(series: &str) -> Option<(Metric, &str)> {
    metrics().find_map(|metric| {
        let suffix = series.strip_prefix(metric.name.as_str())?;
        let suffixes: &[&str] =
            if metric.is_histogram { &["_bucket", "_sum", "_count"] } else { &[""] };
        suffixes.contains(&suffix).then_some((metric, suffix))
    })
}

/// The labels of a series; `None` if nothing reports it.
fn labels(series: &str) -> Option<Vec<&'static str>> {
    let (metric, suffix) = declared(series)?;
    let bucket = (suffix == "_bucket").then_some("le");
    Some(metric.labels.into_iter().chain(bucket).collect())
}

/// Whether a label of the series can have this value.
fn has_value(series: &str, label: &str, value: &str) -> bool {
    if label == "cause" && series.starts_with("quorate_service_") {
        return causes().any(|cause| cause == value);
    }
    // This metric's help lists the kinds of services.
    let series = if label == "service" { "quorate_service_info" } else { series };
    let help = declared(series).map_or("", |(metric, _)| metric.help);
    help.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == value)
        || SOURCES.iter().any(|source| source.contains(&format!("\"{value}\"")))
}

/// A field of an alert, with the lines that belong to it.
fn field<'a>(alert: &'a str, name: &str) -> &'a str {
    let start =
        alert.find(&format!("\n        {name}:")).unwrap_or_else(|| panic!("no {name}: {alert}"));
    let text = &alert[start + 1..];
    let line = text.match_indices('\n').find(|(at, _)| !text[at + 1..].starts_with("          "));
    let text = &text[..line.map_or(text.len(), |(at, _)| at)];
    text.trim_start()[name.len() + 1..].trim_start_matches([' ', '|'])
}

/// The name of each alert, and its text in the file.
fn alerts() -> Vec<(&'static str, &'static str)> {
    let alerts = RULES.split("- alert: ").skip(1);
    let alerts: Vec<_> = alerts.map(|alert| (word(alert), alert)).collect();
    assert!(alerts.len() > 10, "the rules are not parsed correctly: {alerts:?}");
    alerts
}

/// The queries of the board, each with the legend of its series.
fn board() -> Vec<(String, String)> {
    fn walk(value: &Value, found: &mut Vec<(String, String)>) {
        match value {
            Value::Object(fields) => {
                for key in ["expr", "query"] {
                    let text = fields.get(key).and_then(Value::as_str);
                    // The query of the data source variable is the kind of the data source.
                    if let Some(expression) = text.filter(|text| *text != "prometheus") {
                        let legend = fields.get("legendFormat").and_then(Value::as_str);
                        found.push((expression.to_owned(), legend.unwrap_or_default().to_owned()));
                    }
                }
                fields.values().for_each(|value| walk(value, found));
            }
            Value::Array(values) => values.iter().for_each(|value| walk(value, found)),
            _ => {}
        }
    }
    let mut found = Vec::new();
    walk(&serde_json::from_str(BOARD).expect("the board is JSON"), &mut found);
    assert!(found.len() > 40, "the board is not parsed correctly: {found:?}");
    found
}

#[test]
fn alerts_ask_for_what_nodes_report() {
    for (name, alert) in alerts() {
        let expression = field(alert, "expr");
        let asked = Asked::by(expression);
        assert!(!asked.metrics.is_empty(), "{name} asks for nothing: {expression}");
        assert_eq!(asked.unknown(), [""; 0], "{name}: no node has this");
    }
}

#[test]
fn the_board_asks_for_what_nodes_report() {
    for (expression, legend) in board() {
        // The second argument of label_values is a label.
        let variable = expression.strip_prefix("label_values(").and_then(|of| of.rsplit_once(','));
        let asked = Asked::by(variable.map_or(expression.as_str(), |(series, _)| series));
        assert!(!asked.metrics.is_empty(), "this asks for nothing: {expression}");
        assert_eq!(asked.unknown(), [""; 0], "no node has this: {expression}");
        for label in legend.split("{{").skip(1).map(word) {
            let of_metric = |metric: &&str| labels(metric).is_some_and(|all| all.contains(&label));
            let known = OF_TARGETS.contains(&label) || asked.metrics.iter().any(of_metric);
            assert!(known, "no label {label} for the legend of {expression}");
        }
    }
}

#[test]
fn what_no_node_reports_is_found() {
    let unknown = |expression| Asked::by(expression).unknown().join(", ");
    for (expression, want) in [
        (r#"max by (group) (quorate_raft_role{role="leader"}) == 0"#, ""),
        ("rate(quorate_append_duration_seconds_bucket[5m]) offset 1m", ""),
        (r#"quorate_plaintext_accepted{port=~"client|peer"} > 2 * 86400"#, ""),
        (r#"quorate_service_problem{service="kafka", cause="store_full"}"#, ""),
        (r#"quorate_service_problem{cause="full"}"#, "cause=\"full\" of quorate_service_problem"),
        ("quorate_raft_rol == 0", "the metric quorate_raft_rol"),
        ("quorate_append_duration_seconds > 1", "the metric quorate_append_duration_seconds"),
        ("summ(up)", "the metric summ"),
        ("sum by (grup) (quorate_raft_term)", "the label grup"),
        (
            r#"quorate_raft_term{role="leader"}"#,
            "the label role of quorate_raft_term, role=\"leader\" of quorate_raft_term",
        ),
        (r#"quorate_raft_role{role="master"}"#, "role=\"master\" of quorate_raft_role"),
        (
            r#"quorate_plaintext_accepted{port=~"client|pear"}"#,
            "port=\"pear\" of quorate_plaintext_accepted",
        ),
    ] {
        assert_eq!(unknown(expression), want, "{expression}");
    }
}

#[test]
fn each_cause_that_a_service_reports_has_one_alert() {
    let mut covered = Vec::new();
    for (_, alert) in alerts() {
        let matchers = Asked::by(field(alert, "expr")).matchers;
        for (metric, label, value) in matchers {
            if metric == "quorate_service_problem" && label == "cause" {
                covered.extend(value.split('|'));
            }
        }
    }
    let mut causes: Vec<_> = causes().collect();
    assert!(causes.len() > 10, "the page is not parsed correctly: {causes:?}");
    causes.sort_unstable();
    covered.sort_unstable();
    assert_eq!(covered, causes);
}

/// The anchors of a page's headings.
fn anchors(page: &str) -> Vec<String> {
    let headings = page.lines().filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        text.chars().filter(|c| c.is_alphanumeric() || *c == '-').collect()
    };
    headings.map(anchor).collect()
}

#[test]
fn every_alert_says_where_the_manual_helps_and_has_a_test() {
    for (name, alert) in alerts() {
        let text = field(alert, "annotations").split_whitespace().collect::<Vec<_>>().join(" ");
        let link = text.split_once("See docs/").expect("a link to the manual").1;
        let link = link.split(' ').next().unwrap_or_default().trim_end_matches('.');
        let (page, anchor) = link.split_once('#').expect("a link to a section");
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(page);
        let page = fs::read_to_string(&path).unwrap_or_else(|e| panic!("{name}: {link}: {e}"));
        assert!(anchors(&page).iter().any(|known| known == anchor), "{name}: no section {link}");
        assert!(
            PAGE.contains(&format!("| `{name}` |")),
            "{name} is not in docs/reference/alerts.md"
        );
        let fires = format!("alertname=\"{name}\",alertstate=\"firing\"");
        assert!(RULES_TEST.contains(&fires), "rules_test.yml never expects {name} to fire");
    }
}
