//! The checks before a new archive is created, against the archives that hold the same logs.

use std::time::Duration;

use quorate_archive::{Fingerprint, Store};
use quorate_client::{
    Client,
    copy::{HoldingArchive, InspectRequest},
};
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
    shell,
    target::{self, Destructive},
};

use super::problem::{Problem, warn};
use crate::{args::RunArgs, store_args::printable};

/// The archives that a new one would be added to.
pub struct Earlier {
    archives: Vec<HoldingArchive>,
    /// Of the new archive.
    place: Fingerprint,
}

impl Earlier {
    /// Fails if the `store` is empty only because the disk with its archive is not mounted. The new
    /// archive would be hidden once that disk is back, and its holds would stop retention.
    pub async fn check(client: &Client, args: &RunArgs, store: &Store) -> Result<Self, Problem> {
        let request = InspectRequest { patterns: args.logs.clone(), with_rules: false };
        let archives = client.inspect_for_archive(request).await?.archives;
        let this = Self { archives, place: store.fingerprint().await? };
        let was_removed = this.archives.iter().any(|other| this.place == other.fingerprint.into());
        match this.archives.iter().find(|other| this.has_location_of(other)) {
            Some(other) if !was_removed && !args.new_archive => Err(unmounted(other, store)),
            _ => Ok(this),
        }
    }

    fn has_location_of(&self, other: &HoldingArchive) -> bool {
        other.fingerprint != 0 && self.place.has_location_of(other.fingerprint.into())
    }

    /// The new archive may be meant to replace earlier ones, whose holds would stay.
    pub fn warn_of_holds(&self, output: Output) {
        // This archive can't replace one with further logs, which may also be another principal's.
        for other in self.archives.iter().filter(|other| !other.covers_more) {
            let is_on_schedule = other.exposure_ms < other.max_exposure_ms;
            if !is_on_schedule || self.has_location_of(other) {
                let text = format!(
                    "an earlier archive last ran {} ago, and still holds newer records back from \
                     retention. If it is retired, run {}",
                    age(other),
                    forget(other)
                );
                warn(output, &text);
            }
        }
    }
}

fn unmounted(archive: &HoldingArchive, store: &Store) -> Problem {
    let what = printable(&format!(
        "{} had the archive {} until {} ago, but on another disk or in another parent folder. No \
         new archive was begun",
        store.location(),
        archive.name,
        age(archive)
    ));
    Problem::Unmounted(Failure::refused(what).advise(format!(
        "mount the disk. If that archive is lost, run `{}` first. To keep both archives, add \
         --new-archive",
        forget(archive)
    )))
}

fn age(archive: &HoldingArchive) -> String {
    units::duration(Duration::from_millis(archive.exposure_ms))
}

fn forget(archive: &HoldingArchive) -> String {
    target::command(Destructive::ArchiveForget, &shell::word(&archive.name))
}
