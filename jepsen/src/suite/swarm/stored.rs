//! What a stored run says about each pair of feature and fault.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use quorate_jepsen_core::ids::Moment;
use serde::{Deserialize, de::DeserializeOwned};

use super::{
    feature::{Pair, Struck, pairs},
    grid::State,
};
use crate::{
    plan::{self, Plan},
    verdict::timeline::{self, Mark},
};

/// The smallest plan that is known to fail in the same way, in the folder of a failed run.
pub(super) const REDUCED: &str = "reduced.json";

/// A run that has ended.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) dir: PathBuf,
    pub(super) plan: Plan,
    /// Identifies the programs.
    pub(super) build: String,
    results: Results,
    marks: Vec<Mark>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Results {
    anomalies: Vec<Anomaly>,
    failures: Vec<String>,
    cannot_be_judged: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Anomaly {
    anomaly: String,
}

#[derive(Deserialize)]
struct Versions {
    #[serde(default)]
    build: String,
}

/// A pair whose fault had an effect, or whose turn failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Judged {
    pub(super) pair: Pair,
    pub(super) state: State,
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T> {
    serde_json::from_slice(&std::fs::read(path)?).with_context(|| path.display().to_string())
}

impl Stored {
    /// `None` if the run has no plan or no results.
    pub(super) fn read(dir: &Path) -> Result<Option<Self>> {
        // The page is written last.
        if !dir.join(plan::FILE).exists() || !dir.join("index.html").exists() {
            return Ok(None);
        }
        Ok(Some(Self {
            dir: dir.to_owned(),
            plan: Plan::read(&dir.join(plan::FILE))?,
            build: read_json::<Versions>(&dir.join("versions.json"))?.build,
            results: read_json(&dir.join("results.json"))?,
            marks: timeline::read(dir)?,
        }))
    }

    /// The names of its anomalies and findings. All failures without a name count as one.
    pub(super) fn symptoms(&self) -> Vec<&str> {
        let anomalies = self.results.anomalies.iter().map(|found| found.anomaly.as_str());
        let failures = self.results.failures.iter().map(|text| match text.split_once(": ") {
            Some((name, _)) if !name.contains(' ') => name,
            _ => "unhealthy",
        });
        anomalies.chain(failures).collect()
    }

    /// Its known failures.
    pub(super) fn known(&self) -> impl Iterator<Item = (Moment, &str)> {
        self.marks.iter().filter_map(|mark| match mark {
            Mark::Known { at, what } => Some((*at, what.as_str())),
            _ => None,
        })
    }

    /// The turn that was being played at this moment.
    fn turn_at(&self, moment: Moment) -> Option<usize> {
        let begun = self.marks.iter().filter_map(|mark| match mark {
            Mark::Turn { at, number } if *at <= moment => Some(*number),
            _ => None,
        });
        // The driver also marks the end of the last turn.
        begun.max().filter(|number| *number < self.plan.schedule.turns().len())
    }

    /// The turn in which the first failure showed. An anomaly of the history may come from any.
    pub(super) fn failed_turn(&self) -> Option<usize> {
        let first = self.marks.iter().find_map(|mark| match mark {
            Mark::Failure { at, .. } => Some(*at),
            _ => None,
        });
        self.turn_at(first.filter(|_| self.results.anomalies.is_empty())?)
    }

    pub(super) fn judged(&self) -> Vec<Judged> {
        let failed_turn = self.failed_turn();
        let suspects_all = failed_turn.is_none() && !self.symptoms().is_empty();
        // The run of the reduced plan is stored too, and names the pairs more exactly.
        if self.plan.mutant.is_some() || (suspects_all && self.dir.join(REDUCED).exists()) {
            return Vec::new();
        }
        let mut judged = Vec::new();
        for (number, turn) in self.plan.schedule.turns().into_iter().enumerate() {
            let fault = timeline::faults(&self.marks)
                .find(|fault| self.turn_at(fault.from) == Some(number));
            let had_effect = fault.is_some_and(|fault| fault.count > 0);
            let is_invalid = failed_turn == Some(number) || (suspects_all && had_effect);
            let is_valid = had_effect
                && !suspects_all
                && self.results.cannot_be_judged.is_empty()
                && failed_turn.is_none_or(|failed| number < failed);
            let has_known = self.known().any(|(at, _)| self.turn_at(at) == Some(number));
            let state = match (is_invalid, is_valid) {
                (true, _) => State::Invalid,
                (false, true) if has_known => State::Known,
                (false, true) => State::Valid,
                (false, false) => continue,
            };
            let pairs = pairs(&self.plan, turn, self.struck(number));
            judged.extend(pairs.into_iter().map(|pair| Judged { pair, state }));
        }
        judged
    }

    fn struck(&self, number: usize) -> Struck {
        let aimed = self.marks.iter().find_map(|mark| match mark {
            Mark::Aim { turn, site, is_source } if *turn == number => {
                Some(Struck { first_site: *site == 0, source: *is_source })
            }
            _ => None,
        });
        aimed.unwrap_or(Struck { first_site: false, source: false })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        nemesis::fault::{Fault, Kind},
        plan::schedule::Window,
        suite::options::Options,
        verdict::timeline::FaultMark,
    };

    /// A valid run with three faults, of which the second had no effect.
    fn run() -> Stored {
        let mut plan = Options::default().plan(1).unwrap();
        let faults = [Fault::KillAll, Fault::Snapshot, Fault::Transfer];
        plan.schedule.windows = faults.clone().map(|fault| Window::new(0, 1, fault)).into();
        let mut marks = Vec::new();
        for (number, fault) in faults.iter().enumerate() {
            let at = Moment(10 * number as u64);
            marks.push(Mark::Turn { at, number });
            marks.push(Mark::Aim { turn: number, site: 0, is_source: true });
            marks.push(Mark::Fault(FaultMark {
                kind: fault.kind(),
                what: String::new(),
                from: at,
                to: at,
                hit: Vec::new(),
                hit_leader: true,
                healing: None,
                apart: Vec::new(),
                group: None,
                count: u64::from(number != 1),
                effect: String::new(),
            }));
        }
        marks.push(Mark::Turn { at: Moment(30), number: 3 });
        let results = Results { anomalies: vec![], failures: vec![], cannot_be_judged: vec![] };
        Stored { dir: "nowhere".into(), plan, build: String::new(), results, marks }
    }

    fn of_mixed(run: &Stored) -> Vec<(Kind, bool)> {
        let own = run.judged().into_iter().filter(|judged| judged.pair.feature == "mixed");
        own.map(|judged| (judged.pair.fault, judged.state == State::Valid)).collect()
    }

    fn failed_at(at: u64) -> Stored {
        let mut run = run();
        run.results.failures.push("no-progress: group 0".into());
        run.marks.push(Mark::Failure { at: Moment(at), what: String::new() });
        run
    }

    #[test]
    fn only_a_fault_with_an_effect_in_a_judged_history_passes() {
        let mut run = run();
        assert_eq!(of_mixed(&run), [(Kind::KillAll, true), (Kind::Transfer, true)]);
        run.results.cannot_be_judged.push("no replica was read back".into());
        assert_eq!(of_mixed(&run), []);
    }

    #[test]
    fn a_known_failure_is_no_pass_but_later_turns_count() {
        let mut run = run();
        run.marks.push(Mark::Known { at: Moment(5), what: String::new() });
        assert_eq!(run.judged()[0].state, State::Known);
        assert_eq!(of_mixed(&run), [(Kind::KillAll, false), (Kind::Transfer, true)]);
    }

    #[test]
    fn a_failure_counts_against_its_turn_and_an_anomaly_against_all() {
        let all = [(Kind::KillAll, false), (Kind::Transfer, false)];
        assert_eq!(of_mixed(&failed_at(35)), all, "it showed after the last turn");
        let mut run = failed_at(15);
        assert_eq!(of_mixed(&run), [(Kind::KillAll, true), (Kind::Snapshot, false)]);
        run.results.anomalies.push(Anomaly { anomaly: "lost-append".into() });
        assert_eq!(of_mixed(&run), all);
        assert_eq!(run.symptoms(), ["lost-append", "no-progress"]);
    }
}
