//! Lets hours and weeks pass for programs. Unlike [`crate::moved_clock`], it moves their monotonic clocks too, so timers
//! fire and the time counts as age.

use std::{
    cell::Cell, fs::File, os::unix::fs::FileExt as _, path::Path, process::Command, time::Duration,
};

use crate::cluster::Cluster;

pub const MINUTE: Duration = Duration::from_secs(60);
pub const HOUR: Duration = MINUTE.saturating_mul(60);
pub const DAY: Duration = HOUR.saturating_mul(24);

/// The time of the programs that have its variables.
pub struct Time {
    /// The programs have it mapped.
    file: File,
    skipped: Cell<Duration>,
    /// Where the file has that time: 1 or 2.
    slot: Cell<u8>,
    /// The cluster's directory may not allow executable files.
    dir: tempfile::TempDir,
}

impl Time {
    /// Restarts the cluster. Its nodes and all later commands have this time.
    pub fn of(cluster: &mut Cluster) -> Self {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cli/passing_time/clocks.c");
        let library = dir.path().join("clocks.so");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o"]).args([&library, &source]).arg("-ldl");
        assert!(compiler.status().expect("a C compiler").success());
        let file = File::create(dir.path().join("skipped")).expect("a file");
        let time = Self { file, skipped: Cell::default(), slot: Cell::new(1), dir };
        time.skip(Duration::ZERO);
        cluster.restart_in(time.variables());
        time
    }

    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let path = |name: &str| self.dir.path().join(name).display().to_string();
        vec![("LD_PRELOAD", path("clocks.so")), ("SKIPPED_SECONDS", path("skipped"))]
    }

    pub fn skip(&self, time: Duration) {
        self.skipped.set(self.skipped.get() + time);
        let seconds = self.skipped.get().as_secs().to_ne_bytes();
        // The programs use the slot that the first byte names, so they never read a number that is half written.
        self.slot.set(3 - self.slot.get());
        self.file.write_all_at(&seconds, 8 * u64::from(self.slot.get())).expect("a file");
        self.file.write_all_at(&[self.slot.get()], 0).expect("a file");
    }
}
