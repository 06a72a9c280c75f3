//! Clients with an SDK. `client/conformance/` has a program for each language, which reads commands and answers
//! them, a line of JSON each.

use std::{
    ffi::OsString,
    fs::File,
    io,
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum;
use quorate_local::{Process, program};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
};

use crate::{
    finding::Unhealthy,
    wait::TIMEOUT,
    world::{
        World,
        kafka::{Library, RUNNER_SCRIPT, client_program},
        needs::Need,
        topology::Service,
    },
};

/// The variables from which every SDK takes its credentials, and the administrator's files.
const CREDENTIALS: [(&str, &str); 3] = [
    ("QUORATE_CA", "ca.pem"),
    ("QUORATE_CERTIFICATE", "client-root.pem"),
    ("QUORATE_KEY", "client-root.key"),
];

/// The SDKs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Sdk {
    /// The Rust SDK.
    Rust,
    /// The Python SDK.
    Python,
    /// The Go SDK.
    Go,
    /// The TypeScript client, through a gateway.
    Typescript,
    /// The Rust SDK, but an append whose answer is lost is sent again as a new one, so the run is invalid.
    Careless,
    /// franz-go, through Kafka gateways that are killed and paused, with a consumer group.
    Kafka,
    /// The same with a consumer group of KIP-848 (group.protocol=consumer).
    KafkaKip848,
    /// As kafka-kip848, but the group's members use Kafka's Java client.
    KafkaJava,
    /// As kafka-kip848, but the group's members use librdkafka, through confluent-kafka for Python.
    KafkaLibrdkafka,
    /// As kafka, but without idempotence, and with wrong commits, so the run is invalid.
    CarelessKafka,
}

impl Sdk {
    /// Whether it speaks Kafka's protocol.
    #[must_use]
    pub fn is_kafka(self) -> bool {
        matches!(self, Self::Kafka | Self::CarelessKafka) || self.uses_kip_848()
    }

    /// Whether its consumer group has `group.protocol=consumer`.
    #[must_use]
    pub fn uses_kip_848(self) -> bool {
        matches!(self, Self::KafkaKip848 | Self::KafkaJava | Self::KafkaLibrdkafka)
    }

    /// What its clients need of the run.
    #[must_use]
    pub fn needs(self) -> &'static [Need] {
        if self.is_kafka() { &[Need::Service(Service::Kafka)] } else { &[] }
    }

    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        self.to_possible_value().expect("no SDK is hidden").get_name().to_owned()
    }
}

