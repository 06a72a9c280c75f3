//! What `quorate` and `quorate-bench` do around a command: parse it, run it, and report how it ended.

use std::{ffi::OsString, time::Duration};

use clap::{Arg, Args, Command, Parser};

use crate::{
    exit::{Exit, Failure, interrupt},
    options::Global,
    output::{Color, Format, Output},
};

/// The arguments of a program. They include [`Global`] and [`Environment`].
pub trait CommandLine: Parser {
    /// Its global options.
    fn global(&mut self) -> &mut Global;
}

/// The option that changes how [`parse`] finds the others.
#[derive(Debug, Args)]
pub struct Environment {
    /// Take the cluster and the credentials from this command line alone: ignore their environment
    /// variables, and the default profile
    #[arg(long, global = true, help_heading = "Global options", hide_short_help = true)]
    pub no_env: bool,
}

/// A valid command line.
pub struct Parsed<C> {
    pub cli: C,
    ignores_environment: bool,
}

/// Parses the arguments, runs the command, prints its failure, and returns the exit code.
pub fn run<C: CommandLine>(
    args: &[OsString],
    parse: impl FnOnce(&[OsString]) -> Result<Parsed<C>, clap::Error>,
    command: impl FnOnce(C, Output) -> Result<Exit, Failure>,
) -> Exit {
    if args.len() <= 1 {
        // clap has an option for this, which QUORATE_ENDPOINTS in the environment would defeat.
        let _ = C::command().print_help();
        return Exit::Usage;
    }
    let Parsed { mut cli, .. } = match parse(args) {
        Ok(parsed) => parsed,
        Err(error) if error.use_stderr() && wants_json(args) => {
            let failure = usage_failure(&error, C::command().get_name());
            Output::new(Format::Json, Color::Never).fail(&failure);
            return Exit::Usage;
        }
        Err(error) => {
            // `--help` and `--version` are also errors to clap; they go to stdout. If the terminal
            // is gone, nobody is left to read an error.
            let _ = error.print();
            return if error.use_stderr() { Exit::Usage } else { Exit::Ok };
        }
    };
    let global = cli.global();
    let output = Output::new(global.output, global.color);
    match command(cli, output) {
        Ok(Exit::Ok) => Exit::Ok,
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

/// Parses the arguments of `command`. Environment variables fill in options, unless `--no-env` is given.
///
/// # Errors
/// The command line is invalid, or asks for help or the version.
pub fn parse<C: CommandLine>(
    command: Command,
    args: &[OsString],
) -> Result<Parsed<C>, clap::Error> {
    if args.iter().any(|arg| arg == "--no-env") {
        let isolated = command.clone().mut_args(|arg| match arg.get_long() {
            Some("timeout") => arg,
            _ => without_variable(arg),
        });
        let mut parsed = parse_with::<C>(without_empty_variables(isolated), args)?;
        // Otherwise the word was a value, such as a key after `--`.
        if parsed.ignores_environment {
            parsed.cli.global().profile.get_or_insert_with(|| "/dev/null".into());
            return Ok(parsed);
        }
    }
    parse_with(without_empty_variables(command), args)
}

/// The option without its environment variable.
#[must_use]
pub fn without_variable(arg: Arg) -> Arg {
    arg.env(None::<&'static str>)
}

/// Ignores environment variables that are set but empty: compose files and build systems set them
/// like this when they have no value.
fn without_empty_variables(command: Command) -> Command {
    let is_empty = |arg: &Arg| {
        let value = arg.get_env().and_then(std::env::var_os);
        value.is_some_and(|value| value.is_empty())
    };
    let without = |arg: Arg| if is_empty(&arg) { without_variable(arg) } else { arg };
    command.mut_args(without).mut_subcommands(without_empty_variables)
}

fn parse_with<C: CommandLine>(
    mut command: Command,
    args: &[OsString],
) -> Result<Parsed<C>, clap::Error> {
    command.build();
    fix_usage(&mut command);
    let mut matches = command.try_get_matches_from_mut(args)?;
    let ignores_environment = matches.get_flag("no_env");
    let cli = C::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))?;
    Ok(Parsed { cli, ignores_environment })
}

/// Makes errors show the same usage as the help. Otherwise clap adds the options that were given, also those
/// from the environment, as if they were required.
fn fix_usage(command: &mut Command) {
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

fn usage_failure(error: &clap::Error, program: &str) -> Failure {
    let text = error.to_string();
    // The message ends at the first empty line; usage and hints follow.
    let what = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
    let what = what.split_whitespace().collect::<Vec<_>>().join(" ");
    Failure::usage(what).advise(format!("{program} --help"))
}

/// Runs a command's work on a runtime of its own.
///
/// # Errors
/// Those of the work, or no threads can be started.
pub fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|e| Failure::refused(format!("can't start threads: {e}")))?;
    let ended = runtime.block_on(work);
    // A thread may be reading stdin. The idle ones get time to exit: detaching a thread while it
    // exits can crash the C library.
    runtime.shutdown_timeout(Duration::from_millis(100));
    ended
}

/// Drops the work at Ctrl-C or SIGTERM. The work must not wait for these signals too, as either of
/// the two could be the first to get one.
///
/// # Errors
/// Those of the work, or it was interrupted.
pub async fn until_interrupted<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        // If the work ends at the same moment, its result counts.
        biased;
        ended = work => ended,
        interrupted = interrupt() => Err(interrupted),
    }
}
