//! Keeps `--keep` from deleting the chain that a drill reads.
//!
//! An archiver deletes only chains that have a successor. So a drill of the newest chain, which is
//! the usual one, writes nothing to the archive.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    convert::Infallible,
    time::{Duration, Instant},
};

use quorate_archive::{Archive, Error};
use quorate_kit::{exit::Failure, output::Output};

use crate::store_args::failure;

/// A new chain has to be as old as `--keep` before it replaces its predecessor.
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// The pins of a drill that was killed last this long.
const LIFETIME: Duration = Duration::from_secs(3600);
const RENEW_EVERY: Duration = Duration::from_secs(900);

/// The pins of one drill.
pub struct Pins {
    archive: Archive,
    output: Output,
    /// Tells this drill's pins from those of others.
    nonce: u64,
    /// The chain of the plan. The restore itself may choose a later one.
    planned: Cell<Option<u64>>,
    /// When each chain was last pinned.
    pinned: RefCell<BTreeMap<u64, Instant>>,
    has_warned: Cell<bool>,
}

impl Pins {
    pub fn new(archive: Archive, output: Output) -> Self {
        Self {
            archive,
            output,
            nonce: rand::random(),
            planned: Cell::default(),
            pinned: RefCell::default(),
            has_warned: Cell::default(),
        }
    }

    /// Protects this chain and the later ones from now on.
    pub async fn begin(&self, chain: u64) {
        self.planned.set(Some(chain));
        self.check().await;
    }

    pub async fn keep_checking(&self) -> Infallible {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            self.check().await;
        }
    }

    /// A drill with keys that can only read continues without a pin.
    async fn check(&self) {
        if let Err(error) = self.pin_replaced_chains().await
            && !self.has_warned.replace(true)
        {
            self.output.note(&format!(
                "warning: the drill's chain can't be pinned, so an archiver's --keep may delete it \
                 meanwhile: {}",
                failure(error).what
            ));
        }
    }

    async fn pin_replaced_chains(&self) -> Result<(), Error> {
        let Some(planned) = self.planned.get() else { return Ok(()) };
        let mut replaced = self.archive.chains().await?;
        replaced.pop();
        for chain in replaced.iter().map(|chain| chain.number).filter(|chain| *chain >= planned) {
            let last = self.pinned.borrow().get(&chain).copied();
            if last.is_none_or(|last| last.elapsed() >= RENEW_EVERY) {
                self.archive.pin_for(chain, self.nonce, LIFETIME).await?;
                self.pinned.borrow_mut().insert(chain, Instant::now());
            }
        }
        Ok(())
    }

    /// Fails if the chain of the plan was deleted. The drill's errors then prove nothing about the
    /// archive.
    pub async fn check_still_stored(&self) -> Result<(), Failure> {
        let Some(planned) = self.planned.get() else { return Ok(()) };
        // If the store fails, the drill's own error stands.
        let Ok(chains) = self.archive.chains().await else { return Ok(()) };
        if chains.first().is_none_or(|oldest| oldest.number <= planned) {
            return Ok(());
        }
        Err(Failure::refused(format!(
            "chain {planned} was deleted during the drill, as an archiver's --keep does"
        ))
        .advise("repeat the drill with a later --at, or with keys that may write below marks/"))
    }

    pub async fn release(&self) {
        let has_pins = !self.pinned.borrow().is_empty();
        if has_pins && let Err(error) = self.archive.unpin(self.nonce).await {
            let why = failure(error).what;
            self.output
                .note(&format!("warning: the drill's chain stays pinned for an hour: {why}"));
        }
    }
}
