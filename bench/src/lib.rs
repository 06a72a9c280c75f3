//! `quorate-bench`: one load generator for every measurement, so that figures can be compared.
//!
//! - The generator: [`plan`] (settings), [`load`] (runs clients and counts), [`report`] (sums up),
//!   [`profiles`] (which builds were measured).
//! - Loads for a running cluster: [`append`] (with [`stream`]), [`read`]; the same for other systems:
//!   [`etcd`], [`nats`], [`redis`]; and for no system at all: [`disk`].
//! - Measurements that start three nodes on this machine ([`local_cluster`], [`systems`]), to look
//!   into them or to kill them: [`overload`], [`failover`], [`fanout`], [`cost`], [`restart`],
//!   [`soak`], [`levels`], [`copies`], [`workers`], [`table`], [`archive`]; several clusters in [`turns`]: [`security`],
//!   [`upkeep`]; two sites: [`mirror`], [`delay`]; more nodes and groups: [`scale`]. Some run real commands ([`child`]).
//! - [`compare`] starts several systems and runs the loads on each.

mod append;
mod archive;
pub mod args;
mod child;
mod compare;
mod connect;
mod copies;
mod cost;
mod data;
mod delay;
mod disk;
mod etcd;
mod failover;
mod fanout;
mod levels;
mod load;
mod local_cluster;
mod memory;
mod mirror;
mod nats;
mod overload;
mod pace;
mod payload;
mod plan;
mod profiles;
mod read;
mod redis;
mod report;
mod restart;
mod scale;
mod scratch;
mod security;
mod soak;
mod spread;
mod stream;
mod systems;
mod table;
mod turns;
mod upkeep;
mod workers;

use std::ffi::OsString;

use clap::CommandFactory as _;
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::Output,
    profile, sdk, startup,
};

use self::{
    args::{BenchCommand, Cli},
    plan::Plan,
};

/// Parses the command line, runs the measurement, and returns the exit code.
pub fn run(args: impl IntoIterator<Item = OsString>) -> Exit {
    let args: Vec<OsString> = args.into_iter().collect();
    startup::run(&args, |args| startup::parse(Cli::command(), args), run_command)
}

fn run_command(cli: Cli, output: Output) -> Result<Exit, Failure> {
    let (global, members) = profile::complete(cli.global)?;
    startup::block_on(async {
        let global = match members {
            Some(members) => members.complete(&global, false).await,
            None => global,
        };
        startup::until_interrupted(Box::pin(measure(&cli.command, &global, output))).await
    })?;
    Ok(Exit::Ok)
}

async fn measure(command: &BenchCommand, global: &Global, output: Output) -> Result<(), Failure> {
    let plan = |load| Plan::new(load, global);
    match command {
        BenchCommand::Append { load, shape } => {
            append::run(&plan(load)?, load, shape, output).await
        }
        BenchCommand::Read { load, shape } => {
            let node = match &shape.node {
                Some(node) => Some(sdk::endpoint(&sdk::client(global)?, node).await?),
                None => None,
            };
            read::run(&plan(load)?, load, shape, node.as_ref(), output).await
        }
        BenchCommand::EtcdPut { load, keys } => etcd::put(&plan(load)?, load, keys, output).await,
        BenchCommand::EtcdRange { load, keys, serializable } => {
            etcd::range(&plan(load)?, load, keys, *serializable, output).await
        }
        BenchCommand::NatsPublish { load, replicas } => {
            nats::run(&plan(load)?, load, *replicas, output).await
        }
        BenchCommand::RedisXadd { load, wait } => {
            redis::run(&plan(load)?, load, *wait, output).await
        }
        BenchCommand::Compare(args) => compare::run(args, output).await,
        BenchCommand::Failover(args) => failover::run(args, output).await,
        BenchCommand::Cost(args) => cost::run(args, output).await,
        BenchCommand::Fanout(args) => fanout::run(args, output).await,
        BenchCommand::Restart(args) => restart::run(args, output).await,
        BenchCommand::Scale { command } => scale::run(command, output).await,
        BenchCommand::Soak(args) => soak::run(args, output).await,
        BenchCommand::Levels(args) => levels::run(args, output).await,
        BenchCommand::Copies(args) => copies::run(args, output).await,
        BenchCommand::Table(args) => table::run(args, output).await,
        BenchCommand::Security(args) => security::run(args, output).await,
        BenchCommand::Upkeep(args) => upkeep::run(args, output).await,
        BenchCommand::Workers(args) => workers::run(args, output).await,
        BenchCommand::Archive(args) => archive::run(args, output).await,
        BenchCommand::Mirror(args) => mirror::run(args, output).await,
        BenchCommand::Delay(args) => delay::run(args, output).await,
        BenchCommand::Overload(args) => overload::run(args, output).await,
        BenchCommand::Disk { load, dir } => disk::run(&plan(load)?, load, dir, output).await,
    }
}
