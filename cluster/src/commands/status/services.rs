//! The gateways, archivers and mirrors that run, or have fallen silent.

use std::time::Duration;

use quorate_kit::output::{Align, Cell, Style, Table, records::escaped, units};
use quorate_proto::protection::listed_services;
use serde::Serialize;

use super::super::nodes::{NodeAnswer, answered};

#[derive(Serialize)]
pub(super) struct ServiceView<'a> {
    kind: &'static str,
    name: &'a str,
    host: &'a str,
    /// `None` if callers need no principal.
    principal: Option<&'a str>,
    version: &'a str,
    heard_ago_ms: u64,
    silent: bool,
    /// What it can't do, in its own words.
    problems: Vec<&'a str>,
}

pub(super) fn views(answers: &[NodeAnswer]) -> Vec<ServiceView<'_>> {
    let views = listed_services(answered(answers)).into_iter().map(|service| ServiceView {
        kind: service.report.kind().label(),
        name: &service.report.name,
        host: &service.report.host,
        principal: Some(service.principal).filter(|principal| !principal.is_empty()),
        version: &service.report.version,
        heard_ago_ms: service.heard_ago_ms,
        silent: service.is_silent(),
        problems: service.report.shortfalls.iter().map(|one| one.problem.as_str()).collect(),
    });
    views.collect()
}

/// A table after an empty line, or nothing if no service is listed.
pub(super) fn text(answers: &[NodeAnswer], color: bool) -> String {
    let mut table = Table::new(&[
        ("SERVICE", Align::Left),
        ("NAME", Align::Left),
        ("HOST", Align::Left),
        ("PRINCIPAL", Align::Left),
        ("VERSION", Align::Left),
        ("LAST HEARD", Align::Right),
        ("STATE", Align::Left),
    ]);
    let reported = |text: &str| match text {
        "" => Cell::from("-"),
        text => Cell::from(escaped(text.as_bytes())),
    };
    for service in views(answers) {
        let heard_ago = units::duration(Duration::from_millis(service.heard_ago_ms));
        table.row(vec![
            service.kind.into(),
            reported(service.name),
            reported(service.host),
            reported(service.principal.unwrap_or_default()),
            reported(service.version),
            format!("{heard_ago} ago").into(),
            match service.silent {
                true => Cell::styled("silent", Style::Bad),
                false if service.problems.is_empty() => Cell::styled("running", Style::Good),
                false => Cell::styled("impaired", Style::Warn),
            },
        ]);
    }
    if table.is_empty() { String::new() } else { format!("\n{}", table.render(color)) }
}
