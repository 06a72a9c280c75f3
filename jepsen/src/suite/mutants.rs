//! Servers with planted faults, which show that the suite would find a real one. Each must be found under
//! the right name, and the same run with the real server must be valid.
//!
//! The simulation has more of them, and finds them with many seeds. Those here need real processes, disks
//! and sockets, or show a complete anomaly as clients see it.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum};
use quorate_jepsen_core::check::Verdict;
use serde::Serialize;

use super::{
    counterpart, doctor, drive,
    exit::BAD_ARGUMENTS,
    mutant_table as table,
    options::{Backend, Options},
    presets,
};
use crate::{plan::Plan, run::chosen_seed, say::say, verdict::results, world::programs::Program};

/// The options of `jepsen mutants`.
#[derive(Debug, Args)]
pub struct Hunt {
    /// Check only these planted faults, separated by commas.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// List the planted faults.
    #[arg(long)]
    list: bool,
    /// The format of the results.
    #[arg(long, value_enum, default_value = "table")]
    output: Output,
    /// The first seed [default: QUORATE_SEED, or a new one].
    #[arg(long)]
    seed: Option<u64>,
    /// Where runs are stored.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    store: PathBuf,
}

/// A format of results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Output {
    /// A table.
    Table,
    /// JSON; all other output goes to standard error.
    Json,
}

impl Hunt {
    /// The options for these mutants.
    #[must_use]
    pub fn of(mutants: &[Mutant], seed: Option<u64>, store: &Path) -> Self {
        let only = mutants.iter().map(|mutant| mutant.name.to_owned()).collect();
        Self { only, list: false, output: Output::Table, seed, store: store.to_owned() }
    }

    /// Checks the requested planted faults, and returns the exit code.
    ///
    /// # Errors
    /// A run with the real server failed.
    pub async fn run(&self) -> Result<u8> {
        let all = match named(&self.only) {
            Ok(all) => all,
            Err(why) => return Ok(impossible(&why)),
        };
        if self.list {
            say(&all.iter().map(|mutant| mutant.describe()).collect::<String>());
            return Ok(0);
        }
        // Proxies on loopback work on every machine, and their timing is known.
        let backend = Some(Backend::Process);
        let common = Options { store: self.store.clone(), backend, ..Options::default() };
        let needed: BTreeSet<_> = all.iter().flat_map(|mutant| (mutant.plan)(0).needs()).collect();
        // If the schedules are impossible here, nothing is proved.
        let missing = doctor::missing(&common.store, &needed)?;
        if !missing.is_empty() {
            return Ok(impossible(&anyhow::anyhow!("{}", missing.join("; "))));
        }
        if let Some(why) = all.iter().find_map(|mutant| mutant.program.planted().err()) {
            return Ok(impossible(&why));
        }
        let seed = self.seed.map_or_else(chosen_seed, Ok)?;
        let mut hunted = Vec::new();
        for mutant in all {
            hunted.push(mutant.hunt(&common, seed).await?);
        }
        match self.output {
            Output::Table => say(&format!("\n{}", report(&hunted))),
            Output::Json => say(&(serde_json::to_string_pretty(&hunted)? + "\n")),
        }
        Ok(u8::from(!hunted.iter().all(Hunted::is_right)))
    }
}

fn impossible(why: &anyhow::Error) -> u8 {
    eprintln!("error: {why:#}");
    BAD_ARGUMENTS
}

/// A planted fault, and the run that must find it.
#[derive(Debug)]
pub struct Mutant {
    /// Its name in the server (`state-machine/src/planted/process.rs`).
    pub name: &'static str,
    /// What the server does wrong.
    pub what: &'static str,
    /// The properties it breaks, as `jepsen/README.md` numbers them.
    pub breaks: &'static str,
    /// The program that has it.
    pub program: Program,
    /// The run that must find it, for a seed.
    pub plan: fn(u64) -> Plan,
    /// The names under which it may be found.
    pub caught_as: &'static [&'static str],
}

/// The most seeds that are tried, as the timing of requests depends on chance.
const TRIES: u64 = 5;

