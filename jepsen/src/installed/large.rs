//! A log of batches that are large enough to stay in the segments of the Raft log (docs/adr/0023). It grows before
//! each action, and every node has to serve all of it afterwards.

use std::{fs, io::Write as _};

use anyhow::{Result, ensure};
use quorate_jepsen_core::{ids::RecordId, payload};

use super::{
    Finding, commands,
    site::{MACHINES, Site},
};
use crate::world::disk::state_segments;

/// The log, and the operator's file with all of its lines.
const LOG: &str = "large";

/// Each line is a batch of its own.
const LINE_BYTES: usize = 40 << 10;

/// Together more than the 64th of a segment, below which a state copies its batches.
const LINES: u64 = 8;

impl Site {
    pub(super) async fn append_large(&self) -> Result<()> {
        let mut all = fs::File::options().create(true).append(true).open(self.own(LOG))?;
        let first = all.metadata()?.len();
        let line = |n| [payload::encode(RecordId(first + n), LINE_BYTES), vec![b'\n']].concat();
        let lines: Vec<u8> = (0..LINES).flat_map(line).collect();
        fs::write(self.own("more"), &lines)?;
        let mut append = self.cli(&["append", LOG, "--create", "--ack", "all-applied"])?;
        append.arg(self.own("more"));
        commands::run(append).await?;
        all.write_all(&lines)?;
        let mut segments = 0;
        for n in 0..MACHINES {
            segments += state_segments(&self.dir(n).join("node"))?.len();
        }
        ensure!(segments > 0, "no node keeps the large batches in a segment");
        Ok(())
    }

    pub(super) async fn check_large(&self) -> Result<()> {
        let appended = fs::read_to_string(self.own(LOG))?;
        for (n, url) in self.endpoints.urls().iter().enumerate() {
            let fresh = ["--consistency", "linearizable", "--timeout", "60s"];
            let mut read = self.cli(&["read", LOG, "--node", url])?;
            read.args(fresh);
            let what = match commands::run(read).await {
                Ok(served) if served == appended => continue,
                Ok(served) => format!(
                    "machine {n} serves {} bytes that differ from the {} appended",
                    served.len(),
                    appended.len()
                ),
                Err(why) => format!("machine {n}: {why:#}"),
            };
            return Err(Finding { name: "large-batches-lost", what }.into());
        }
        Ok(())
    }
}
