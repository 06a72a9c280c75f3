//! The output of `jepsen list`.

use std::path::Path;

use anyhow::Result;
use clap::ValueEnum;

use super::{options::Backend, scenarios, summary::Summary};
use crate::{
    nemesis::fault::Kind,
    operations::{Course, Operation},
    say::say,
    sdk::Sdk,
    workload::kinds::Workload,
    world::topology::Service,
};

/// Prints all parts that a plan can have, and the stored runs.
pub fn print(stored: &Path) -> Result<()> {
    let workloads = values::<Workload>();
    let sdks = values::<Sdk>();
    let mut text = format!("Workloads\n{workloads}\nSDKs\n{sdks}\nFaults\n");
    for kind in Kind::ALL {
        let ssh = if Backend::Ssh.lacks(*kind).is_none() { "" } else { " [not with ssh]" };
        text += &format!("  {:<16} {}{ssh}\n", kind.name(), kind.what());
    }
    text += &format!("\nServices\n{}\nOperations\n", values::<Service>());
    for operation in Operation::all() {
        let scripted = if operation.course == Course::Open { "" } else { " [has its own faults]" };
        text += &format!("  {:<18} {}{scripted}\n", operation.name, operation.what);
    }
    text += &format!("\nBackends\n{}\nScenarios\n", values::<Backend>());
    for scenario in scenarios::ALL {
        text += &format!("  {:<18} {}\n", scenario.name, scenario.what);
    }
    text += &format!("\nStored runs in {}\n", stored.display());
    for run in Summary::all(stored)?.iter().rev() {
        text += &format!("  {:<8} {}\n", run.verdict, run.dir.display());
    }
    say(&text);
    Ok(())
}

/// The values that an option takes, each with its help.
fn values<T: ValueEnum>() -> String {
    let values = T::value_variants().iter().filter_map(ValueEnum::to_possible_value);
    let line = |value: clap::builder::PossibleValue| {
        let help = value.get_help().map(ToString::to_string).unwrap_or_default();
        format!("  {:<16} {help}\n", value.get_name())
    };
    values.map(line).collect()
}