/// How to start the program of an SDK.
#[derive(Clone, Debug)]
pub struct Runner {
    sdk: Sdk,
    /// A line for a shell.
    command: String,
    /// What was built for it.
    _folder: Option<Arc<TempDir>>,
    /// Variables for that line and the program.
    variables: Vec<(&'static str, OsString)>,
    /// Each client gets the address of only one node.
    has_one_address: bool,
}

impl Runner {
    /// Finds the program of an SDK.
    ///
    /// # Errors
    /// Something was not built; the message says what.
    pub fn find(sdk: Sdk) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut script = std::process::Command::new(RUNNER_SCRIPT);
        script.arg(sdk.name()).arg(folder.path()).env("QUORATE_BIN_DIR", program::dir()?);
        let output = script.output().context(RUNNER_SCRIPT)?;
        let why = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "--sdk {} is not possible: {}", sdk.name(), why.trim());
        if sdk == Sdk::Typescript || sdk.is_kafka() {
            gateway_command()?;
        }
        Ok(Self {
            sdk,
            command: String::from_utf8(output.stdout)?,
            _folder: Some(Arc::new(folder)),
            variables: Vec::new(),
            has_one_address: false,
        })
    }

    /// A program on any version of the Rust SDK, which gets one node's address, and variables that name `files`.
    #[must_use]
    pub fn with_one_address(program: &Path, mut files: Vec<(&'static str, PathBuf)>) -> Self {
        files.push(("PROGRAM", program.to_owned()));
        let command = r#""$PROGRAM""#.to_owned();
        let variables = files.into_iter().map(|(name, file)| (name, file.into())).collect();
        Self { sdk: Sdk::Rust, command, _folder: None, variables, has_one_address: true }
    }

    /// The Kafka client of the workloads `application` and `transactions`.
    pub fn of_application() -> Result<Self> {
        Ok(Self {
            sdk: Sdk::Kafka,
            command: r#""$PROGRAM" application"#.to_owned(),
            _folder: None,
            variables: vec![("PROGRAM", client_program()?.into())],
            has_one_address: false,
        })
    }

    /// The client of a Kafka library for the workload `transactions`.
    pub fn of_transactions(library: Library) -> Result<Self> {
        let Some(command) = library.install()? else { return Self::of_application() };
        Ok(Self {
            sdk: Sdk::Kafka,
            command,
            _folder: None,
            variables: Vec::new(),
            has_one_address: false,
        })
    }

    /// The SDK whose program this is.
    #[must_use]
    pub fn sdk(&self) -> Sdk {
        self.sdk
    }

    /// The same program with the credentials and the Kafka gateways of a site.
    #[must_use]
    pub fn at(&self, world: &World, site: usize) -> Self {
        let mut runner = self.clone();
        let cluster = world.site(site);
        if cluster.is_secured() {
            runner
                .variables
                .extend(CREDENTIALS.map(|(name, file)| (name, cluster.own(file).into())));
        }
        if let Some(gateways) = world.gateways(site) {
            runner.variables.extend(gateways.client_variables());
        }
        runner
    }

    /// Starts clients of these nodes, and the HTTP gateway if they need one. What they report goes
    /// into files in `dir`.
    ///
    /// # Errors
    /// One can't be started.
    pub async fn start(
        &self,
        count: usize,
        nodes: &str,
        dir: &Path,
    ) -> Result<(Vec<Client>, Option<Process>)> {
        if self.sdk == Sdk::Typescript {
            let (gateway, url) = gateway(nodes, &self.variables, dir).await?;
            let clients = (0..count).map(|_| self.client(&[("QUORATE_URL", &url)], dir));
            return Ok((clients.collect::<io::Result<_>>()?, Some(gateway)));
        }
        let clients = nodes.split(',').cycle().take(count).map(|one| {
            self.client(
                &[("QUORATE_ENDPOINTS", if self.has_one_address { one } else { nodes })],
                dir,
            )
        });
        Ok((clients.collect::<io::Result<_>>()?, None))
    }

    /// Starts one client with further variables. What it reports goes into a file in `dir`.
    pub fn client(&self, variables: &[(&str, &str)], dir: &Path) -> io::Result<Client> {
        let log = File::options().create(true).append(true).open(dir.join("clients.log"))?;
        let mut command = program::command("sh");
        command.args(["-c", &format!("exec {}", self.command)]);
        command.envs(variables.iter().copied()).envs(self.variables.clone());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        Client::start(command)
    }
}

fn gateway_command() -> io::Result<std::process::Command> {
    let program = program::sibling("quorate", "cargo build --release -p quorate-cluster")?;
    let mut command = program::command(program);
    command.args(["gateway", "--profile", "/dev/null"]);
    Ok(command)
}

/// A gateway to these nodes, and its URL.
async fn gateway(
    nodes: &str,
    variables: &[(&str, OsString)],
    dir: &Path,
) -> Result<(Process, String)> {
    let mut gateway = [Process::new(dir.join("gateway.log"))];
    let mut command = gateway_command()?;
    // The clients send no token, and act as the administrator, like those of the other SDKs.
    command.arg("--share-credentials");
    command.args(["--listen", "127.0.0.1:0", "--endpoints", nodes]).envs(variables.to_vec());
    gateway[0].start(command)?;
    let url = quorate_local::ready(&gateway, TIMEOUT, async || {
        let output = gateway[0].output()?;
        let url = output.lines().find_map(|line| line.strip_prefix("listening on "));
        url.map(str::to_owned).ok_or_else(|| io::Error::other("it does not listen"))
    });
    let url = url.await.context("the gateway")?;
    let [gateway] = gateway;
    Ok((gateway, url))
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Said {
    /// The records of an append begin at this offset.
    Offset(u64),
    /// The values that a read has shown.
    Records(Vec<String>),
    /// The results of several appends.
    Results(Vec<Said>),
    /// What the members of a consumer group have received.
    Polled(Vec<Polled>),
    /// It failed.
    Error {
        /// The kind of error, in the protocol's words.
        kind: String,
        /// What the call has done, in the protocol's words.
        effect: String,
    },
}

/// Consecutive records that a member of a consumer group has received.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Polled {
    pub member: u32,
    pub partition: usize,
    /// Where they should begin: after the member's previous records, or at the committed offset.
    pub expected: u64,
    /// Where they begin.
    pub offset: u64,
    /// Their values.
    pub records: Vec<String>,
}

