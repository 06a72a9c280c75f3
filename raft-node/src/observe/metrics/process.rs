//! What the kernel reports about this process (`/proc/self`).

use std::fs;

use rustix::param::{clock_ticks_per_second, page_size};

use super::{scrape::Scrape, table::Name};

/// One sample. A value that can't be read is left out of the scrape.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ProcessSample {
    /// User and system time.
    pub cpu_seconds: Option<f64>,
    pub resident_bytes: Option<u64>,
    /// Open file descriptors, without the one used to count them.
    pub open_fds: Option<u64>,
}

impl ProcessSample {
    /// Of this process, now.
    #[must_use]
    pub fn take() -> Self {
        let read = |path| fs::read_to_string(path).ok();
        Self {
            cpu_seconds: read("/proc/self/stat")
                .and_then(|stat| cpu_ticks(&stat))
                .map(|ticks| ticks as f64 / clock_ticks_per_second() as f64),
            resident_bytes: read("/proc/self/statm")
                .and_then(|statm| resident_pages(&statm))
                .and_then(|pages| pages.checked_mul(page_size() as u64)),
            open_fds: fs::read_dir("/proc/self/fd")
                .ok()
                .map(|entries| (entries.count() as u64).saturating_sub(1)),
        }
    }

    pub(super) fn collect(&self, scrape: &mut Scrape) {
        if let Some(seconds) = self.cpu_seconds {
            scrape.set(Name::ProcessCpu, &[], seconds);
        }
        if let Some(bytes) = self.resident_bytes {
            scrape.set(Name::ProcessMemory, &[], bytes);
        }
        if let Some(open) = self.open_fds {
            scrape.set(Name::ProcessOpenFds, &[], open);
        }
    }
}

/// utime + stime (proc_pid_stat(5), fields 14 and 15). The second field, the command, may contain
/// spaces and parentheses, so fields are counted from the last closing one.
fn cpu_ticks(stat: &str) -> Option<u64> {
    let (_, after_command) = stat.rsplit_once(')')?;
    // The first field here is the 3rd of the file.
    let mut fields = after_command.split_ascii_whitespace().skip(14 - 3);
    let mut next = || fields.next()?.parse::<u64>().ok();
    next()?.checked_add(next()?)
}

/// Second field of statm (proc_pid_statm(5)).
fn resident_pages(statm: &str) -> Option<u64> {
    statm.split_ascii_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_may_hold_anything() {
        let stat = "7 (a b) c) S 1 2 3 4 5 6 7 8 9 10 250 50 13 14 20 0 1";
        assert_eq!(cpu_ticks(stat), Some(300));
        assert_eq!(cpu_ticks("7 (short) S 1"), None);
        assert_eq!(cpu_ticks(""), None);
        assert_eq!(resident_pages("100 42 3"), Some(42));
        assert_eq!(resident_pages("100"), None);
    }

    #[test]
    fn this_process_has_memory_and_files() {
        let sample = ProcessSample::take();
        assert!(sample.resident_bytes.is_some_and(|b| b > 100_000), "{sample:?}");
        assert!(sample.open_fds.is_some_and(|n| (3..10_000).contains(&n)), "{sample:?}");
        assert!(sample.cpu_seconds.is_some(), "{sample:?}");
    }
}
