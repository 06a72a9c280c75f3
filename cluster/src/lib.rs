//! `quorate`, the command line.
//!
//! | module | holds |
//! |---|---|
//! | [`args`] | the arguments of each command, and their help |
//! | [`commands`] | the commands, a file or folder for each |
//!
//! `quorate gateway` is the crates `quorate_gateway` and `quorate_kafka`, `quorate archive` and `quorate restore`
//! are in `quorate_archiver`, and `quorate mirror` is in `quorate_mirror`; `quorate_kit` has what they share with
//! the commands here. `args` doesn't use the network. The commands leave leaders and retries to the SDK.

pub mod args;
mod commands;

use std::ffi::OsString;

use clap::CommandFactory as _;
use quorate_kit::{
    exit::Exit,
    output::{Color, Format, Output},
    startup::{self, Parsed},
};

use crate::{
    args::{Cli, Command},
    commands::{consume::watchdog, dev::cleaner, lock::guard, relay},
};

/// Parses the command line, runs the command, and returns the exit code.
pub fn run(args: impl IntoIterator<Item = OsString>) -> Exit {
    let args: Vec<OsString> = args.into_iter().collect();
    let ended = match args.first().and_then(|name| name.to_str()) {
        Some(cleaner::NAME) => cleaner::run(&args[1..]),
        Some(guard::NAME) => guard::run(&args[1..]),
        Some(relay::NAME) => relay::run(&args),
        Some(watchdog::NAME) => watchdog::run(),
        _ => return startup::run(&args, parse, commands::run),
    };
    let Err(failure) = ended else { return Exit::Ok };
    Output::new(Format::Table, Color::Never).fail(&failure);
    failure.exit
}

fn parse(args: &[OsString]) -> Result<Parsed<Cli>, clap::Error> {
    // `quorate dev` ignores the settings in the environment, even invalid ones.
    if args.iter().any(|arg| arg == "dev") {
        let command = Cli::command().mut_args(startup::without_variable);
        if let Ok(parsed) = startup::parse::<Cli>(command, args)
            && matches!(parsed.cli.command, Command::Dev(_))
        {
            return Ok(parsed);
        }
    }
    let key_file = |arg: clap::Arg| match arg.get_id() == "key" {
        true => arg.env(commands::consume::key_file_variable()),
        false => arg,
    };
    let mut parsed = startup::parse::<Cli>(Cli::command().mut_args(key_file), args)?;
    if let Command::Put(put) = &mut parsed.cli.command {
        // The value is the last operand, so it follows `--` if anything does.
        put.is_literal = args.iter().rev().skip(1).any(|arg| arg == "--");
    }
    Ok(parsed)
}
