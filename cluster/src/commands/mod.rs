//! The commands: a file or folder for each. [`run`] calls them.

pub mod access;
pub mod append;
pub mod cert;
pub mod clock;
pub mod consume;
pub mod cursors;
pub mod dev;
mod drill;
pub mod fence;
mod gateway;
mod gateway_readiness;
pub mod group;
pub mod leaders;
pub mod lock;
mod logs;
pub mod member;
mod nodes;
mod outbox;
mod place;
pub mod placement;
mod processes;
pub mod read;
pub mod redrive;
pub mod relay;
mod scheduled;
pub mod status;
pub mod table;
pub mod topic;
pub mod upgrade;
pub mod verify;

use clap::CommandFactory;
use quorate_kit::{
    exit::{Exit, Failure},
    local_config,
    options::Global,
    output::Output,
    profile::{self, Members},
    startup,
    target::{self, Target},
};

use crate::args::{
    CertArgs, CertCommand, Cli, Command, ConfigCommand, DrillArgs, DrillCommand, MemberArgs,
    MemberCommand, TopicArgs, TopicCommand,
};

/// The subcommands that are printed without the options of a cluster.
const WITHOUT_CLUSTER: [&str; 13] = [
    "archive accept-gap",
    "archive status",
    "archive verify",
    "cert client",
    "cert init",
    "cert node",
    "cert show",
    "completions",
    "config",
    "dev",
    "drill archive",
    "manual",
    "outbox",
];

/// Runs the command.
///
/// # Errors
/// The command failed; the caller prints the error.
pub fn run(cli: Cli, output: Output) -> Result<Exit, Failure> {
    check_tls_key(&cli)?;
    match cli.command {
        Command::Config(args) => match args.command {
            ConfigCommand::Local(args) => local_config::run(&args, output)?,
        },
        Command::Dev(args) => dev::run(&args, &cli.global, output)?,
        Command::Drill(DrillArgs { command: DrillCommand::Archive(args) }) => {
            return drill::archive(&args, output);
        }
        Command::Cert(args) if !matches!(args.command, CertCommand::Revoke(_)) => {
            target::install(Target::of(&cli.global), subcommands_with_cluster);
            return cert::run(&args.command, &cli.global, output);
        }
        Command::Completions { shell } => completions(shell, output)?,
        Command::Manual { dir } => clap_mangen::generate_to(Cli::command(), &dir)
            .map_err(|error| Failure::refused(format!("{}: {error}", dir.display())))?,
        // These must work without a cluster, and so without a valid profile.
        Command::Archive(args) if !args.uses_cluster() => {
            return online(Command::Archive(args), (cli.global, None), output);
        }
        command @ Command::Outbox(_) => return online(command, (cli.global, None), output),
        command => {
            target::install(Target::of(&cli.global), subcommands_with_cluster);
            return online(command, profile::complete(cli.global)?, output);
        }
    }
    Ok(Exit::Ok)
}

/// Explains `--key`, which is easily taken for the key of a record, if it names no file.
fn check_tls_key(cli: &Cli) -> Result<(), Failure> {
    let advice = match cli.command {
        Command::Append(_) | Command::Topic(TopicArgs { command: TopicCommand::Produce(_) }) => {
            "to give records a key, use --key-field NAME for JSON documents and CSV, \
             --key-separator = for lines such as key=value, or --format json for \
             {\"key\": ..., \"value\": ...}"
        }
        Command::Read(_)
        | Command::Tail(_)
        | Command::Scan(_)
        | Command::Consume(_)
        | Command::Topic(TopicArgs {
            command: TopicCommand::Read(_) | TopicCommand::Tail(_) | TopicCommand::Scan(_),
        }) => "to read a key of a table, use quorate get TABLE KEY, or scan with --prefix",
        Command::Put(_) | Command::Get(_) | Command::DeleteKey(_) => {
            "write the row's key after the table's name, without an option"
        }
        _ => return Ok(()),
    };
    let key = cli.global.key.as_ref().filter(|file| matches!(file.try_exists(), Ok(false)));
    let Some(key) = key else { return Ok(()) };
    Err(Failure::usage(format!(
        "--key (--tls-key) is the private key of a TLS certificate, and there is no file {}",
        key.display()
    ))
    .advise(advice))
}

/// The names of the subcommands that use the cluster in the global options, such as `log list`.
fn subcommands_with_cluster() -> Vec<String> {
    let mut names = Vec::new();
    for command in Cli::command().get_subcommands() {
        for name in command.get_name_and_visible_aliases() {
            if !command.is_subcommand_required_set() {
                names.push(name.to_owned());
            }
            names.extend(command.get_subcommands().map(|sub| format!("{name} {}", sub.get_name())));
        }
    }
    names.retain(|name| !WITHOUT_CLUSTER.iter().any(|prefix| name.starts_with(prefix)));
    names
}

