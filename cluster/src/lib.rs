//! `quorate`, the command line.
//!
//! | module | holds |
//! |---|---|
//! | [`args`] | the arguments of each command, and their help |
//! | `assumptions` | warnings about numbers without a unit |
//! | [`commands`] | the commands, a file or folder for each |
//!
//! `quorate gateway` is the crates `quorate_gateway` and `quorate_kafka`, `quorate bench` is `quorate_bench`,
//! `quorate archive` and `quorate restore` are in `quorate_archiver`, and `quorate mirror` is in `quorate_mirror`;
//! `quorate_kit` has what they share with the commands here. `args` doesn't use the network. The
//! commands leave leaders and retries to the SDK.

pub mod args;
mod assumptions;
mod commands;

use std::ffi::OsString;

use clap::{CommandFactory, FromArgMatches};
use quorate_kit::{
    exit::{Exit, Failure},
    output::{Color, Format, Output},
};

use crate::{
    args::{Cli, Command},
    assumptions::Assumptions,
    commands::{consume::watchdog, dev::cleaner, lock::guard},
};

/// Parses the command line, runs the command, and returns the exit code.
pub fn run(args: impl IntoIterator<Item = OsString>) -> Exit {
    let args: Vec<OsString> = args.into_iter().collect();
    let as_subprocess = match args.first().and_then(|name| name.to_str()) {
        Some(cleaner::NAME) => Some(cleaner::run(&args[1..])),
        Some(guard::NAME) => Some(guard::run(&args[1..])),
        Some(watchdog::NAME) => Some(watchdog::run()),
        _ => None,
    };
    if let Some(ended) = as_subprocess {
        let Err(failure) = ended else { return Exit::Ok };
        Output::new(Format::Table, Color::Never).fail(&failure);
        return failure.exit;
    }
    if args.len() <= 1 {
        // clap has an option for this, which QUORATE_ENDPOINTS in the environment would defeat.
        let _ = Cli::command().print_help();
        return Exit::Usage;
    }
    let Parsed { cli, assumptions } = match parse(&args) {
        Ok(parsed) => parsed,
        Err(error) if error.use_stderr() && wants_json(&args) => {
            Output::new(Format::Json, Color::Never).fail(&usage_failure(&error));
            return Exit::Usage;
        }
        Err(error) => {
            // `--help` and `--version` are also errors to clap; they go to stdout. If the terminal
            // is gone, nobody is left to read an error.
            let _ = error.print();
            return if error.use_stderr() { Exit::Usage } else { Exit::Ok };
        }
    };
    let output = Output::new(cli.global.output, cli.global.color);
    match assumptions.confirm(output).and_then(|()| commands::run(cli, output)) {
        Ok(Exit::Ok) => {
            assumptions.report_to_programs(output);
            Exit::Ok
        }
        Ok(exit) => {
            // The answer says what is wrong. Programs also expect an error on stderr.
            if output.is_json() {
                output.fail(&Failure::answered(exit));
            }
            exit
        }
        Err(failure) => {
            output.fail(&failure);
            failure.exit
        }
    }
}

/// Ignores environment variables that are set but empty: compose files and build systems set them
/// like this when they have no value.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    let is_empty = |arg: &clap::Arg| {
        let value = arg.get_env().and_then(std::env::var_os);
        value.is_some_and(|value| value.is_empty())
    };
    let without = |arg: clap::Arg| if is_empty(&arg) { arg.env(None::<&'static str>) } else { arg };
    command.mut_args(without).mut_subcommands(without_empty_variables)
}

/// A valid command line.
struct Parsed {
    cli: Cli,
    assumptions: Assumptions,
}

fn parse(args: &[OsString]) -> Result<Parsed, clap::Error> {
    // `quorate dev` ignores the settings in the environment, even invalid ones.
    if args.iter().any(|arg| arg == "dev") {
        let command = Cli::command().mut_args(|arg| arg.env(None::<&'static str>));
        if let Ok(parsed) = parse_with(command, args)
            && matches!(parsed.cli.command, Command::Dev(_))
        {
            return Ok(parsed);
        }
    }
    if args.iter().any(|arg| arg == "--no-env") {
        let command = Cli::command().mut_args(|arg| match arg.get_long() {
            Some("timeout") => arg,
            _ => arg.env(None::<&'static str>),
        });
        let mut parsed = parse_with(without_empty_variables(command), args)?;
        // Otherwise the word was a value, such as a key after `--`.
        if parsed.cli.no_env {
            parsed.cli.global.profile.get_or_insert_with(|| "/dev/null".into());
            return Ok(parsed);
        }
    }
    let key_file = |arg: clap::Arg| match arg.get_id() == "key" {
        true => arg.env(commands::consume::key_file_variable()),
        false => arg,
    };
    parse_with(without_empty_variables(Cli::command().mut_args(key_file)), args)
}

fn parse_with(mut command: clap::Command, args: &[OsString]) -> Result<Parsed, clap::Error> {
    command.build();
    fix_usage(&mut command);
    let mut matches = command.try_get_matches_from_mut(args)?;
    let assumptions = Assumptions::of(&command, &matches);
    let mut cli =
        Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))?;
    if let Command::Put(put) = &mut cli.command {
        // The value is the last operand, so it follows `--` if anything does.
        put.is_literal = args.iter().rev().skip(1).any(|arg| arg == "--");
    }
    Ok(Parsed { cli, assumptions })
}

/// Makes errors show the same usage as the help. Otherwise clap adds the options that were given, also those
/// from the environment, as if they were required.
fn fix_usage(command: &mut clap::Command) {
    let usage = command.render_usage().to_string();
    let usage = usage.trim_start_matches("Usage: ").to_owned();
    *command = std::mem::take(command).override_usage(usage);
    command.get_subcommands_mut().for_each(fix_usage);
}

/// Whether a command line that does not parse asks for JSON.
fn wants_json(args: &[OsString]) -> bool {
    let form = |pair: &[OsString]| pair[0] == "--output" && pair[1] == "json";
    args.windows(2).any(form) || args.iter().any(|arg| arg == "--output=json")
}

fn usage_failure(error: &clap::Error) -> Failure {
    let text = error.to_string();
    // The message ends at the first empty line; usage and hints follow.
    let what = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
    let what = what.split_whitespace().collect::<Vec<_>>().join(" ");
    Failure::usage(what).advise("quorate --help")
}
