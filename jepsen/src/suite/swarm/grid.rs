//! The grid of features by faults, from all runs in a store.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::Result;
use serde::Serialize;

use super::{
    feature::{Feature, Pair},
    stored::{Judged, Stored},
};
use crate::{nemesis::fault::Kind, suite::store};

/// The results of turns are in the order from good to bad.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum State {
    Valid,
    /// Its turn had a known failure, and no other.
    Known,
    Invalid,
    Impossible,
    /// It has not run, or its fault had no effect, or its history could not be judged.
    NeverRun,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Cell {
    pub(super) feature: String,
    pub(super) fault: Kind,
    pub(super) state: State,
    /// How many turns have covered it.
    pub(super) turns: usize,
    /// The run that decides its state, relative to the store.
    pub(super) run: Option<PathBuf>,
    /// Why it is impossible.
    pub(super) reason: Option<String>,
    #[serde(skip)]
    pub(super) build: String,
}

#[derive(Debug)]
pub(super) struct Grid {
    pub(super) cells: BTreeMap<Pair, Cell>,
}

impl Grid {
    /// A grid without runs. `lacking` has the faults that this machine can't inject, with the reasons.
    pub(super) fn new(lacking: &BTreeMap<Kind, String>) -> Self {
        let mut cells = BTreeMap::new();
        for feature in Feature::all() {
            for fault in Kind::ALL.iter().copied() {
                let reason =
                    feature.excludes(fault).map(String::from).or(lacking.get(&fault).cloned());
                let state = if reason.is_some() { State::Impossible } else { State::NeverRun };
                let cell = Cell {
                    feature: feature.name(),
                    fault,
                    state,
                    turns: 0,
                    run: None,
                    reason,
                    build: String::new(),
                };
                cells.insert(feature.with(fault), cell);
            }
        }
        Self { cells }
    }

    /// Adds all runs of a store, the oldest first.
    pub(super) fn add_store(&mut self, store: &Path) -> Result<()> {
        for dir in store::runs(store)? {
            match Stored::read(&dir) {
                Ok(None) => {}
                Ok(Some(run)) => self.add(run.judged(), dir.strip_prefix(store)?, &run.build),
                Err(why) => eprintln!("{} is left out of the grid: {why:#}", dir.display()),
            }
        }
        Ok(())
    }

    /// A failure may be rare, so a cell stays invalid until other programs have passed it.
    pub(super) fn add(&mut self, all: Vec<Judged>, run: &Path, build: &str) {
        for Judged { pair, state } in all {
            let cell = self.cells.get_mut(&pair).expect("the grid has every pair");
            cell.turns += 1;
            if cell.turns == 1 || cell.build != build || state >= cell.state {
                cell.state = state;
                cell.run = Some(run.to_owned());
                build.clone_into(&mut cell.build);
            }
        }
    }

    pub(super) fn count(&self, state: State) -> usize {
        self.cells.values().filter(|cell| cell.state == state).count()
    }

    /// The pairs that have never run, or have failed only with other programs.
    pub(super) fn open<'a>(&'a self, build: &'a str) -> impl Iterator<Item = &'a Pair> {
        let is_open = move |cell: &Cell| {
            let has_failed = matches!(cell.state, State::Known | State::Invalid);
            cell.state == State::NeverRun || (has_failed && cell.build != build)
        };
        self.cells.iter().filter(move |(_, cell)| is_open(cell)).map(|(pair, _)| pair)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_stays_invalid_until_other_programs_pass_it() {
        let pair = Feature::Placement.with(Kind::Kill);
        let mut grid = Grid::new(&[(Kind::PowerAll, "no root".to_owned())].into());
        assert_eq!(grid.cells[&Feature::Placement.with(Kind::PowerAll)].state, State::Impossible);
        assert_eq!(grid.cells[&pair].state, State::NeverRun);
        for (result, build, state) in [
            (State::Valid, "a", State::Valid),
            (State::Invalid, "a", State::Invalid),
            (State::Valid, "a", State::Invalid),
            (State::Valid, "b", State::Valid),
        ] {
            grid.add(vec![Judged { pair: pair.clone(), state: result }], Path::new("run"), build);
            assert_eq!(grid.cells[&pair].state, state);
            assert!(grid.open(build).all(|open| *open != pair));
            assert_eq!(grid.open("c").any(|open| *open == pair), state == State::Invalid);
        }
    }
}
