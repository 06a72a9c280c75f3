//! libfaketime moves the wall clock of programs, as in the fault suite.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The clock of the programs that have its variables.
pub struct Clock {
    offset: PathBuf,
    libraries: String,
    /// The cluster's directory may not allow executable files.
    _dir: tempfile::TempDir,
}

impl Clock {
    /// `None` without libfaketime.
    pub fn new() -> Option<Self> {
        let folders = fs::read_dir("/usr/lib").ok()?.flatten();
        let mut places = folders.map(|folder| folder.path().join("faketime/libfaketimeMT.so.1"));
        let faketime = places.find(|library| library.exists())?;
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        let source =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../jepsen/src/world/preload/clock.c");
        let first = dir.path().join("clock.so");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o"]).args([&first, &source]).arg("-ldl");
        assert!(compiler.status().expect("a C compiler").success());
        let libraries = format!("{}:{}", first.display(), faketime.display());
        let clock = Self { offset: dir.path().join("offset"), libraries, _dir: dir };
        clock.set(0);
        Some(clock)
    }

    pub fn set(&self, day: u64) {
        self.move_by('+', day);
    }

    /// Sets it to this many days ago.
    pub fn set_back(&self, days: u64) {
        self.move_by('-', days);
    }

    fn move_by(&self, sign: char, days: u64) {
        let new = self.offset.with_extension("new");
        fs::write(&new, format!("{sign}{}\n", days * 86_400)).expect("a file");
        fs::rename(&new, &self.offset).expect("a file");
    }

    pub fn variables(&self) -> Vec<(&'static str, String)> {
        vec![
            ("LD_PRELOAD", self.libraries.clone()),
            ("FAKETIME_TIMESTAMP_FILE", self.offset.display().to_string()),
            ("FAKETIME_NO_CACHE", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
        ]
    }
}
