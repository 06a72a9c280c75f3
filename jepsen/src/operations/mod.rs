//! What an operator does by the manual, while clients run and a fault may strike.
//!
//! An operation is a constant with a name, its needs and a function. The function gets a
//! [`Context`], which lets the fault in and repeats interrupted steps.

mod archive;
mod context;
mod drills;
pub mod nodes;
mod scale;
mod sites;

use std::{fmt, str::FromStr};

use anyhow::Result;
use futures::future::LocalBoxFuture;
use serde::{Deserialize, Serialize};

pub use self::context::{Context, Cue, Place};
use crate::{workload::kinds::Workload, world::needs::Need};

const LISTS: [&[Operation]; 5] = [nodes::ALL, scale::ALL, sites::ALL, archive::ALL, drills::ALL];

/// An operation. Plans store its name.
#[derive(Clone, Copy, Serialize)]
#[serde(into = "String")]
pub struct Operation {
    pub name: &'static str,
    /// What it does, in one sentence.
    pub what: &'static str,
    pub needs: &'static [Need],
    /// A workload without which it can't be checked.
    pub workload: Option<Workload>,
    pub course: Course,
    pub run: for<'a> fn(&'a Context<'a>) -> LocalBoxFuture<'a, Result<()>>,
}

/// How an operation goes together with the rest of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Course {
    /// Any fault may strike during it, and it can be done any number of times. It is a feature in the
    /// grid of `swarm`.
    Open,
    /// It is a case with faults of its own, so no other fault strikes during it.
    Scripted,
    /// It is scripted, and ends the load or destroys the site. Nothing can follow it.
    Final,
}

impl Operation {
    /// All of them.
    pub fn all() -> impl Iterator<Item = Self> {
        LISTS.into_iter().flatten().copied()
    }
}

impl FromStr for Operation {
    type Err = UnknownOperation;

    fn from_str(name: &str) -> Result<Self, UnknownOperation> {
        Self::all().find(|known| known.name == name).ok_or_else(|| UnknownOperation {
            name: name.to_owned(),
            known: Self::all().map(|known| known.name).collect::<Vec<_>>().join(", "),
        })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("there is no operation {name:?}; the operations are {known}")]
pub struct UnknownOperation {
    name: String,
    known: String,
}

impl<'de> Deserialize<'de> for Operation {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?.parse().map_err(serde::de::Error::custom)
    }
}

impl From<Operation> for String {
    fn from(operation: Operation) -> Self {
        operation.name.to_owned()
    }
}

impl PartialEq for Operation {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Operation {}

impl fmt::Debug for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_means_one_operation() {
        for operation in Operation::all() {
            assert_eq!(
                Operation::all().filter(|other| *other == operation).count(),
                1,
                "{operation:?}"
            );
        }
    }
}