/// The result for a planted fault.
#[derive(Clone, Debug, Serialize)]
pub struct Hunted {
    pub mutant: &'static str,
    /// The properties it breaks.
    pub breaks: &'static str,
    /// The names under which it may be found.
    pub expected: Vec<&'static str>,
    /// The anomalies that were found, with their numbers; those of the last run if it was not caught.
    pub found: Vec<String>,
    /// Whether an expected name is among them.
    pub caught: bool,
    /// The time from the first run to the verdict that caught it.
    pub seconds: u64,
    /// The number of runs until then.
    pub runs: u64,
    /// The seed of the last run.
    pub seed: u64,
    /// The folder of that run.
    pub dir: String,
    /// The verdict on the same run with the real server; absent if the planted fault was not caught.
    pub clean: Option<&'static str>,
}

impl Hunted {
    /// Whether it was caught, and the run without it was valid.
    #[must_use]
    pub fn is_right(&self) -> bool {
        self.caught && self.clean == Some(results::name(Verdict::Valid))
    }
}

/// All mutants.
pub fn all() -> impl Iterator<Item = &'static Mutant> {
    let others = [
        super::scheduled_mutants::MUTANTS,
        super::login_mutants::MUTANTS,
        presets::installed::MUTANTS,
        presets::archive::MUTANTS,
        presets::sites::MUTANTS,
        presets::scale::MUTANTS,
    ];
    table::ALL.iter().chain(others.into_iter().flatten())
}

/// The mutants with these names, in the order of the table; all if there are no names.
///
/// # Errors
/// There is no such mutant.
pub fn named(names: &[String]) -> Result<Vec<&'static Mutant>> {
    for name in names {
        known(name)?;
    }
    let wanted = |mutant: &&Mutant| names.is_empty() || names.iter().any(|n| n == mutant.name);
    Ok(all().filter(wanted).collect())
}

/// The mutant with this name.
///
/// # Errors
/// There is none; the message lists all names.
pub fn known(name: &str) -> Result<&'static Mutant> {
    all().find(|mutant| mutant.name == name).with_context(|| {
        let names: Vec<_> = all().map(|mutant| mutant.name).collect();
        format!("there is no mutant {name:?}; the mutants are {}", names.join(", "))
    })
}

/// The mutant to which a run with these options belongs, with or without the planted fault.
#[must_use]
pub fn hunted(options: &Options) -> Option<&'static Mutant> {
    let name = options.name.as_deref()?.strip_prefix("mutant-")?;
    known(name.trim_end_matches("-absent")).ok()
}

/// The name with which the text of an anomaly or a failure begins.
fn name_of(found: &str) -> &str {
    found.split([' ', ':']).next().unwrap_or_default()
}

impl Mutant {
    fn describe(&self) -> String {
        let (name, what, breaks) = (self.name, self.what, self.breaks);
        let found = self.names().join(" or ");
        format!("{name:<27} {what}\n{:<27}   breaks {breaks}; must be found as {found}\n", "")
    }

