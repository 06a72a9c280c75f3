//! An S3 server for one run: SeaweedFS on loopback, with static keys and without telemetry.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use quorate_local::{Ports, Process, program};
use serde_json::json;

use crate::{
    wait::{TIMEOUT, until},
    world::commands,
};

pub(super) const BUCKET: &str = "backups";

/// Only the administrator can create buckets, which this server does at the first write.
const ADMINISTRATOR: &str = "administrator";
pub(super) const WRITER: &str = "writer";
pub(super) const READER: &str = "reader";
/// The writer's key with another secret.
pub(super) const WRONG: &str = "wrong";

/// The end of every secret key.
pub(super) const SECRET: &str = "secret-of-a-test";

/// Each has a port, and the next one for gRPC.
const SERVERS: [&str; 4] = ["s3", "master", "volume", "filer"];

/// A running server. It ends when it is dropped.
#[derive(Debug)]
pub struct Seaweed {
    process: Process,
    ports: Ports,
    dir: PathBuf,
}

impl Seaweed {
    /// Starts the program `weed`, with its files in `dir`, and creates the bucket.
    pub(super) async fn start(weed: &Path, dir: PathBuf) -> Result<Self> {
        fs::create_dir_all(dir.join("data"))?;
        let identity = |name: &str, actions: &[&str]| {
            let keys = json!({"accessKey": name, "secretKey": format!("{name}-{SECRET}")});
            json!({"name": name, "credentials": [keys], "actions": actions})
        };
        let identities = [
            identity(ADMINISTRATOR, &["Admin", "Read", "List", "Write"]),
            identity(WRITER, &["Read", "List", "Write"]),
            identity(READER, &["Read", "List"]),
        ];
        fs::write(dir.join("keys.json"), json!({"identities": identities}).to_string())?;
        for (name, key) in [(WRITER, WRITER), (READER, READER), (WRONG, WRITER)] {
            let text = format!(
                "[default]\naws_access_key_id = {key}\naws_secret_access_key = {name}-{SECRET}\n"
            );
            fs::write(dir.join(name), text)?;
        }
        let ports = Ports::reserve(2 * SERVERS.len() as u16)?;
        let mut command = program::command(weed.canonicalize()?);
        command.env_clear().env("HOME", &dir).current_dir(&dir);
        command.args(["server", "-dir=data", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]);
        command.args(["-master.telemetry=false", "-master.electionTimeout=1s"]);
        command.args(["-master.volumeSizeLimitMB=64", "-volume.max=64", "-volume.minFreeSpace=0"]);
        command.args(["-s3", "-s3.config=keys.json", "-s3.iam=false", "-s3.port.iceberg=0"]);
        command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        for (server, port) in SERVERS.into_iter().zip((ports.first()..).step_by(2)) {
            command.arg(format!("-{server}.port={port}"));
            command.arg(format!("-{server}.port.grpc={}", port + 1));
        }
        let mut this = Self { process: Process::new(dir.join("weed.log")), ports, dir };
        this.process.start(command)?;
        until("creating the bucket", TIMEOUT, async || this.request("", &["-XPUT"]).await).await?;
        let write = async || this.request("/ready", &["-XPUT", "--data", "x"]).await;
        until("the server takes objects", TIMEOUT, write).await?;
        this.check_sockets().await?;
        Ok(this)
    }

    pub(super) fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports.first()).into()
    }

    /// The file with these credentials.
    pub(super) fn keys(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// The names and entity tags of the first thousand objects with this prefix.
    pub(super) async fn list(&self, prefix: &str) -> Result<Vec<(String, String)>> {
        let query = format!("?list-type=2&prefix={}", prefix.replace('/', "%2F"));
        let listing = self.request(&query, &[]).await?;
        let text = |object: &str, tag: &str| {
            let (_, rest) = object.split_once(&format!("<{tag}>"))?;
            Some(rest.split_once('<')?.0.to_owned())
        };
        let objects = listing.split("<Contents>").skip(1);
        Ok(objects.filter_map(|object| text(object, "Key").zip(text(object, "ETag"))).collect())
    }

    /// The content of an object.
    pub(super) async fn get(&self, name: &str) -> Result<Vec<u8>> {
        let file = self.dir.join("object");
        self.request(&format!("/{name}"), &["--output", &file.to_string_lossy()]).await?;
        Ok(fs::read(file)?)
    }

    /// Replaces an object.
    pub(super) async fn put(&self, name: &str, content: &[u8]) -> Result<()> {
        let file = self.dir.join("object");
        fs::write(&file, content)?;
        self.request(&format!("/{name}"), &["--upload-file", &file.to_string_lossy()]).await?;
        Ok(())
    }

    /// The folder with the objects.
    pub(super) fn data_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    async fn request(&self, rest: &str, options: &[&str]) -> Result<String> {
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--silent", "--show-error", "--noproxy", "*", "--max-time", "10"]);
        curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3"]).args(options);
        curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        curl.arg("--user").arg(format!("{ADMINISTRATOR}:{ADMINISTRATOR}-{SECRET}"));
        curl.arg(format!("http://{}/{BUCKET}{rest}", self.address()));
        commands::run(curl).await
    }

    /// Another version may open more ports than the options above name.
    async fn check_sockets(&self) -> Result<()> {
        let mut ss = Command::new("ss");
        ss.args(["--no-header", "--listening", "--tcp", "--udp", "--numeric", "--processes"]);
        let all = commands::run(ss).await?;
        let owner = format!("pid={},", self.process.id()?);
        let own: Vec<_> = all.lines().filter(|line| line.contains(&owner)).collect();
        ensure!(
            !own.is_empty() && own.iter().all(|line| line.contains(" 127.0.0.1:")),
            "the S3 server must listen on loopback only: {own:#?}"
        );
        Ok(())
    }
}

impl Drop for Seaweed {
    fn drop(&mut self) {
        // The server has no option for the place of these sockets. They are missing if it did not start.
        for (server, port) in SERVERS.into_iter().zip((self.ports.first() + 1..).step_by(2)) {
            let _ = fs::remove_file(format!("/tmp/seaweedfs-{server}-grpc-{port}.sock"));
        }
    }
}
