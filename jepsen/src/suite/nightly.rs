//! The long profile: every workload with every fault, in parts of at most an hour.
//!
//! A part records each finished run, so that the same command continues where it was interrupted.

use std::{
    fs::OpenOptions,
    io::Write as _,
    path::{Path, PathBuf},
    str::FromStr,
    time::{Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

use super::{
    drive,
    exit::{code_of, worse},
    options::Options,
    summary::{self, Summary},
};
use crate::{
    nemesis::fault::Kind, say::say, verdict::results, workload::kinds::Workload,
    world::topology::Topology,
};

/// The approximate duration of a part in seconds. With the reserve for busy machines, it is an hour.
const PART_S: u64 = 48 * 60;

/// Seconds of a run in addition to its load: starting, healing, reading back, checking.
const AROUND_S: u64 = 25;

/// The least and the most seconds of load of a run.
const LOAD_S: (u64, u64) = (20, 240);

/// The options that only `test-all` has.
#[derive(Debug, Args)]
pub struct Long {
    /// Run every workload with every fault, instead of the given faults.
    #[arg(long, value_enum)]
    profile: Option<Profile>,
    /// The part of the profile to do, such as 1/12. Each of twelve parts takes at most an hour. With the same
    /// seed, it continues where it was interrupted.
    #[arg(long, default_value = "1/12", requires = "profile")]
    part: Part,
    /// Leave out these faults, separated by commas.
    #[arg(long, value_delimiter = ',', requires = "profile")]
    without: Vec<Kind>,
}

/// A named set of runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Profile {
    /// Every workload with every fault.
    Nightly,
}

impl Long {
    /// Whether a long profile was requested.
    #[must_use]
    pub fn is_asked(&self) -> bool {
        self.profile.is_some()
    }

    /// The faults of this part.
    #[must_use]
    pub fn kinds(&self) -> Vec<Kind> {
        let mut kinds: Vec<_> =
            self.part.cells(matrix(&self.without, 0)).into_iter().flat_map(|c| c.faults).collect();
        kinds.sort_unstable();
        kinds.dedup();
        kinds
    }

    /// Does the remaining runs of the part. Returns the exit code of the whole part.
    ///
    /// # Errors
    /// Its progress can't be recorded. A failed run is a result.
    pub async fn run(&self, common: &Options) -> Result<u8> {
        let seed = common.seed.map_or_else(tonight, Ok)?;
        let cells = self.part.cells(matrix(&self.without, seed));
        let mut progress = Progress::open(&common.store, seed, self.part)?;
        let load_s = load_s(cells.len());
        let mut took = Vec::new();
        for (number, cell) in cells.iter().enumerate() {
            if progress.of(cell).is_some() {
                continue;
            }
            let each = match took.as_slice() {
                [] => load_s + 15,
                some => some.iter().sum::<u64>() / some.len() as u64,
            };
            let options = cell.options(common, load_s);
            let name = options.name().map_err(anyhow::Error::msg)?;
            let left = each * (cells.len() - number) as u64 / 60;
            let (number, of) = (number + 1, cells.len());
            say(&format!("\n[{number}/{of}] {name}; about {left} minutes left\n"));
            let start = Instant::now();
            let (verdict, dir) = match drive::run(&options, cell.seed).await {
                Ok(run) => {
                    say(&format!("\n{}", run.results));
                    (results::name(run.results.verdict()).to_owned(), run.dir)
                }
                // The other runs are done all the same.
                Err(why) => {
                    eprintln!("error: {why:#}");
                    ("broke".to_owned(), PathBuf::new())
                }
            };
            took.push(start.elapsed().as_secs());
            progress.add(Done { seed: cell.seed, name, verdict, dir })?;
            write_index(&common.store)?;
        }
        let mut worst = 0;
        say("\n");
        for done in progress.done() {
            let dir = done.dir.display();
            let Done { verdict, name, seed, .. } = done;
            say(&format!("{verdict:<8} {name:<40} --seed {seed:<10} {dir}\n"));
            worst = worse(worst, code_of(&done.verdict));
        }
        say(&format!("\n{}\n", write_index(&common.store)?.display()));
        Ok(worst)
    }
}

/// Writes the page of all stored runs into the store.
fn write_index(store: &Path) -> Result<PathBuf> {
    let path = store.join("index.html");
    std::fs::write(&path, summary::page(&Summary::all(store)?, "", None))?;
    Ok(path)
}

/// A part of the profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Its number, from 1.
    pub number: usize,
    /// The number of parts.
    pub of: usize,
}

