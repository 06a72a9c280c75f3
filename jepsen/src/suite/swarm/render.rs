//! The grid as text and as a page.

use super::{
    feature::Feature,
    grid::{Cell, Grid, State},
};
use crate::{
    nemesis::fault::Kind,
    report::{STYLE, escape},
};

/// The page, in the store.
pub const PAGE: &str = "grid.html";

const STATES: [State; 5] =
    [State::Valid, State::Known, State::Invalid, State::Impossible, State::NeverRun];

impl State {
    fn sign(self) -> &'static str {
        match self {
            Self::Valid => "+",
            Self::Known => "k",
            Self::Invalid => "X",
            Self::Impossible => "-",
            Self::NeverRun => "?",
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Valid => "valid",
            Self::Known => "known to fail",
            Self::Invalid => "invalid",
            Self::Impossible => "impossible",
            Self::NeverRun => "never run",
        }
    }
}

impl Grid {
    /// The number of cells in each state, with its sign.
    pub(super) fn totals(&self) -> String {
        STATES
            .map(|state| format!("{} {} ({})", self.count(state), state.name(), state.sign()))
            .join(", ")
    }

    /// Each feature's name stands at the top of its column, as a staircase.
    pub(super) fn text(&self) -> String {
        let features = Feature::all();
        let width = Kind::ALL.iter().map(|fault| fault.name().len()).max().unwrap_or_default();
        let mut text = String::new();
        for (column, feature) in features.iter().enumerate() {
            text += &format!("{:width$}  {}{}\n", "", "|  ".repeat(column), feature.name());
        }
        for fault in Kind::ALL {
            let signs =
                features.iter().map(|feature| self.cells[&feature.with(*fault)].state.sign());
            text += &format!("{:width$}  {}\n", fault.name(), signs.collect::<Vec<_>>().join("  "));
        }
        text += &format!("\n{}\n", self.totals());
        let invalid = self.cells.values().filter(|cell| cell.state == State::Invalid);
        let runs: std::collections::BTreeSet<_> = invalid.flat_map(|cell| &cell.run).collect();
        for run in runs {
            text += &format!("invalid: {}\n", run.display());
        }
        text
    }

    pub(super) fn page(&self) -> String {
        let features = Feature::all();
        let mut page = format!(
            "<!doctype html>\n<meta charset=\"utf-8\">\n<title>Features by faults</title>\n\
             <style>{STYLE}</style>\n<h1>Features by faults</h1>\n<p>{}. A cell links to its run.</p>\n\
             <table class=\"pairs\">\n<tr><td></td>",
            self.totals()
        );
        page.extend(features.iter().map(|feature| format!("<th>{}</th>", feature.name())));
        for fault in Kind::ALL {
            page += &format!("</tr>\n<tr><th title=\"{}\">{fault}</th>", escape(fault.what()));
            page.extend(features.iter().map(|feature| cell(&self.cells[&feature.with(*fault)])));
        }
        page + "</tr>\n</table>\n"
    }
}

fn cell(cell: &Cell) -> String {
    let state = cell.state.name();
    let detail = cell.reason.clone().unwrap_or_else(|| format!("{} turns", cell.turns));
    let sign = cell.state.sign();
    let content = match &cell.run {
        Some(run) => {
            format!("<a href=\"./{}/index.html\">{sign}</a>", escape(&run.to_string_lossy()))
        }
        None => sign.to_owned(),
    };
    format!("<td class=\"{state}\" title=\"{state}: {}\">{content}</td>", escape(&detail))
}
