//! Wrong clocks for a node, by preloading libfaketime.
//!
//! The wall clock can be set forward and back while the node runs. Clocks that measure durations can run
//! fast from the next start on. They are never set back, as no kernel does that, and never run slowly: the
//! proof of a replica's age assumes that they don't, because an age measured with a slow clock would be too
//! low.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU32, Ordering},
    },
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, Result, bail};

use crate::world::preload;

/// The path of the library on Debian and its derivatives, below the folder of the architecture.
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";

/// The right time in a run. It is the runner's, plus the days for which all nodes were off.
#[derive(Clone, Debug, Default)]
pub struct Calendar(Arc<AtomicI64>);

impl Calendar {
    /// Lets days pass. A clock shows them once it is set.
    pub fn pass(&self, days: u32) {
        self.0.fetch_add(i64::from(days) * 86_400, Ordering::Relaxed);
    }

    fn ahead_s(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Milliseconds since the Unix epoch.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        let runner = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970");
        (runner.as_millis() as u64).saturating_add_signed(self.ahead_s() * 1000)
    }
}

/// The clocks of one node.
#[derive(Debug)]
pub struct Clock {
    /// What has to be preloaded.
    libraries: String,
    /// The library reads this file whenever the node reads the wall clock.
    offset: PathBuf,
    /// Percent of the true rate, from the next start on.
    percent: AtomicU32,
    was_wrong: AtomicBool,
    calendar: Calendar,
}

/// Environment variables.
pub type Environment = Vec<(String, String)>;

impl Clock {
    /// Clocks that are right at first. The offset is stored in `<dir>/<name>.clock`.
    ///
    /// # Errors
    /// There is no libfaketime, or no C compiler.
    pub fn new(dir: &Path, name: &str, calendar: Calendar) -> Result<Self> {
        let libraries = libraries(dir)?;
        let offset = dir.join(format!("{name}.clock"));
        let clock =
            Self { libraries, offset, percent: 100.into(), was_wrong: false.into(), calendar };
        clock.set(0)?;
        Ok(clock)
    }

    /// Sets the wall clock this many seconds forward or, if negative, back.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn set(&self, seconds: i64) -> Result<()> {
        self.was_wrong.fetch_or(seconds != 0, Ordering::Relaxed);
        // A rename, so that the node never reads an incomplete file.
        let new = self.offset.with_extension("new");
        fs::write(&new, format!("{:+}\n", seconds + self.calendar.ahead_s()))?;
        Ok(fs::rename(&new, &self.offset)?)
    }

    /// Makes all clocks run at this rate from the next start on.
    pub fn run_at(&self, percent: u32) {
        self.percent.store(percent, Ordering::Relaxed);
        self.was_wrong.fetch_or(percent != 100, Ordering::Relaxed);
    }

    /// Whether it was ever set wrong, or made to run fast.
    #[must_use]
    pub fn was_wrong(&self) -> bool {
        self.was_wrong.load(Ordering::Relaxed)
    }

    /// The variables that the node needs in its environment.
    #[must_use]
    pub fn environment(&self) -> Environment {
        let mut environment = vec![("LD_PRELOAD".to_owned(), self.libraries.clone())];
        let mut set =
            |name: &str, value: &str| environment.push((name.to_owned(), value.to_owned()));
        let percent = self.percent.load(Ordering::Relaxed);
        if percent == 100 {
            set("FAKETIME_TIMESTAMP_FILE", &self.offset.to_string_lossy());
            set("FAKETIME_NO_CACHE", "1");
            set("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        } else {
            set(
                "FAKETIME",
                &format!("{:+} x{}.{:02}", self.calendar.ahead_s(), percent / 100, percent % 100),
            );
        }
        environment
    }

    /// Whether a process has loaded the library; if not, its clocks are right.
    ///
    /// # Errors
    /// There is no such process.
    pub fn governs(&self, pid: u32) -> Result<bool> {
        Ok(fs::read_to_string(format!("/proc/{pid}/maps"))?.contains("libfaketime"))
    }
}

/// The variables that set a program's wall clock back. A library is compiled in `dir` for that.
pub fn days_ago(dir: &Path, days: u32) -> Result<Environment> {
    Ok(vec![
        ("LD_PRELOAD".to_owned(), libraries(dir)?),
        ("FAKETIME".to_owned(), format!("-{days}d")),
        ("FAKETIME_DONT_FAKE_MONOTONIC".to_owned(), "1".to_owned()),
    ])
}

fn libraries(dir: &Path) -> Result<String> {
    let first = preload::library(dir, preload::CLOCK)?;
    Ok(format!("{}:{}", first.display(), library()?))
}

fn library() -> Result<String> {
    for dir in fs::read_dir("/usr/lib").context("/usr/lib")? {
        let path = dir?.path().join(LIBRARY);
        if path.exists() {
            return Ok(path.to_str().context("a path is not UTF-8")?.to_owned());
        }
    }
    bail!("{LIBRARY} is in no folder of /usr/lib: install faketime")
}

/// Merges environments. Preloaded libraries add up; otherwise the last value counts.
#[must_use]
pub fn joined(all: impl IntoIterator<Item = Environment>) -> Environment {
    let mut environment: Environment = Vec::new();
    for (name, value) in all.into_iter().flatten() {
        let before = environment.iter_mut().find(|(known, _)| *known == name);
        match before {
            Some((_, before)) if name == "LD_PRELOAD" => *before = format!("{before}:{value}"),
            Some((_, before)) => *before = value,
            None => environment.push((name, value)),
        }
    }
    environment
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preloaded_libraries_add_up_and_the_rest_is_replaced() {
        let of = |pairs: &[(&str, &str)]| -> Environment {
            pairs.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect()
        };
        let all = [of(&[("LD_PRELOAD", "a"), ("X", "1")]), of(&[("X", "2"), ("LD_PRELOAD", "b")])];
        assert_eq!(joined(all), of(&[("LD_PRELOAD", "a:b"), ("X", "2")]));
    }
}
