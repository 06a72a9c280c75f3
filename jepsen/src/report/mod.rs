//! A run as a self-contained page: verdict, charts, counterexamples.

mod charts;
mod counterexample;
pub mod counterpart;
mod head;
mod plot;
mod rows;
mod story;

use std::fmt::Write as _;

use quorate_jepsen_core::history::History;

use crate::verdict::{
    results::{self, Results},
    timeline::Mark,
};
use charts::Charts;
pub use counterpart::Counterpart;
pub use head::{About, Planted, PlantedFault};
pub use plot::escape;

/// The style sheet of all pages.
pub const STYLE: &str = include_str!("style.css");

#[must_use]
pub fn page(history: &History, marks: &[Mark], results: &Results, about: &About) -> String {
    let charts = Charts::new(history, marks);
    let verdict = results::name(results.verdict());
    let title = format!("{} seed {}: {verdict}", history.name, history.seed);
    let mut out = format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n<meta name=\"viewport\" \
         content=\"width=device-width\"><title>{}</title>\n<style>{STYLE}</style></head><body>\n\
         <h1><span class=\"verdict {}\">{verdict}</span> {} <small>seed {}</small></h1>\n",
        escape(&title),
        verdict.to_lowercase(),
        escape(&history.name),
        history.seed
    );
    out += &head::about(about);
    out += &head::kinds(&head::ordered(&results.report.kinds()));
    let mut add = |text: std::fmt::Arguments<'_>| {
        out.write_fmt(text).expect("a String takes everything");
    };
    add(format_args!("<pre>{}</pre>\n", escape(&shortened(&results.to_string()))));
    counterexample::write(&mut out, history, marks, results, &charts);
    let mut add = |text: std::fmt::Arguments<'_>| {
        out.write_fmt(text).expect("a String takes everything");
    };
    let same = |names: &[&str]| legend(names.iter().map(|name| (*name, *name)));
    let outcomes = same(&["ok", "read", "refused", "unknown"]);
    let ages = charts.age_lines();
    add(format_args!(
        "<p>Faults are shaded and named above each chart. Point at anything for details.</p>\n\
         <h2>Latency, ms {outcomes}</h2>\n{}<h2>Latency of appends, ms, by second {}</h2>\n{}\
         <h2>Operations a second {outcomes}</h2>\n{}<h2>Leaders {}</h2>\n{}\
         <h2>Proven age of each node's data, ms {}</h2>\n{}",
        charts.latency_raw(),
        same(&["p50", "p99", "max"]),
        charts.latency_quantiles(),
        charts.rate(),
        legend(rows::LEGEND),
        charts.leaders(),
        legend(ages.iter().map(|(class, name)| (&**class, &**name))),
        charts.ages(),
    ));
    if !results.failures.is_empty() {
        add(format_args!("<h2>Failures</h2><ul>"));
        results.failures.iter().for_each(|what| add(format_args!("<li>{}</li>", escape(what))));
        add(format_args!("</ul>\n"));
    }
    add(format_args!("<h2>Events</h2>\n<table>"));
    for (at, what) in &history.faults {
        let seconds = at.0 as f64 / 1e9;
        add(format_args!("<tr><td>{seconds:.3} s</td><td>{}</td></tr>\n", escape(what)));
    }
    add(format_args!("</table></body></html>\n"));
    out
}

/// The legend of a chart, from classes and their names.
fn legend<'a>(names: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let key = |(class, name)| format!("<span class=\"key {class}\">{}</span>", escape(name));
    names.into_iter().map(key).collect()
}

/// Failures above the charts; the rest is below them.
const FIRST_FAILURES: usize = 3;

/// The results with only a few failures, so that the charts stay in sight.
fn shortened(results: &str) -> String {
    let failures = results.lines().filter(|line| is_failure(line)).count();
    let (mut shown, mut out) = (0, String::new());
    for line in results.lines() {
        shown += usize::from(is_failure(line));
        if is_failure(line) && shown > FIRST_FAILURES {
            if shown == failures {
                let more = failures - FIRST_FAILURES;
                writeln!(out, "  ... and {more} more failures, below the charts")
                    .expect("a String takes everything");
            }
            continue;
        }
        out += line;
        out.push('\n');
    }
    out
}

fn is_failure(line: &str) -> bool {
    line.starts_with("  failed: ")
}

#[cfg(test)]
mod tests {
    use quorate_jepsen_core::ids::{Moment, Node};

    use super::*;
    use crate::verdict::timeline::NodeSample;

    #[test]
    fn a_page_explains_what_it_shows() {
        let history = story::tests::stale();
        let sample = |at, leader| {
            let node = |node| NodeSample {
                node: Node(node),
                leads: node == leader,
                term: leader,
                committed: 0,
                applied: 0,
                age_ms: Some(node),
            };
            Mark::Sample { at: Moment(at), nodes: [1, 2].map(node).to_vec() }
        };
        let marks = [sample(500_000, 1), sample(2_500_000, 2), sample(5_000_000, 2)];
        let results = Results::of(&history, &marks, 30_000);
        let page = page(&history, &marks, &results, &About::default());
        for part in [
            // Which line belongs to which node.
            "data, ms <span class=\"key node0\">n1</span><span class=\"key node1\">n2</span>",
            "<path class=\"node1\"",
            // The leaders, the property and the offsets in words.
            "Leaders: n1 at step 1, in term 1; n2 from 0.0 s on, in term 2",
            "It breaks P6: Appends and linearizable reads respect real time",
            "<i>At offsets 3 to 5</i> means 3, 4 and 5",
            "<span class=\"key cut\">cut off</span>",
            "shows the offsets before 0; all before 1 had been acknowledged",
        ] {
            assert!(page.contains(part), "{part:?} is not in {page}");
        }
    }

    #[test]
    fn a_long_list_of_failures_leaves_the_charts_in_sight() {
        let results = |count: usize| {
            let failed: String = (1..=count).map(|n| format!("  failed: {n}\n")).collect();
            format!("Valid: 9 records\n{failed}  not covered: kill\nverdict: INVALID\n")
        };
        assert_eq!(shortened(&results(3)), results(3));
        let of_many = shortened(&results(23));
        assert!(of_many.contains("failed: 3\n  ... and 20 more failures, below the charts\n"));
        assert!(!of_many.contains("failed: 4\n") && of_many.ends_with("verdict: INVALID\n"));
        assert!(of_many.contains("not covered: kill"));
    }
}
