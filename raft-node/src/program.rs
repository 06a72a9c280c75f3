//! The process of `quorate-node`, from its command line to its exit code.

use std::{env, io::Write, os::unix::process::CommandExt, path::Path, process};

use quorate_state_machine::access::PrincipalName;
use tokio::runtime::Runtime;

use crate::{
    advice,
    api::access::grant,
    cli::{self, Action},
    clock::{Clock, SystemClock},
    config::Config,
    crash,
    join::{self, args::Command},
    membership::given_up::Fate,
    node::{
        self,
        rebuild::{self, Cause},
        salvage::{self, Output, Report, SalvageArgs},
    },
    observe::{exit::ExitCode, logging, panic},
    runtime::{Consensus, Edge},
    shutdown,
};

/// Exits at once, without waiting for threads that a shutdown phase left behind when it timed out.
fn end(code: ExitCode) -> ! {
    quorate_logging::flush();
    shutdown::exit(code)
}

/// Also flushes, because [`end`] doesn't.
fn print(text: &str) {
    let mut stdout = std::io::stdout();
    // The reader may have closed the pipe.
    let _ = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush());
}

/// Prints a text with a token, and keeps other users out of the file to which stdout may be redirected.
fn print_secret(text: &str) {
    if let Err(why) = quorate_tls::private::close_stdout() {
        eprintln!("warning: other users can read the output file: {why}");
    }
    print(text);
}

/// The whole program.
pub fn main() -> ! {
    match cli::decide(env::args_os(), env::vars_os()) {
        Action::Run { config, warnings } => run(*config, &warnings),
        Action::GrantAdmin { data_dir, principal } => grant_admin(&data_dir, principal),
        Action::SetUp(command) => set_up(&command),
        Action::Rebuild { config, ask, delete_old_data } => {
            rebuild_node(&config, &ask, delete_old_data)
        }
        Action::Salvage { config, args } => salvage_node(*config, &args),
        Action::Exit(exit) => {
            print(&exit.stdout);
            // The reader may have closed the pipe.
            let _ = std::io::stderr().write_all(exit.stderr.as_bytes());
            // No other thread runs, so the exit handlers are safe. One prints the allocator's statistics.
            process::exit(i32::from(exit.code.code()))
        }
    }
}

fn grant_admin(data_dir: &Path, principal: PrincipalName) -> ! {
    let name = principal.clone();
    match grant::prepare(data_dir, principal, SystemClock.wall_ms()) {
        Ok(token) => {
            eprintln!(
                "at its next start, this node makes {name} an administrator of the cluster. The \
                 token authenticates as {name}; it is valid for a day, and shown only once"
            );
            print_secret(&format!("{token}\n"));
            end(ExitCode::Ok)
        }
        Err(why) => {
            eprintln!(
                "can't prepare the next start of the node in {}: {why}. Run this on the machine of a \
                 node that is a member of the cluster, as the node's user or as root",
                data_dir.display()
            );
            end(ExitCode::Config)
        }
    }
}

fn itself() -> process::Command {
    let mut program = process::Command::new("/proc/self/exe");
    program.arg0("quorate-node");
    program
}

fn set_up(command: &Command) -> ! {
    match threads("join", 1).block_on(join::run(command)) {
        Ok(done) => {
            match command {
                Command::Init(_) | Command::JoinToken(_) => print_secret(&done.output),
                Command::Join(_) => print(&done.output),
            }
            if let Some(Err(failed)) = done.unfinished.map(|marker| marker.finish()) {
                eprintln!("{failed}");
                end(failed.code);
            }
            let report = |line: &str| print(&format!("{line}\n"));
            if let Some(Err(failed)) = done.services.map(|services| services.finish(report)) {
                eprintln!("{failed}");
                end(failed.code);
            }
            let Some(configuration) = done.run else { end(ExitCode::Ok) };
            // Not in this process, whose arguments everybody can read: a join token is among them.
            let error = itself().arg("--config").arg(configuration).exec();
            eprintln!("can't start the node: {error}");
            end(ExitCode::Software)
        }
        Err(failed) => {
            eprintln!("{failed}");
            end(failed.code)
        }
    }
}

