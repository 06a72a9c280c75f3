//! A disk that answers the reads of one directory with `EIO`.

use std::{fs, process::Command};

use tempfile::TempDir;

use crate::service::cluster::Cluster;

/// The errors end when this is dropped.
pub(super) struct ReadErrors(TempDir);

impl ReadErrors {
    pub(super) fn new() -> Self {
        // The nodes' folder may not allow executable files.
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        fs::write(dir.path().join("errors.c"), include_str!("read_errors.c")).expect("the source");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o", "errors.so", "errors.c", "-ldl"]);
        assert!(compiler.current_dir(&dir).status().expect("a C compiler").success());
        Self(dir)
    }

    /// Starts a node that can't read the files in this part of its data directory.
    pub(super) fn run(&self, cluster: &mut Cluster, n: usize, part: &str) {
        let library = self.0.path().join("errors.so");
        let library = library.to_str().expect("UTF-8");
        let bad = cluster.data_dir(n).join(part).canonicalize().expect("it exists").join("");
        let bad = bad.to_str().expect("UTF-8");
        cluster.run_with(n, &[("LD_PRELOAD", library), ("BAD_DIR", bad), ("BAD_SWITCH", library)]);
    }
}
