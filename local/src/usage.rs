//! What a process uses of the machine, as `/proc` reports it.

use std::{collections::BTreeMap, io, time::Duration};

/// What a process has used since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Processor time of the program, and of the kernel on its behalf.
    pub cpu: Duration,
    /// Bytes that it caused to be written to disk.
    pub written_bytes: u64,
    /// Memory that is resident at the moment.
    pub resident_bytes: u64,
}

impl Usage {
    /// Of the process with this id.
    ///
    /// # Errors
    /// There is no such process, or it is another user's.
    pub fn of(id: u32) -> io::Result<Self> {
        let file = |name: &str| std::fs::read_to_string(format!("/proc/{id}/{name}"));
        let missing = || io::Error::other("/proc has an unexpected form");
        let written_bytes = field(&file("io")?, "write_bytes:").ok_or_else(missing)?;
        let resident_kib = field(&file("status")?, "VmRSS:").ok_or_else(missing)?;
        let cpu = cpu(&file("stat")?).ok_or_else(missing)?;
        Ok(Self { cpu, written_bytes, resident_bytes: resident_kib * 1024 })
    }
}

impl std::ops::Add for Usage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            cpu: self.cpu + other.cpu,
            written_bytes: self.written_bytes + other.written_bytes,
            resident_bytes: self.resident_bytes + other.resident_bytes,
        }
    }
}

/// The most memory that a process has had resident.
///
/// # Errors
/// There is no such process, or it has exited.
pub fn peak_resident_bytes(id: u32) -> io::Result<u64> {
    let kib = field(&std::fs::read_to_string(format!("/proc/{id}/status"))?, "VmHWM:");
    kib.map(|kib| kib * 1024).ok_or_else(|| io::Error::other("the process has exited"))
}

/// Bytes that each thread of a process caused to be written to disk, by the thread's name. Threads that
/// have ended count in [`Usage::written_bytes`] only.
///
/// # Errors
/// There is no such process.
pub fn written_by_thread(id: u32) -> io::Result<BTreeMap<String, u64>> {
    let mut written = BTreeMap::new();
    for thread in std::fs::read_dir(format!("/proc/{id}/task"))? {
        let path = thread?.path();
        let read = |name: &str| std::fs::read_to_string(path.join(name));
        // The thread may have ended in the meantime.
        let (Ok(name), Ok(io)) = (read("comm"), read("io")) else { continue };
        if let Some(bytes) = field(&io, "write_bytes:") {
            *written.entry(name.trim().to_owned()).or_default() += bytes;
        }
    }
    Ok(written)
}

/// The number after `name` at the start of a line.
fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// User and system time in `/proc/PID/stat`: its fields 14 and 15.
fn cpu(stat: &str) -> Option<Duration> {
    // The second field is the program's name in parentheses, which may hold anything.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?;
    let per_second = rustix::param::clock_ticks_per_second();
    Some(Duration::from_millis(ticks * 1000 / per_second.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_proc() {
        let stat = "7 (a) b) c) S 1 7 7 0 -1 4194560 1 0 0 0 250 50 0 0 20 0 1 0 100 200 300";
        assert_eq!(cpu(stat), Some(Duration::from_secs(3)), "at 100 ticks a second");
        assert_eq!(
            field("rchar: 1\nwrite_bytes: 4096\ncancelled_write_bytes: 1\n", "write_bytes:"),
            Some(4096)
        );
        assert_eq!(field("a: 1\n", "b:"), None);
        assert!(Usage::of(std::process::id()).expect("this one runs").resident_bytes > 0);
    }
}