impl FromStr for Part {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not a part such as 1/6, the first of six");
        let (number, of) = text.split_once('/').ok_or_else(wrong)?;
        let (number, of) = (number.parse().map_err(|_| wrong())?, of.parse().map_err(|_| wrong())?);
        if number == 0 || number > of { Err(wrong()) } else { Ok(Self { number, of }) }
    }
}

/// One run of the matrix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cell {
    /// What clients do.
    pub workload: Workload,
    /// The injected faults.
    pub faults: Vec<Kind>,
    /// Its seed, which is unique.
    pub seed: u64,
}

/// A finished run, as a line of the progress file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Done {
    /// The run's seed.
    pub seed: u64,
    pub name: String,
    /// Its verdict; `broke` if the run itself failed.
    pub verdict: String,
    pub dir: PathBuf,
}

/// Every workload with each fault alone, with the most common ones together, and with all.
#[must_use]
pub fn matrix(without: &[Kind], seed: u64) -> Vec<Cell> {
    let kinds =
        Kind::possible_in(&Topology::default()).into_iter().filter(|kind| !without.contains(kind));
    let kinds: Vec<_> = kinds.collect();
    let usual = [Kind::Partition, Kind::Kill, Kind::Pause, Kind::ReplyLoss];
    let usual = usual.into_iter().filter(|kind| kinds.contains(kind)).collect();
    let mut sets: Vec<Vec<Kind>> = kinds.iter().map(|kind| vec![*kind]).collect();
    sets.extend([usual, kinds]);
    let workloads = Workload::basic();
    let all = sets.iter().flat_map(|faults| workloads.iter().map(move |w| (*w, faults.clone())));
    (seed..).zip(all).map(|(seed, (workload, faults))| Cell { workload, faults, seed }).collect()
}

impl Part {
    /// The runs of this part: every n-th one, so that all parts are similar.
    #[must_use]
    pub fn cells(self, all: Vec<Cell>) -> Vec<Cell> {
        // Distributed workload by workload, so that each part has the same number of each.
        let workloads = Workload::basic().len();
        let sets = all.len() / workloads;
        let place = |at: usize| (at % workloads * sets + at / workloads) % self.of;
        let mine = all.into_iter().enumerate().filter(|(at, _)| place(*at) == self.number - 1);
        mine.map(|(_, cell)| cell).collect()
    }
}

/// Seconds of load for each of this many runs.
#[must_use]
pub fn load_s(runs: usize) -> u64 {
    let each = PART_S / (runs as u64).max(1);
    each.saturating_sub(AROUND_S).clamp(LOAD_S.0, LOAD_S.1)
}

impl Cell {
    /// The options of its run.
    #[must_use]
    pub fn options(&self, common: &Options, load_s: u64) -> Options {
        let names: Vec<_> = self.faults.iter().map(|kind| kind.name()).collect();
        Options {
            nemesis: names.join(","),
            time_limit: load_s,
            ..common.with_workload(self.workload)
        }
    }
}

/// The default seed: from the current day in UTC, so that all parts of a night and a part that continues
/// have the same.
///
/// # Errors
/// The clock is before 1970.
pub fn tonight() -> Result<u64> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(now.as_secs() / 86_400 * 1_000)
}

/// What a part has done, in a file of its own.
#[derive(Debug)]
pub struct Progress {
    path: PathBuf,
    done: Vec<Done>,
}

