//! The command line of `quorate-node`: decides from arguments and environment what the process
//! does. It neither prints nor exits itself, so that tests cover all of it.

use std::{ffi::OsString, path::PathBuf};

use clap::{Parser, Subcommand, error::ErrorKind};
use quorate_state_machine::access::PrincipalName;

use crate::{
    config::{self, Config, Loaded, Override, Sources},
    crash,
    join::args::{Command, RebuildArgs},
    node::salvage::SalvageArgs,
    observe::exit::ExitCode,
};

/// Names the file when `--config` is not given.
pub const CONFIG_VARIABLE: &str = "QUORATE_CONFIG";

const AFTER_HELP: &str = "\
A setting can be given in the file, in the environment as QUORATE_<SECTION>_<KEY>, or with a flag;
a flag overrides the environment, which overrides the file. --print-config shows all settings and
where each was set.

Examples:
  quorate-node init --address 10.0.0.1
  quorate-node --config node1.toml
  quorate-node --config node1.toml --check-config
  quorate-node --config node1.toml --set log.retain_mb=1024 --log-format json
  QUORATE_LOG_RETAIN_MB=1024 quorate-node --config node1.toml
  quorate-node rebuild --config node1.toml
  quorate-node salvage --config node1.toml

Exit codes:
  0   stopped by SIGTERM or SIGINT
  70  internal error, or stopped at once by a second signal
  74  the storage failed; check the disk before the next start
  75  an address, a port or the data directory is not available yet, or is in use; try again
  78  the flags, the configuration or the identity on disk are wrong; correct them first";

const UNCONFIGURED: &str = "\
this node has no configuration
  to try Quorate on this machine:  quorate dev
  to set up a new cluster:         quorate-node init --address HOST
  to run a node that is set up:    quorate-node --config FILE
";

/// One node of a Quorate cluster
#[derive(Debug, Parser)]
#[command(
    name = "quorate-node",
    version = quorate_proto::BUILD_VERSION,
    after_help = AFTER_HELP,
    args_conflicts_with_subcommands = true,
    disable_help_subcommand = true
)]
struct Args {
    #[command(subcommand)]
    command: Option<Commands>,
    /// Configuration file (TOML) [env: QUORATE_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set one key; may be repeated, the last one wins
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    set: Vec<String>,
    /// Same as --set node_id=ID
    #[arg(long, value_name = "ID")]
    node_id: Option<String>,
    /// Same as --set data_dir=DIR
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Same as --set log_output.format=FORMAT
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
    /// Same as --set log_output.level=LEVEL
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    /// Check the configuration and exit: 0 if it is valid, 78 if not
    #[arg(long)]
    check_config: bool,
    /// Print the effective configuration, with the source of each setting, and exit
    #[arg(long)]
    print_config: bool,
    /// Recover from losing all administrators: make ID one at the next start, and print its token
    #[arg(long, value_name = "ID", value_parser = PrincipalName::new)]
    grant_admin: Option<PrincipalName>,
    /// Print the names of the crash points for fault tests and exit
    #[arg(long)]
    list_crash_points: bool,
}

#[derive(Debug, Subcommand)]
enum Commands {
    #[command(flatten)]
    SetUp(Command),
    /// Rebuild this node from the others after its disk was lost or damaged
    Rebuild(RebuildArgs),
    /// Serve this stopped node's data for a restore, after a majority of the disks was lost
    Salvage(SalvageArgs),
}

/// What the process does.
#[derive(Debug)]
pub enum Action {
    /// Start logging, log the warnings, and run a node.
    Run {
        /// Has passed all checks.
        config: Box<Config>,
        /// About settings that are allowed but probably not intended.
        warnings: Vec<String>,
    },
    /// Ask the node with this data directory for a new administrator.
    GrantAdmin {
        /// Exists if the node has run.
        data_dir: PathBuf,
        /// The administrator.
        principal: PrincipalName,
    },
    /// Run this command. A node that it has set up runs afterwards.
    SetUp(Box<Command>),
    /// Rebuild this node, which must be stopped.
    Rebuild {
        /// Has passed all checks.
        config: Box<Config>,
        /// Addresses of other nodes, beyond those that it knows.
        ask: Vec<String>,
        /// Otherwise the old data is kept.
        delete_old_data: bool,
    },
    /// Serve the data of this node, which must be stopped.
    Salvage {
        /// Has passed all checks.
        config: Box<Config>,
        args: SalvageArgs,
    },
    /// Print, and exit.
    Exit(Exit),
}