/// Runs a command that uses nodes, until it ends or is interrupted.
fn online(
    mut command: Command,
    (global, members): (Global, Option<Members>),
    output: Output,
) -> Result<Exit, Failure> {
    let global =
        if is_step_of_upgrade(&command) { global.allowing_previous_release() } else { global };
    // These end in order when they are interrupted.
    let handles_interrupts = matches!(
        command,
        Command::Append(_)
            | Command::Consume(_)
            | Command::Lock(_)
            | Command::Redrive(_)
            | Command::Gateway(_)
            | Command::Restore(_)
    ) || matches!(&command, Command::Archive(args) if args.is_service())
        || matches!(&command, Command::Topic(args) if args.handles_interrupts())
        || matches!(&command, Command::Mirror(args) if args.is_service());
    startup::block_on(async {
        let about_members = matches!(
            command,
            Command::Status(_)
                | Command::Member(_)
                | Command::Verify(_)
                | Command::Upgrade(_)
                | Command::Clock(_)
                | Command::Leaders(_)
                | Command::Group(_)
                | Command::Placement(_)
        );
        let global = match members {
            Some(members) => members.complete(&global, about_members).await,
            None => global,
        };
        let named = topic::naming::Named::resolve(&mut command);
        let global = Global { names_topics: named.means_topic, ..with_sites(&command, global)? };
        let work = async {
            match Box::pin(route(command, &global, output)).await {
                Err(failure) => {
                    Err(topic::missing::explain(failure, named.log.as_deref(), &global).await)
                }
                Ok(exit) => {
                    if output.is_json() {
                        topic::notice::print_as_json(output);
                    }
                    Ok(exit)
                }
            }
        };
        if handles_interrupts { work.await } else { startup::until_interrupted(work).await }
    })
}

/// Whether an operator needs the command while nodes still run the previous release.
fn is_step_of_upgrade(command: &Command) -> bool {
    matches!(
        command,
        Command::Status(_)
            | Command::Upgrade(_)
            | Command::Member(MemberArgs { command: MemberCommand::Drain(_) })
            // A member that is lost keeps the upgrade from finishing.
            | Command::Member(MemberArgs { command: MemberCommand::Remove(_) })
    )
}

/// Applications follow the site that writes. Operators' commands stay at the site that they name.
fn with_sites(command: &Command, global: Global) -> Result<Global, Failure> {
    match command {
        Command::Log(_)
        | Command::Topic(_)
        | Command::Append(_)
        | Command::Read(_)
        | Command::Tail(_)
        | Command::Put(_)
        | Command::Get(_)
        | Command::DeleteKey(_)
        | Command::Scan(_)
        | Command::Consume(_)
        | Command::Redrive(_)
        | Command::Cursor(_)
        | Command::Lock(_)
        | Command::Fence(_) => global.open_other_sites(),
        Command::Gateway(_) => {
            // A gateway's callers hold the state that reveals a loss.
            let mut global = global.open_other_sites()?;
            global.other_sites.follow_promotions = true;
            Ok(global)
        }
        _ => Ok(global),
    }
}

async fn route(command: Command, global: &Global, output: Output) -> Result<Exit, Failure> {
    match command {
        Command::Log(args) => logs::run(&args.command, global, output).await?,
        Command::Topic(args) => topic::run(&args.command, global, output).await?,
        Command::Append(args) => append::run(&args, global, output).await?,
        Command::Outbox(args) => return outbox::run(&args.command, global, output).await,
        Command::Read(args) => read::read(&args, global, output).await?,
        Command::Tail(args) => read::tail(&args, global, output).await?,
        Command::Put(args) => table::change::put(&args, global, output).await?,
        Command::Get(args) => table::read::get(&args, global, output).await?,
        Command::DeleteKey(args) if args.scheduled => {
            scheduled::cancel(&args.change, global, output).await?;
        }
        Command::DeleteKey(args) => table::change::delete(&args, global, output).await?,
        Command::Scan(args) if args.scheduled => scheduled::list(&args, global, output).await?,
        Command::Scan(args) => table::read::scan(&args, global, output).await?,
        Command::Consume(args) => consume::run(&args, consume::Scope::Log, global, output).await?,
        Command::Redrive(args) => redrive::run(&args, global, output).await?,
        Command::Cursor(args) => cursors::run(&args.command, global, output).await?,
        Command::Lock(args) => lock::run(&args, global, output).await?,
        Command::Fence(args) => fence::run(&args, global, output).await?,
        Command::Gateway(args) => gateway::run(&args, global, output).await?,
        Command::Archive(args) => return quorate_archiver::run(&args, global, output).await,
        Command::Restore(args) => {
            return quorate_archiver::restore::run(global, output, args).await;
        }
        Command::Mirror(args) => return quorate_mirror::commands::run(&args, global, output).await,
        Command::Drill(DrillArgs { command: DrillCommand::Link(args) }) => {
            return quorate_mirror::commands::drill::run(&args, global, output).await;
        }
        Command::Status(args) => return status::run(&args, global, output).await,
        Command::Verify(args) => return verify::run(&args, global, output).await,
        Command::Leaders(args) => leaders::run(&args, global, output).await?,
        Command::Member(args) => member::run(&args.command, global, output).await?,
        Command::Placement(args) => placement::run(&args, global, output).await?,
        Command::Group(args) => group::run(&args.command, global, output).await?,
        Command::Clock(args) => clock::run(&args.command, global, output).await?,
        Command::Upgrade(args) => upgrade::run(&args.command, global, output).await?,
        Command::Access(args) => return access::run(&args.command, global, output).await,
        Command::Cert(CertArgs { command: CertCommand::Revoke(args) }) => {
            return cert::revoke::run(&args, global, output).await;
        }
        Command::Cert(_)
        | Command::Config(_)
        | Command::Dev(_)
        | Command::Drill(_)
        | Command::Completions { .. }
        | Command::Manual { .. } => {
            unreachable!("run() handles commands that need no node")
        }
    }
    Ok(Exit::Ok)
}

fn completions(shell: clap_complete::Shell, output: Output) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "quorate", &mut script);
    output.bytes(&script)
}