impl Progress {
    /// Resumes or starts a part.
    ///
    /// # Errors
    /// The file belongs to another part, or cannot be read.
    pub fn open(store: &Path, seed: u64, part: Part) -> Result<Self> {
        let dir = store.join(format!("nightly-{seed}"));
        std::fs::create_dir_all(&dir).with_context(|| format!("creating {}", dir.display()))?;
        let path = dir.join(format!("part-{}-of-{}.jsonl", part.number, part.of));
        let mut done = Vec::new();
        if path.exists() {
            let text = std::fs::read_to_string(&path)?;
            // A partly written line counts as not done. It doesn't affect the next one,
            // because every line begins with a line break.
            for line in text.lines().filter(|line| line.ends_with('}')) {
                let line = serde_json::from_str(line)
                    .with_context(|| format!("{} is no list of runs", path.display()))?;
                done.push(line);
            }
        }
        Ok(Self { path, done })
    }

    /// What is done, in its order.
    #[must_use]
    pub fn done(&self) -> &[Done] {
        &self.done
    }

    /// The result of this cell, if it was run.
    #[must_use]
    pub fn of(&self, cell: &Cell) -> Option<&Done> {
        self.done.iter().find(|done| done.seed == cell.seed)
    }

    /// Notes a run.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn add(&mut self, done: Done) -> Result<()> {
        let mut file = OpenOptions::new().append(true).create(true).open(&self.path)?;
        file.write_all(format!("\n{}", serde_json::to_string(&done)?).as_bytes())?;
        file.sync_data()?;
        self.done.push(done);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn parts_make_the_whole_and_have_something_of_everything() {
        let all = matrix(&[], 1_000);
        for of in (1..=12).chain([all.len()]) {
            let parts = (1..=of).map(|number| Part { number, of }.cells(all.clone()));
            let parts: Vec<_> = parts.collect();
            let seeds: Vec<_> = parts.iter().flatten().map(|cell| cell.seed).collect();
            assert_eq!(seeds.len(), all.len());
            assert_eq!(seeds.iter().collect::<BTreeSet<_>>().len(), all.len());
            for cells in &parts {
                let most = all.len().div_ceil(of);
                assert!(
                    cells.len() <= most && !cells.is_empty(),
                    "{} of {}",
                    cells.len(),
                    all.len()
                );
                for workload in Workload::basic().iter().filter(|_| of <= 8) {
                    assert!(cells.iter().any(|cell| cell.workload == *workload), "{of} parts");
                }
                assert!((load_s(cells.len()) + AROUND_S) * cells.len() as u64 <= 3_600 || of < 12);
            }
        }
        let fewer = matrix(&[Kind::PowerAll], 1_000);
        assert!(fewer.iter().all(|cell| !cell.faults.contains(&Kind::PowerAll)));
    }

    #[test]
    fn parts_are_written_as_fractions() {
        assert_eq!("2/6".parse(), Ok(Part { number: 2, of: 6 }));
        for wrong in ["", "1", "0/6", "7/6", "1/0", "a/b"] {
            assert!(wrong.parse::<Part>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_part_goes_on_where_it_was() -> Result<()> {
        let store = std::env::temp_dir().join(format!("quorate-nightly-{}", std::process::id()));
        let part = Part { number: 1, of: 6 };
        let cells = part.cells(matrix(&[], 7_000));
        let done = |at: usize| Done {
            seed: cells[at].seed,
            name: "append-kill".into(),
            verdict: "valid".into(),
            dir: "somewhere".into(),
        };
        let mut progress = Progress::open(&store, 7_000, part)?;
        progress.add(done(0))?;
        // An interruption in the middle of a line.
        let path = progress.path.clone();
        let text = std::fs::read_to_string(&path)?;
        std::fs::write(&path, format!("{text}\n{{\"seed\": 7001, \"na"))?;
        let mut progress = Progress::open(&store, 7_000, part)?;
        assert_eq!(progress.of(&cells[0]), Some(&done(0)));
        assert_eq!(progress.of(&cells[1]), None);
        progress.add(done(1))?;
        assert_eq!(Progress::open(&store, 7_000, part)?.done(), [done(0), done(1)]);
        assert!(Progress::open(&store, 8_000, part)?.done().is_empty(), "another night");
        Ok(std::fs::remove_dir_all(&store)?)
    }
}
