//! Starts the systems of a row.

use std::path::Path;

use quorate_kit::{exit::Failure, output::Output};

use super::{
    super::{
        local_cluster::node_program,
        systems::{self, Id, Program, Running, quorate::Shape},
    },
    loads::{Row, Target},
};
use crate::args::CompareArgs;

/// The groups of the cluster with several groups: one for each processor of a small machine.
const GROUPS: u32 = 4;

/// A system that could not be started. The others are measured without it.
pub(super) struct Missing {
    pub id: Id,
    pub name: &'static str,
    pub why: String,
}

/// Starts each system whose program is known.
///
/// # Errors
/// There is no `quorate-node` to start.
pub(super) async fn start(
    args: &CompareArgs,
    row: &Row,
    data: &Path,
    output: Output,
) -> Result<(Vec<Running>, Vec<Missing>), Failure> {
    let node = node_program(args.node.as_ref())?;
    let (mut running, mut missing) = (Vec::new(), Vec::new());
    let all =
        [Id::Quorate, Id::QuorateGroups, Id::Etcd, Id::NatsAlways, Id::NatsDefault, Id::Redis];
    for id in all {
        let wanted = row.benches.iter().any(|bench| bench.target == Target::System(id));
        let (name, path) = program(id, args, &node);
        let (true, Some(path)) = (wanted, path) else { continue };
        let dir = data.join(format!("{id:?}").to_lowercase());
        match one(id, &Program { name, path, dir, cpus: Vec::new() }).await {
            Ok(system) => running.push(system),
            Err(failure) => {
                output.note(&format!("  left out: {}", failure.what));
                missing.push(Missing { id, name, why: failure.what });
            }
        }
    }
    Ok((running, missing))
}

/// A system's name, and its program if there is one.
fn program<'a>(id: Id, args: &'a CompareArgs, node: &'a Path) -> (&'static str, Option<&'a Path>) {
    match id {
        Id::Quorate => ("Quorate", Some(node)),
        Id::QuorateGroups => ("Quorate, four groups", Some(node)),
        Id::Etcd => ("etcd", args.etcd.as_deref()),
        Id::NatsAlways => ("NATS, sync always", args.nats.as_deref()),
        Id::NatsDefault => ("NATS, default", args.nats.as_deref()),
        Id::Redis => ("Redis", args.redis.as_deref()),
    }
}

async fn one(id: Id, program: &Program<'_>) -> Result<Running, Failure> {
    match id {
        Id::Quorate => Ok(systems::quorate::start(program, &Shape::groups(1)).await?.0),
        Id::QuorateGroups => Ok(systems::quorate::start(program, &Shape::groups(GROUPS)).await?.0),
        Id::Etcd => systems::etcd::start(program).await,
        Id::NatsAlways => systems::nats::start(program, true).await,
        Id::NatsDefault => systems::nats::start(program, false).await,
        Id::Redis => systems::redis::start(program).await,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::{super::loads::rows, *};
    use crate::args::{BenchCommand, Cli};

    /// The other systems are measured without it.
    #[tokio::test]
    async fn a_system_that_does_not_start_is_left_out() {
        let cli = Cli::try_parse_from(["quorate-bench", "compare", "--node", "true"]);
        let command = cli.expect("it parses").command;
        let BenchCommand::Compare(args) = command else { panic!("a comparison") };
        let row = rows().into_iter().find(|row| row.group == "groups").expect("there is one");
        let dir = tempfile::tempdir().expect("a directory");
        let output = Output { format: Default::default(), color: false, color_stderr: false };
        let (running, missing) = start(&args, &row, dir.path(), output).await.expect("it goes on");
        assert_eq!(running.len(), 0);
        let names: Vec<_> = missing.iter().map(|missing| missing.name).collect();
        assert_eq!(names, ["Quorate", "Quorate, four groups"]);
        assert!(missing.iter().all(|m| m.why.contains("has ended")), "{}", missing[0].why);
    }
}
