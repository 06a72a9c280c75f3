//! The output of `jepsen doctor`.

use std::{collections::BTreeSet, path::Path};

use anyhow::{Context as _, Result};

use super::{
    backend, doctor,
    exit::BAD_ARGUMENTS,
    hosts::HostOptions,
    options::{Backend, Options},
};
use crate::{nemesis::fault::Kind, operations::Operation, say::say, world::needs::Need};

/// Prints the result of each probe, and returns the exit code.
pub fn print(store: &Path, backend: Option<Backend>, hosts: HostOptions) -> Result<u8> {
    let options = Options { backend, hosts, store: store.to_owned(), ..Options::default() };
    if backend::chosen(&options)? == Some(Backend::Ssh) {
        return probe_hosts(options);
    }
    let mut all = true;
    for probe in doctor::probe(store)? {
        let is_among = |needs: &[Need]| probe.need.is_some_and(|need| needs.contains(&need));
        let faults = Kind::ALL.iter().filter(|kind| is_among(kind.needs())).map(|kind| kind.name());
        let operations = Operation::all().filter(|operation| is_among(operation.needs));
        let faults: Vec<_> = faults.chain(operations.map(|operation| operation.name)).collect();
        let needed = if faults.is_empty() { "every run".to_owned() } else { faults.join(", ") };
        let backend = if probe.backend.is_some() { " (--backend netns)" } else { "" };
        let (works, what) = match &probe.outcome {
            Ok(what) => ("yes", what.clone()),
            Err(why) => ("NO", format!("{why:#}")),
        };
        all &= probe.outcome.is_ok();
        let name = probe.name;
        say(&format!("{works:<4} {name:<24} {what}\n     needed for {needed}{backend}\n"));
    }
    Ok(if all { 0 } else { BAD_ARGUMENTS })
}

/// Tries hosts as a run uses them. Each step needs the previous one.
fn probe_hosts(mut options: Options) -> Result<u8> {
    let line = |works: &str, name: &str, what: &str| {
        say(&format!("{works:<4} {name:<24} {what}\n"));
    };
    if let Err(why) = backend::settle(&mut options, &BTreeSet::new()) {
        line("NO", "hosts", &format!("{why:#}"));
        return Ok(BAD_ARGUMENTS);
    }
    let fleet = options.fleet.take().context("the hosts are connected")?;
    for (host, what) in fleet.described() {
        line("yes", &host, &what);
    }
    let (worked, outcome) = doctor::hosts(&options.store, &fleet);
    for (name, what) in worked {
        line("yes", name, &what);
    }
    match outcome {
        Ok(()) => Ok(0),
        Err(why) => {
            line("NO", "faults on hosts", &format!("{why:#}"));
            Ok(BAD_ARGUMENTS)
        }
    }
}
