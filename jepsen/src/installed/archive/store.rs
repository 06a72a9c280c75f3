//! Where an archive is: a folder, or a bucket with a proxy in front of it.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::seed::Seed;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::{
    proxy::{Proxy, Trouble},
    seaweed::{BUCKET, READER, SECRET, Seaweed, WRITER, WRONG},
};
use crate::installed::commands;

/// The rounds of the first chain, which is the only one of a run.
const ROUNDS: &str = "000001/rounds";

/// See the module.
pub(super) enum Store {
    Folder(PathBuf),
    S3(Box<Seaweed>, Proxy),
}

impl Store {
    /// With `weed`, a bucket of that program.
    pub(super) async fn new(dir: &Path, weed: Option<&Path>, seed: Seed) -> Result<Self> {
        let Some(weed) = weed else { return Ok(Self::Folder(dir.join("archive"))) };
        let server = Seaweed::start(weed, dir.join("s3")).await?;
        let proxy = Proxy::start(server.address(), seed).await?;
        Ok(Self::S3(Box::new(server), proxy))
    }

    pub(super) fn url(&self) -> String {
        match self {
            Self::Folder(path) => path.display().to_string(),
            Self::S3(..) => format!("s3://{BUCKET}/archive"),
        }
    }

    /// Adds the archive's URL to a command, with keys that only read.
    pub(super) fn for_reading(&self, mut command: Command) -> Command {
        command.arg(self.url());
        if let Self::S3(server, _) = self {
            reach(&mut command, server.address(), &server.keys(READER));
        }
        command
    }

    /// Adds the archive's URL to an archiver's command.
    pub(super) fn for_writing(&self, mut command: Command) -> Command {
        command.arg(self.url());
        if let Self::S3(server, proxy) = self {
            reach(&mut command, proxy.address, &server.keys(WRITER));
        }
        command
    }

    /// The settings with which nodes read the archive.
    pub(super) fn settings(&self) -> Vec<String> {
        let mut settings = vec![format!("archive.url={}", self.url())];
        if let Self::S3(server, _) = self {
            settings.push(format!("archive.s3_endpoint=http://{}", server.address()));
            settings.push(format!("archive.s3_credentials={}", server.keys(READER).display()));
        }
        settings
    }

    /// The name of each round's object, and a digest of its content.
    pub(super) async fn rounds(&self) -> Result<Vec<(String, String)>> {
        let path = match self {
            Self::Folder(path) => path.join(ROUNDS),
            Self::S3(server, _) => return server.list(&format!("archive/{ROUNDS}/")).await,
        };
        let mut rounds = Vec::new();
        for entry in fs::read_dir(&path).with_context(|| path.display().to_string())? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // Other files are uploads in progress.
            if name.bytes().all(|byte| byte.is_ascii_digit()) {
                rounds.push((name, crc32c::crc32c(&fs::read(entry.path())?).to_string()));
            }
        }
        Ok(rounds)
    }

    /// Begins or ends a time in which data can be uploaded, but no round committed.
    pub(super) fn refuse_commits(&self, refuses: bool) -> Result<()> {
        match self {
            Self::S3(_, proxy) => proxy.set(refuses.then_some(Trouble::RefuseCommits)),
            // Permissions would not stop root, so the folder changes places with a file.
            Self::Folder(path) => {
                let aside = path.with_extension("aside");
                if refuses {
                    fs::write(&aside, "")?;
                }
                renameat_with(CWD, &aside, CWD, path.join(ROUNDS), RenameFlags::EXCHANGE)?;
            }
        }
        Ok(())
    }

    /// Checks that a bucket's refusals are reported with their cause, and without secrets. `run` makes an archiver's
    /// command, up to its URL.
    pub(super) async fn check_refusals(&self, run: impl Fn() -> Result<Command>) -> Result<()> {
        let Self::S3(server, _) = self else { return Ok(()) };
        let cases = [
            (WRONG, self.url(), "denied"),
            (READER, self.url(), "denied"),
            (READER, format!("s3://{BUCKET}/new"), "denied"),
            (WRITER, "s3://missing/archive".to_owned(), "doesn't exist"),
        ];
        for (keys, url, cause) in cases {
            let mut command = run()?;
            command.args([&url, "--once"]);
            reach(&mut command, server.address(), &server.keys(keys));
            let ended = commands::output(command).await?;
            let said = String::from_utf8_lossy(&ended.stderr);
            ensure!(
                ended.status.code() == Some(1) && said.contains(cause) && !said.contains(SECRET),
                "archiving to {url} with the keys {keys:?} has ended with {}: {said}",
                ended.status
            );
        }
        Ok(())
    }
}

fn reach(command: &mut Command, server: SocketAddr, keys: &Path) {
    command.arg("--s3-endpoint").arg(format!("http://{server}")).arg("--s3-credentials").arg(keys);
}
