//! The temporary cluster of `quorate drill archive`.
//!
//! It gets production data, so its directory is private, and it accepts only a certificate from that
//! directory. The cleaner of `quorate dev` removes it, however this process exits.

use std::{error::Error, fs, os::unix::process::CommandExt as _, path::Path, time::Duration};

use quorate_archiver::drill::{ArchiveDrillArgs, Drill, Stage};
use quorate_client::Client;
use quorate_kit::{
    exit::{Exit, Failure},
    output::Output,
    startup,
};
use quorate_local::{Builder, Membership, Process, program, until};
use quorate_tls::{
    authority::{Authority, Wanted},
    identity::Identity,
};
use uuid::Uuid;

use super::dev::{
    START_TIMEOUT,
    cleaner::{Cleaner, RUN_VARIABLE},
    folder::Folder,
    readiness,
    servers::{Programs, SETTINGS},
    signals::Signals,
};

const ADMINISTRATOR: &str = "quorate-drill";
const CERTIFICATE_DAYS: u32 = 30;

/// The drill stops before it fills a disk that others may need.
const MIN_FREE_BYTES: u64 = 64 << 20;
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

const OTHER_DIR: &str = "choose another directory with --temp-dir";

/// Runs `quorate drill archive`. It takes no global options, so it can't reach another cluster.
///
/// # Errors
/// The drill could not be made.
pub fn archive(args: &ArchiveDrillArgs, output: Output) -> Result<Exit, Failure> {
    // The kernel kills a server when the thread that started it exits, so this thread starts it.
    startup::block_on(Box::pin(async {
        let mut signals = Signals::catch()?;
        let run_id = Uuid::new_v4();
        let programs = Programs::find()?;
        let folder = Folder::temporary(args.temp_dir.as_deref(), run_id, None);
        let folder = folder.map_err(|failure| failure.advise(OTHER_DIR))?;
        let cleaner = Cleaner::start(&programs.quorate, run_id, &folder)?;
        let sandbox = Sandbox { programs: &programs, folder: &folder, cleaner: &cleaner, run_id };
        let drilled = tokio::select! {
            biased;
            _ = signals.next() => Err(Failure::interrupted()),
            drilled = sandbox.run(args, output) => drilled,
        };
        let cleaned = cleaner.finish();
        let exit = drilled?.answer()?;
        cleaned.map(|()| exit)
    }))
}

struct Sandbox<'a> {
    programs: &'a Programs,
    folder: &'a Folder,
    cleaner: &'a Cleaner,
    run_id: Uuid,
}

impl Sandbox<'_> {
    /// The node is killed when this future is dropped.
    async fn run<'a>(
        &self,
        args: &'a ArchiveDrillArgs,
        output: Output,
    ) -> Result<Drill<'a>, Failure> {
        let mut drill = Drill::open(args, output).await?;
        let dir = &self.folder.path;
        output.note(&format!("Starting a temporary cluster in {}.", dir.display()));
        self.folder.create().map_err(|failure| failure.advise(OTHER_DIR))?;
        let not_started =
            |why: &dyn Error| Failure::refused(format!("can't start the temporary cluster: {why}"));
        let mut cluster = Builder::new(self.folder.cluster.id, dir);
        let node = self.start(&mut cluster).map_err(|why| not_started(&*why))?;
        let endpoints = [format!("https://{}", cluster.machines[0].node.client)];
        let client = Client::builder()
            .endpoints(endpoints.clone())
            .ca_file(dir.join("ca.pem"))
            .certificate_files(dir.join("client.pem"), dir.join("client.key"))
            .request_timeout(START_TIMEOUT)
            .build()?;
        let quorate = || {
            let mut command = program::command(&self.programs.quorate);
            // Ctrl-C is for this process, whose cleaner then finds the command by the variable.
            command.process_group(0).env(RUN_VARIABLE, self.run_id.to_string());
            command.args(["--no-env", "--timeout", "1m", "--endpoints", endpoints[0].as_str()]);
            command.arg("--ca").arg(dir.join("ca.pem"));
            command.arg("--certificate").arg(dir.join("client.pem"));
            command.arg("--tls-key").arg(dir.join("client.key"));
            command
        };
        let stage = Stage { client, quorate: &quorate, free_bytes: free_bytes(dir)? };
        let work = async {
            let ready = until(START_TIMEOUT, async || {
                readiness::prepare(&stage.client, &endpoints, self.folder.cluster.id, &[]).await
            });
            ready.await.map_err(|why| not_started(&why))?;
            drill.run(&stage).await
        };
        tokio::select! {
            biased;
            watched = watch(&node, dir) => watched?,
            worked = work => worked?,
        }
        Ok(drill)
    }

    fn start(&self, cluster: &mut Builder) -> Result<Process, Box<dyn Error>> {
        let dir = &self.folder.path;
        issue_certificates(self.folder.cluster.id, dir)?;
        // A string of JSON is also one of TOML.
        let [ca, certificate, key] =
            ["ca.pem", "node.pem", "node.key"].map(|name| serde_json::json!(dir.join(name)));
        cluster.settings = format!(
            "{SETTINGS}[auth]\nadministrators = [\"{ADMINISTRATOR}\"]\n\
             [tls]\nca = {ca}\ncertificate = {certificate}\nkey = {key}\n"
        );
        cluster.add_on_loopback(Membership::First)?.program = Some(self.programs.node.clone());
        cluster.write(0)?;
        let machine = &cluster.machines[0];
        let mut command = machine.command()?;
        command.stdin(self.cleaner.lifeline()?);
        let mut process = machine.process();
        process.start(command)?;
        Ok(process)
    }
}

fn issue_certificates(cluster: Uuid, dir: &Path) -> Result<(), Box<dyn Error>> {
    let made = Authority::create(cluster, CERTIFICATE_DAYS)?;
    let authority = Authority::open(&made)?;
    fs::write(dir.join("ca.pem"), &made.certificate)?;
    for (file, identity, addresses) in [
        ("node", Identity::Node { cluster, id: 1 }, vec!["127.0.0.1".to_owned()]),
        ("client", Identity::Client { cluster, name: ADMINISTRATOR.to_owned() }, Vec::new()),
    ] {
        let issued = authority.issue(&Wanted { identity, addresses, days: CERTIFICATE_DAYS })?;
        fs::write(dir.join(format!("{file}.pem")), issued.certificate)?;
        fs::write(dir.join(format!("{file}.key")), issued.key)?;
    }
    Ok(())
}

fn free_bytes(dir: &Path) -> Result<u64, Failure> {
    let disk = rustix::fs::statvfs(dir).map_err(|why| {
        Failure::refused(format!("can't get the free space of {}: {why}", dir.display()))
    })?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Fails when the node has exited, or its disk is nearly full. It never succeeds.
async fn watch(node: &Process, dir: &Path) -> Result<(), Failure> {
    while free_bytes(dir)? >= MIN_FREE_BYTES {
        if let Some(status) = node.exited() {
            let lines = node.last_lines(3);
            return Err(Failure::refused(format!(
                "the temporary node exited with {status}: {lines}"
            )));
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
    Err(Failure::refused("the disk of the temporary cluster is nearly full").advise(OTHER_DIR))
}