    /// The names under which it may be found: anomalies of the history, or a failure in the status of the
    /// nodes.
    fn names(&self) -> Vec<&'static str> {
        let failure = self.breaks.contains("P12").then_some(results::TWO_LEADERS);
        self.caught_as.iter().copied().chain(failure).collect()
    }

    async fn run(&self, common: &Options, planted: bool, seed: u64) -> Result<drive::Finished> {
        let options = self.options(common, planted);
        drive::run_plan(&options, &Plan { mutant: options.mutant.clone(), ..(self.plan)(seed) })
            .await
    }

    /// The options of its run, with or without the planted fault.
    #[must_use]
    pub fn options(&self, common: &Options, planted: bool) -> Options {
        Options {
            mutant: planted.then(|| self.name.to_owned()),
            name: Some(format!("mutant-{}{}", self.name, if planted { "" } else { "-absent" })),
            ..common.clone()
        }
    }

    /// Tries to catch it with several seeds, then repeats the successful run with the real server.
    ///
    /// # Errors
    /// The run with the real server failed. With the planted fault, a failed run is a possible result.
    pub async fn hunt(&self, common: &Options, seed: u64) -> Result<Hunted> {
        let start = Instant::now();
        let mut hunted = Hunted {
            mutant: self.name,
            breaks: self.breaks,
            expected: self.names(),
            found: Vec::new(),
            caught: false,
            seconds: 0,
            runs: 0,
            seed,
            dir: String::new(),
            clean: None,
        };
        for seed in seed..seed + TRIES {
            (hunted.runs, hunted.seed) = (hunted.runs + 1, seed);
            eprintln!("\n{}: {} (breaks {})", self.name, self.what, self.breaks);
            let mut planted = None;
            match self.run(common, true, seed).await {
                Ok(run) => {
                    eprint!("\n{}", run.results);
                    hunted.dir = run.dir.display().to_string();
                    let kinds = run.results.report.kinds();
                    let found = kinds.iter().map(|(kind, count)| format!("{kind} x {count}"));
                    hunted.found = found.chain(run.results.failures.iter().cloned()).collect();
                    hunted.caught =
                        hunted.found.iter().any(|found| hunted.expected.contains(&name_of(found)));
                    planted = Some(run);
                }
                Err(why) => {
                    eprintln!("the run failed: {why:#}");
                    hunted.found = vec![format!("the run failed: {why:#}")];
                }
            }
            hunted.seconds = start.elapsed().as_secs();
            if let Some(planted) = planted.filter(|_| hunted.caught) {
                eprintln!("\n{}: the same run with the real server", self.name);
                let clean = self.run(common, false, seed).await?;
                eprint!("\n{}", clean.results);
                counterpart::join(&planted, &clean)?;
                hunted.clean = Some(results::name(clean.results.verdict()));
                break;
            }
        }
        Ok(hunted)
    }
}

/// The results as a table.
#[must_use]
pub fn report(all: &[Hunted]) -> String {
    let mut text = format!(
        "{:<27} {:<11} {:<28} {:>7} {:>4}  {:<8} {}\n",
        "mutant", "breaks", "caught by", "seconds", "runs", "without", "seed, run"
    );
    for hunted in all {
        let right = |found: &&String| hunted.expected.contains(&name_of(found));
        // An anomaly keeps its count, and a failure loses its text.
        let name = |found: &String| {
            let name = name_of(found);
            if found[name.len()..].starts_with(" x ") { found.clone() } else { name.to_owned() }
        };
        let mut caught = hunted.found.iter().filter(right).map(name);
        text += &format!(
            "{:<27} {:<11} {:<28} {:>7} {:>4}  {:<8} {}, {}\n",
            hunted.mutant,
            hunted.breaks,
            caught.next().as_deref().unwrap_or("SURVIVED"),
            hunted.seconds,
            hunted.runs,
            hunted.clean.unwrap_or("-"),
            hunted.seed,
            hunted.dir
        );
        for more in caught {
            text += &format!("{:<27} {:<11} {more}\n", "", "");
        }
        if !hunted.caught {
            text += &format!("    must be found as {}\n", hunted.expected.join(" or "));
            let found = if hunted.found.is_empty() { "nothing" } else { &hunted.found.join("; ") };
            text += &format!("    was found: {found}\n");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_that_caught_it_has_a_line() {
        let hunted = Hunted {
            mutant: "skip_vote_fsync",
            breaks: "P1, P3, P12",
            expected: vec!["two-leaders", "lost-append"],
            found: vec![
                "lost-append x 12".to_owned(),
                "offset-gap x 1".to_owned(),
                "two-leaders of term 7: n1, n2 led it".to_owned(),
            ],
            caught: true,
            seconds: 16,
            runs: 1,
            seed: 5,
            dir: "store/run".to_owned(),
            clean: Some("valid"),
        };
        let text = report(&[hunted]);
        let lines: Vec<&str> = text.lines().collect();
        let column = lines[0].find("caught by").expect("it has a head");
        assert_eq!(lines.len(), 3, "{text}");
        assert!(lines[1][column..].starts_with("lost-append x 12  "), "{text}");
        assert!(lines[1].ends_with("valid    5, store/run"), "{text}");
        assert_eq!(lines[2].trim_end(), format!("{:column$}two-leaders", ""), "{text}");
    }
}
