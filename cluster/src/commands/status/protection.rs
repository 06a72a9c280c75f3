//! Whether each archive and link protects what it should.

use quorate_kit::{
    output::{Align, Cell, Style, Table, records::escaped},
    target,
};
use quorate_proto::protection::{Assessment, Finding, joined};
use serde::Serialize;

use super::super::nodes::{NodeAnswer, answered};

#[derive(Serialize)]
pub(super) struct ProtectionView<'a> {
    /// `archive` or `link`.
    kind: &'static str,
    /// Null for an archive whose archiver couldn't register it.
    name: Option<&'a str>,
    /// Null for a link.
    location: Option<&'a str>,
    protects: bool,
    shortfalls: Vec<ShortfallView<'a>>,
}

#[derive(Serialize)]
struct ShortfallView<'a> {
    kind: String,
    problem: String,
    action: String,
    /// The service whose text this is. Null if the nodes have found the problem.
    reported_by: Option<ReporterView<'a>>,
}

#[derive(Serialize)]
struct ReporterView<'a> {
    host: &'a str,
    /// `None` if callers need no principal.
    principal: Option<&'a str>,
}

impl<'a> From<Finding<'a>> for ShortfallView<'a> {
    fn from(Finding { shortfall, reporter }: Finding<'a>) -> Self {
        let reported_by = reporter.map(|service| ReporterView {
            host: &service.report.host,
            principal: Some(service.principal).filter(|principal| !principal.is_empty()),
        });
        // Any principal can report, so only the nodes' commands get the operator's credentials.
        let action = match reported_by {
            None => target::qualify(&shortfall.action),
            Some(_) => shortfall.action,
        };
        Self { kind: shortfall.kind, problem: shortfall.problem, action, reported_by }
    }
}

impl<'a> From<Assessment<'a>> for ProtectionView<'a> {
    fn from(assessment: Assessment<'a>) -> Self {
        Self {
            kind: assessment.label(),
            name: assessment.name,
            location: assessment.location,
            protects: assessment.findings.is_empty(),
            shortfalls: assessment.findings.into_iter().map(ShortfallView::from).collect(),
        }
    }
}

pub(super) fn views(answers: &[NodeAnswer]) -> Vec<ProtectionView<'_>> {
    joined(answered(answers)).into_iter().map(ProtectionView::from).collect()
}

fn line(view: &ProtectionView<'_>, shortfall: &ShortfallView<'_>) -> String {
    let name = view.name.or(view.location).unwrap_or_default();
    let subject = format!("{} {}", view.kind, escaped(name.as_bytes()));
    let text = format!("{} {}", shortfall.problem, shortfall.action);
    let Some(ReporterView { host, principal }) = shortfall.reported_by else {
        return format!("{subject}: {text}\n");
    };
    let principal = principal.map(|name| format!(" (principal {name})")).unwrap_or_default();
    let report = format!("its service on {host}{principal} reports: {text}");
    format!("{subject}: {}\n", escaped(report.as_bytes()))
}

/// A table after an empty line, and a line for each shortfall. Nothing without archives and links.
pub(super) fn text(answers: &[NodeAnswer], color: bool) -> String {
    let titles = ["PROTECTION", "NAME", "LOCATION", "STATE"];
    let mut table = Table::new(&titles.map(|title| (title, Align::Left)));
    let shown = |text: Option<&str>| Cell::from(escaped(text.unwrap_or("-").as_bytes()));
    let mut lines = String::new();
    for view in views(answers) {
        let state = match view.protects {
            true => Cell::styled("protecting", Style::Good),
            false => Cell::styled("not protecting", Style::Bad),
        };
        table.row(vec![view.kind.into(), shown(view.name), shown(view.location), state]);
        lines.extend(view.shortfalls.iter().map(|shortfall| line(&view, shortfall)));
    }
    if table.is_empty() { String::new() } else { format!("\n{}{lines}", table.render(color)) }
}