fn rebuild_node(config: &Config, ask: &[String], delete_old_data: bool) -> ! {
    let fate = if delete_old_data { Fate::Delete } else { Fate::Keep };
    let progress = |why: &str| eprintln!("waiting for the others: {why}");
    match threads("rebuild", 1).block_on(rebuild::rebuild(
        config,
        ask,
        fate,
        Cause::Operator,
        progress,
    )) {
        Ok(done) => {
            let mut output = format!("{done}\n");
            if let Some((old, _)) = &done.old_data {
                output += &format!("\nWhen the node has caught up:  rm -r {}\n", advice::path(old));
            }
            output += "\nStart the node now. It copies all data from the others and becomes a \
                       voter; its log and `quorate status` show its progress.\n";
            print(&output);
            end(ExitCode::Ok)
        }
        Err(fatal) => {
            eprintln!("{fatal}");
            end(fatal.code)
        }
    }
}

fn salvage_node(config: Config, args: &SalvageArgs) -> ! {
    if let Err(error) = logging::start(config.log_output.format, "warn") {
        eprintln!("{error}");
        end(ExitCode::Config);
    }
    panic::abort_on_panic();
    let progress = |line: &str| quorate_logging::Stream::Stderr.line(line);
    let serving = |report: &Report| {
        let text = match args.output {
            Output::Table => report.to_string(),
            Output::Json => report.json(),
        };
        // The report follows the lines about the progress.
        quorate_logging::flush();
        quorate_logging::Stream::Stdout.line(&text);
    };
    let threads = threads("salvage", config.edge_threads());
    let edge = Edge::new(threads.handle().clone());
    match threads.block_on(salvage::run(config, args, edge, &progress, serving)) {
        Ok(()) => end(ExitCode::Ok),
        Err(fatal) => {
            progress(&fatal.message);
            end(fatal.code)
        }
    }
}

fn run(config: Config, warnings: &[String]) -> ! {
    if let Err(error) = logging::start(config.log_output.format, &config.log_output.level) {
        eprintln!("{error}");
        end(ExitCode::Config);
    }
    panic::abort_on_panic();
    log_identity(&config);
    advice::install(config.advertise_client());
    warnings.iter().for_each(|warning| tracing::warn!("configuration: {warning}"));
    if let Err(error) = crash::arm_from_environment() {
        tracing::error!("{error}");
        end(ExitCode::Config);
    }
    // The node starts the other threads for consensus, before it opens its groups.
    let consensus = threads(Consensus::THREAD_NAME, 1);
    let edge = threads("edge", config.edge_threads());
    let node = consensus.spawn(node::run(config, Edge::new(edge.handle().clone())));
    match consensus.block_on(node).expect("a panic aborts, and nothing cancels it") {
        Ok(()) => end(ExitCode::Ok),
        Err(fatal) => {
            logging::silence_other_threads();
            tracing::error!(exit_code = fatal.code.code(), "{fatal}");
            if fatal.start_again {
                quorate_logging::flush();
                // A new process has nothing open in the old data.
                let error = itself().args(env::args_os().skip(1)).exec();
                tracing::error!("can't start this node again: {error}");
            }
            end(fatal.code);
        }
    }
}

/// Names the node in the log before anything can fail or has to be waited for.
fn log_identity(config: &Config) {
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        name = config.name,
        // A node that joins by its name gets these from the cluster.
        node = (!config.joins_by_name()).then_some(config.node_id),
        cluster = (!config.cluster_id.is_nil()).then(|| tracing::field::display(config.cluster_id)),
        client = %config.listen.client,
        peer = %config.listen.peer,
        http = %config.listen.http,
        data_dir = %config.data_dir.display(),
        "quorate-node is starting"
    );
}

fn threads(name: &str, count: usize) -> Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    match builder.worker_threads(count).thread_name(name).enable_all().build() {
        Ok(threads) => threads,
        Err(error) => {
            tracing::error!(%error, "can't start the {name} threads");
            end(ExitCode::Software);
        }
    }
}