/// How the process exits without running a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exit {
    /// The exit code.
    pub code: ExitCode,
    /// Requested output; whole lines.
    pub stdout: String,
    /// Errors and warnings; whole lines.
    pub stderr: String,
}

impl Exit {
    fn requested(stdout: impl Into<String>) -> Action {
        let (stdout, stderr) = (stdout.into(), String::new());
        Action::Exit(Self { code: ExitCode::Ok, stdout, stderr })
    }

    fn wrong(stderr: impl Into<String>) -> Action {
        let (stdout, stderr) = (String::new(), stderr.into());
        Action::Exit(Self { code: ExitCode::Config, stdout, stderr })
    }
}

/// Decides from the process's arguments (its name first) and environment. Reads the configuration
/// file.
#[must_use]
pub fn decide(
    arguments: impl IntoIterator<Item = OsString>,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Action {
    let args = match Args::try_parse_from(arguments) {
        Ok(args) => args,
        Err(e) if matches!(e.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) => {
            return Exit::requested(e.render().to_string());
        }
        Err(e) => return Exit::wrong(e.render().to_string()),
    };
    let environment = environment.into_iter().collect();
    match args.command {
        Some(Commands::SetUp(command)) => return Action::SetUp(Box::new(command)),
        Some(Commands::Rebuild(RebuildArgs { config, set, ask, delete_old_data })) => {
            let action = |config| Action::Rebuild { config, ask, delete_old_data };
            return configured(config, &set, environment).map_or_else(Exit::wrong, action);
        }
        Some(Commands::Salvage(args)) => {
            let config = configured(args.config.clone(), &args.set, environment);
            return config.map_or_else(Exit::wrong, |config| Action::Salvage { config, args });
        }
        None => {}
    }
    if args.list_crash_points {
        return Exit::requested(
            crash::POINTS.iter().map(|point| format!("{point}\n")).collect::<String>(),
        );
    }
    let sources = match sources(&args, environment) {
        Ok(sources) => sources,
        Err(why) => return Exit::wrong(format!("{why}\n")),
    };
    match config::load(&sources) {
        Err(_) if is_unconfigured(&sources) => Exit::wrong(UNCONFIGURED),
        Err(e) => Exit::wrong(format!("{e}\n")),
        Ok(loaded) if args.print_config || args.check_config => Action::Exit(show(&args, &loaded)),
        Ok(Loaded { config, warnings, .. }) => match args.grant_admin {
            Some(principal) => Action::GrantAdmin { data_dir: config.data_dir, principal },
            None => Action::Run { config: Box::new(config), warnings },
        },
    }
}

/// Whether not a single setting was given, so that a list of the missing ones would not help.
fn is_unconfigured(sources: &Sources) -> bool {
    let is_ours = |name: &OsString| name.to_string_lossy().starts_with(config::ENVIRONMENT_PREFIX);
    sources.file.is_none()
        && sources.overrides.is_empty()
        && !sources.environment.iter().any(|(name, _)| is_ours(name))
}

/// The configuration for a command with `--config` and `--set`. An error is a whole line.
fn configured(
    file: Option<PathBuf>,
    pairs: &[String],
    environment: Vec<(OsString, OsString)>,
) -> Result<Box<Config>, String> {
    let overrides = set(pairs).map_err(|why| format!("{why}\n"))?;
    let file = file.or_else(|| named(&environment));
    let loaded = config::load(&Sources { file, environment, overrides });
    loaded.map(|loaded| Box::new(loaded.config)).map_err(|e| format!("{e}\n"))
}

/// The configuration file that the environment names.
fn named(environment: &[(OsString, OsString)]) -> Option<PathBuf> {
    let named = environment.iter().find(|(name, _)| name == CONFIG_VARIABLE);
    named.map(|(_, file)| PathBuf::from(file)).filter(|f| !f.as_os_str().is_empty())
}

/// Parses the `--set` flags.
fn set(pairs: &[String]) -> Result<Vec<Override>, String> {
    let mut overrides = Vec::new();
    for pair in pairs {
        let (key, value) = pair
            .split_once('=')
            .ok_or_else(|| format!("--set {pair}: must be SECTION.KEY=VALUE"))?;
        let key = key.trim().to_owned();
        overrides.push(Override { flag: format!("--set {key}"), key, value: value.to_owned() });
    }
    Ok(overrides)
}

fn sources(args: &Args, environment: Vec<(OsString, OsString)>) -> Result<Sources, String> {
    let mut overrides = set(&args.set)?;
    // After --set: a dedicated flag overrides it.
    let own = [
        ("--node-id", "node_id", &args.node_id),
        ("--data-dir", "data_dir", &args.data_dir),
        ("--log-format", "log_output.format", &args.log_format),
        ("--log-level", "log_output.level", &args.log_level),
    ];
    for (flag, key, value) in own {
        if let Some(value) = value {
            let (flag, key) = (flag.to_owned(), key.to_owned());
            overrides.push(Override { flag, key, value: value.clone() });
        }
    }
    let file = args.config.clone().or_else(|| named(&environment));
    Ok(Sources { file, environment, overrides })
}

fn show(args: &Args, loaded: &Loaded) -> Exit {
    let stderr = loaded.warnings.iter().map(|w| format!("warning: {w}\n")).collect();
    let stdout = if args.print_config {
        loaded.render()
    } else {
        match &loaded.config {
            Config { name: Some(name), .. } if loaded.config.joins_by_name() => {
                format!("the configuration of {name} is valid\n")
            }
            Config { node_id, cluster_id, .. } => {
                format!("the configuration of node {node_id} of cluster {cluster_id} is valid\n")
            }
        }
    };
    Exit { code: ExitCode::Ok, stdout, stderr }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const FILE: &str = r#"
cluster_id = "4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10"
node_id = 1
data_dir = "data/1"
listen = { client = "127.0.0.1:7101", peer = "127.0.0.1:7201", http = "127.0.0.1:7301" }
nodes = [{ id = 1, peer = "127.0.0.1:7201", client = "127.0.0.1:7101" }]
"#;

    fn run_with(args: &[&str], environment: &[(&str, &str)]) -> Action {
        let arguments = std::iter::once("quorate-node").chain(args.iter().copied());
        decide(
            arguments.map(OsString::from),
            environment.iter().map(|(n, v)| (OsString::from(n), OsString::from(v))),
        )
    }

    fn exit(args: &[&str], environment: &[(&str, &str)]) -> Exit {
        match run_with(args, environment) {
            Action::Exit(exit) => exit,
            other => panic!("{args:?}: {other:?}"),
        }
    }

    fn config_file() -> (tempfile::TempDir, String) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("n.toml");
        fs::write(&path, FILE).unwrap();
        let path = path.to_str().unwrap().to_owned();
        (dir, path)
    }

    #[test]
    fn flags_reach_the_configuration_and_the_last_one_wins() {
        let (_dir, file) = config_file();
        let args = [
            "--config",
            &file,
            "--set",
            "log_output.level=warn",
            "--log-level",
            "debug",
            "--set",
            "groups=2",
            "--set",
            "groups=3",
            "--data-dir",
            "x=y",
            "--log-format",
            "json",
        ];
        let Action::Run { config, warnings } = run_with(&args, &[("QUORATE_GROUPS", "9")]) else {
            panic!("a good configuration runs")
        };
        assert_eq!((config.groups, config.log_output.level.as_str()), (3, "debug"));
        assert_eq!(config.data_dir, PathBuf::from("x=y"));
        assert_eq!(config.log_output.format, config::LogFormat::Json);
        assert_eq!(warnings, [""; 0]);
    }

    #[test]
    fn the_file_may_be_named_by_the_environment() {
        let (_dir, file) = config_file();
        let rebuild = run_with(&["rebuild", "--set", "groups=2"], &[(CONFIG_VARIABLE, &file)]);
        let Action::Rebuild { config, delete_old_data: false, .. } = rebuild else {
            panic!("{rebuild:?}")
        };
        assert_eq!(config.groups, 2);
        assert!(matches!(run_with(&[], &[(CONFIG_VARIABLE, &file)]), Action::Run { .. }));
        let no = [(CONFIG_VARIABLE, "/nowhere.toml")];
        assert!(matches!(run_with(&["--config", &file], &no), Action::Run { .. }));
        assert!(exit(&[], &no).stderr.starts_with("/nowhere.toml: cannot be read"));
    }

    #[test]
    fn a_check_reports_valid_or_what_is_wrong() {
        let (_dir, file) = config_file();
        let good = exit(&["--config", &file, "--check-config"], &[]);
        assert_eq!(good.code, ExitCode::Ok);
        assert_eq!(
            good.stdout,
            "the configuration of node 1 of cluster 4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10 is valid\n"
        );
        let doubtful = ["--config", &file, "--check-config", "--set", "log.retain_mb=20"];
        assert!(exit(&doubtful, &[]).stderr.starts_with("warning: log.retain_mb = 20 "));
        let bad = exit(&["--config", &file, "--check-config", "--node-id", "0"], &[]);
        assert_eq!(bad.code, ExitCode::Config);
        assert_eq!(
            bad.stderr,
            "--node-id: node_id = 0: must be a whole number from 1 to 4294967295\n"
        );
    }

    #[test]
    fn what_is_printed_is_a_file_that_gives_the_same() {
        let (dir, file) = config_file();
        let args = ["--config", &file, "--print-config"];
        let printed = exit(&args, &[("QUORATE_LOG_CACHE_MB", "12")]);
        assert_eq!(printed.code, ExitCode::Ok);
        let again = dir.path().join("again.toml");
        fs::write(&again, printed.stdout).unwrap();
        let Action::Run { config, .. } = run_with(&["--config", again.to_str().unwrap()], &[])
        else {
            panic!("a printed configuration is good")
        };
        assert_eq!((config.node_id, config.log.cache_mb), (1, 12));
    }

    #[test]
    fn crash_points_need_no_configuration() {
        let exit = exit(&["--list-crash-points"], &[]);
        assert_eq!(exit.stdout.lines().collect::<Vec<_>>(), crash::POINTS);
    }

    #[test]
    fn an_administrator_is_granted_by_the_node_of_a_configuration() {
        let (_dir, file) = config_file();
        let args = ["--config", &file, "--grant-admin", "alice"];
        match run_with(&args, &[]) {
            Action::GrantAdmin { data_dir, principal } => {
                assert_eq!((data_dir, principal.as_str()), (PathBuf::from("data/1"), "alice"));
            }
            other => panic!("{other:?}"),
        }
        let wrong = exit(&["--config", &file, "--grant-admin", "a b"], &[]);
        assert_eq!(wrong.code, ExitCode::Config);
    }

    #[test]
    fn mistakes_on_the_command_line_are_configuration_mistakes() {
        for (args, part) in [
            (&["--confg", "x"][..], "a similar argument exists: '--config'"),
            (&["--set", "groups"], "--set groups: must be SECTION.KEY=VALUE\n"),
            (&["--set", "group=1"], "--set group: unknown key group; did you mean groups?\n"),
            (&[], "this node has no configuration"),
            (&["--node-id", "1"], "cluster_id is missing"),
            (&["salvage"], "cluster_id is missing"),
            (&["salvage", "--listen", "7401"], "expected HOST:PORT"),
        ] {
            let exit = exit(args, &[]);
            assert_eq!(exit.code, ExitCode::Config, "{args:?}");
            assert!(exit.stderr.contains(part), "{args:?}: {}", exit.stderr);
        }
    }

    #[test]
    fn a_command_sets_a_node_up_and_takes_no_flags_of_a_running_one() {
        let init = ["init", "--address", "10.0.0.1"];
        assert!(matches!(run_with(&init, &[]), Action::SetUp(_)));
        for (args, part) in [
            (&["init"][..], "--address <HOST>"),
            (&["join", "quorate", "--address", "a"], "a join token begins with quorate-join.v1."),
            (&["--config", "x", "init", "--address", "a"], "cannot be used with"),
            (&["init", "--address", "a", "--valid", "soon"], "expected a time with a unit"),
        ] {
            let exit = exit(args, &[]);
            assert_eq!(exit.code, ExitCode::Config, "{args:?}");
            assert!(exit.stderr.contains(part), "{args:?}: {}", exit.stderr);
        }
        assert!(exit(&["init", "--help"], &[]).stdout.contains("--base-port 8101"));
    }

    #[test]
    fn help_names_every_exit_code() {
        let help = exit(&["--help"], &[]);
        assert_eq!(help.code, ExitCode::Ok);
        for code in ExitCode::ALL {
            assert!(help.stdout.contains(&format!("\n  {:<3} ", code.code())), "{code:?}");
        }
    }
}