/// The value in an answer of the Kafka client, or its error.
pub fn result_of<T: DeserializeOwned>(command: &Value, mut answer: Value) -> Result<T> {
    if let Some(error) = answer.get("error") {
        bail!("{} {}: {}", command["do"], command["log"], error["kind"]);
    }
    serde_json::from_value(answer["ok"].take()).with_context(|| format!("the answer to {command}"))
}

/// A running client, which is killed when this is dropped.
#[derive(Debug)]
pub struct Client {
    process: Child,
    commands: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
    /// See [`Client::giving_up_after`].
    gives_up_after: Option<Duration>,
    /// The first command includes the start of the process, which takes long for Java on a busy machine.
    has_answered: bool,
}

impl Client {
    fn start(command: std::process::Command) -> io::Result<Self> {
        let mut process = Command::from(command).kill_on_drop(true).spawn()?;
        let commands = process.stdin.take().expect("it is piped");
        let answers = BufReader::new(process.stdout.take().expect("it is piped")).lines();
        Ok(Self { process, commands, answers, gives_up_after: None, has_answered: false })
    }

    /// Makes a command that takes longer an ordinary error, instead of [`Unhealthy`]. The caller must then
    /// replace the client, because the answer may still come.
    #[must_use]
    pub fn giving_up_after(self, time: Duration) -> Self {
        Self { gives_up_after: Some(time), ..self }
    }

    /// Carries out a command.
    ///
    /// # Errors
    /// [`Unhealthy`]: the client has exited, or does not answer.
    pub async fn ask(&mut self, command: &Value) -> Result<Said> {
        let mut answer = self.exchange(command).await?;
        // Reads also report what they have skipped, and this workload trims nothing.
        if let Some(fields) = answer.as_object_mut() {
            fields.retain(|name, value| name != "gaps" || value[0] != Value::Null);
        }
        Said::deserialize(&answer).with_context(|| format!("the answer {answer}"))
    }

    /// As [`Client::ask`], for the Kafka client's commands that return a value or an error.
    pub async fn result<T: DeserializeOwned>(&mut self, command: &Value) -> Result<T> {
        result_of(command, self.exchange(command).await?)
    }

    /// As [`Client::ask`], for an answer of any form.
    pub async fn exchange(&mut self, command: &Value) -> Result<Value> {
        let answer = async {
            self.commands.write_all(format!("{command}\n").as_bytes()).await?;
            self.answers.next_line().await
        };
        let limit = self.gives_up_after.filter(|_| self.has_answered).unwrap_or(TIMEOUT);
        let wrong = match tokio::time::timeout(limit, answer).await {
            Ok(Ok(Some(line))) => {
                self.has_answered = true;
                return serde_json::from_str(&line).with_context(|| format!("the answer {line}"));
            }
            Ok(_) => "has ended; clients.log may say why".to_owned(),
            Err(_) if self.gives_up_after.is_some() => bail!("{} has timed out", command["do"]),
            Err(_) => format!("has not answered within {TIMEOUT:?}"),
        };
        Err(Unhealthy(format!("a client {wrong}; it was to {}", command["do"])).into())
    }

    /// Lets it deliver what it has accepted, and waits for it to exit.
    ///
    /// # Errors
    /// [`Unhealthy`]: it fails or does not exit.
    pub async fn end(mut self) -> Result<()> {
        drop(self.commands);
        match tokio::time::timeout(TIMEOUT, self.process.wait()).await {
            Ok(status) if status.as_ref().is_ok_and(std::process::ExitStatus::success) => Ok(()),
            ended => Err(Unhealthy(format!("a client did not end as it should: {ended:?}")).into()),
        }
    }
}
