//! The first anomaly of each kind: what it means, what was found, a chart, and the steps.

use std::fmt::Write as _;

use quorate_jepsen_core::{check::claim, history::History};

use super::{charts::Charts, escape, head::ordered, legend, rows, story};
use crate::verdict::{
    results::{self, Results},
    timeline::Mark,
};

/// How to read the counterexamples.
const READING: &str = "How to read the counterexamples: the numbered steps are the operations of clients in \
    the order in which they were called, with the same numbers in the chart. <i>Op 831</i> is an operation's \
    number in the history. <i>At offsets 3 to 5</i> means 3, 4 and 5. If a log <i>ends before offset 6</i>, \
    or a read shows <i>the offsets before 6</i>, the last one is 5. Lists of operations write <i>3..6</i> for \
    3, 4 and 5.";

/// Adds the counterexamples to a page.
pub fn write(
    out: &mut String,
    history: &History,
    marks: &[Mark],
    results: &Results,
    charts: &Charts<'_>,
) {
    let mut add = |text: std::fmt::Arguments<'_>| {
        out.write_fmt(text).expect("a String takes everything");
    };
    let kinds = ordered(&results.report.kinds());
    if !kinds.is_empty() {
        add(format_args!(
            "<p class=\"reading\">{READING} The top rows of a chart show the \
             state of each node: {}</p>\n",
            legend(rows::LEGEND)
        ));
    }
    for (kind, count) in kinds {
        let Some(first) = results.report.anomalies.iter().find(|found| found.kind == kind) else {
            continue;
        };
        add(format_args!(
            "<h2 id=\"{kind}\">{kind} <small>{count} found; the first:</small></h2>\n<p>{} It breaks {}: \
             {}.</p>\n<p class=\"found\">{}{}.</p>\n",
            escape(kind.what()),
            kind.property(),
            escape(claim(kind.property()).unwrap_or_default()),
            // A digest belongs to a whole group.
            match first.log.as_str() {
                "" => "In ".to_owned(),
                log => escape(&format!("In log {log:?}: ")),
            },
            escape(&first.what)
        ));
        let ops = story::involved(history, first);
        if let Some(svg) = charts.story(history, &ops) {
            add(format_args!("{svg}"));
        }
        if !ops.is_empty() {
            add(format_args!("<ol class=\"steps\">{}</ol>\n", story::sentences(history, &ops)));
        }
        for sentence in story::in_the_end(history, &ops) {
            add(format_args!("<p class=\"end\">{}.</p>\n", escape(&sentence)));
        }
        for fault in story::meanwhile(marks, &ops) {
            add(format_args!("<p>{}</p>\n", escape(&fault)));
        }
        if let Some(leaders) = story::leaders(marks, &ops) {
            add(format_args!("<p class=\"led\">{}.</p>\n", escape(&leaders)));
        }
        let lines = results::around(history, &first.log, &first.ops).join("\n");
        if !lines.is_empty() {
            add(format_args!(
                "<details><summary>Operations before and after (offsets 3..6 are 3, 4 \
                 and 5)</summary><pre class=\"ops\">{}</pre>\
                 </details>\n",
                escape(&lines)
            ));
        }
    }
}
