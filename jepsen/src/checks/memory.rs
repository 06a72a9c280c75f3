//! Each process stays below a fixed amount of memory.

use std::collections::BTreeSet;

use super::usage::anonymous_bytes;
use crate::{finding::Finding, world::World};

const LIMIT_MIB: u64 = 1024;

/// The names of the machines that are above the limit, so that each excess is reported once.
#[derive(Debug, Default)]
pub(super) struct Memory(BTreeSet<String>);

impl Memory {
    pub(super) fn observe(&mut self, world: &World) {
        for machine in world.machines() {
            // A process that is down uses none.
            let bytes = machine.pid().and_then(anonymous_bytes).unwrap_or(0);
            if let Some(finding) = self.judge(&machine.name, bytes >> 20) {
                world.recorder.found(&finding);
            }
        }
    }

    fn judge(&mut self, name: &str, mib: u64) -> Option<Finding> {
        if mib <= LIMIT_MIB {
            self.0.remove(name);
            return None;
        }
        let what = format!("{name} uses {mib} MiB, and the limit is {LIMIT_MIB} MiB");
        self.0.insert(name.to_owned()).then_some(Finding { name: "memory", what })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_excess_is_reported_once() {
        let mut memory = Memory::default();
        let found = [1024, 1025, 2000, 0, 1025].map(|mib| memory.judge("node1", mib).is_some());
        assert_eq!(found, [false, true, false, false, true]);
    }
}
