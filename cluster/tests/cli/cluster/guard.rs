//! A command that runs next to a test.

use std::{process::Child, time::Instant};

use super::{SHORTEST_PAUSE, TIMEOUT};

/// A child process, which is killed when this is dropped.
pub struct Guard(pub Child);

impl Guard {
    /// Sends a signal, once the process has a handler for it. On a busy machine, a command can get its
    /// first answers before it has installed its handlers.
    #[track_caller]
    pub fn interrupt(&self, signal: i32) {
        let began = Instant::now();
        while !self.handles(signal) {
            assert!(began.elapsed() < TIMEOUT, "no handler for signal {signal} within {TIMEOUT:?}");
            std::thread::sleep(SHORTEST_PAUSE);
        }
        let pid = i32::try_from(self.0.id()).expect("a process id");
        // SAFETY: kill has no effect on memory; the child is not waited for yet.
        assert_eq!(unsafe { libc::kill(pid, signal) }, 0);
    }

    fn handles(&self, signal: i32) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id()));
        let status = status.expect("the process has a status");
        let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).expect("a mask");
        u64::from_str_radix(mask.trim(), 16).expect("a number") & (1 << (signal - 1)) != 0
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // Fails if it has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
