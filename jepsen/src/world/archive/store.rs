//! Where an archive is: a folder, or a bucket with a proxy in front of it.

use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::{FileExt as _, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_jepsen_core::seed::Seed;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::{
    proxy::{Proxy, Trouble},
    seaweed::{BUCKET, READER, SECRET, Seaweed, WRITER, WRONG},
};
use crate::world::commands;

/// The archive's place in the bucket.
const PREFIX: &str = "archive/";

#[derive(Debug)]
pub enum Store {
    Folder(PathBuf),
    S3(Box<Seaweed>, Proxy),
}

impl Store {
    /// With `weed`, a bucket of that program.
    pub async fn new(dir: PathBuf, weed: Option<&Path>, seed: Seed) -> Result<Self> {
        let Some(weed) = weed else { return Ok(Self::Folder(dir)) };
        let server = Seaweed::start(weed, dir).await?;
        let proxy = Proxy::start(server.address(), seed).await?;
        Ok(Self::S3(Box::new(server), proxy))
    }

    fn url(&self) -> String {
        match self {
            Self::Folder(path) => path.display().to_string(),
            Self::S3(..) => format!("s3://{BUCKET}/archive"),
        }
    }

    /// Adds the archive's URL to a command, with keys that only read.
    #[must_use]
    pub fn for_reading(&self, mut command: Command) -> Command {
        command.arg(self.url());
        if let Self::S3(server, _) = self {
            reach(&mut command, server.address(), &server.keys(READER));
        }
        command
    }

    /// Adds the archive's URL to an archiver's command.
    #[must_use]
    pub fn for_writing(&self, mut command: Command) -> Command {
        command.arg(self.url());
        if let Self::S3(server, proxy) = self {
            reach(&mut command, proxy.address, &server.keys(WRITER));
        }
        command
    }

    /// The settings with which nodes read the archive.
    #[must_use]
    pub fn settings(&self) -> Vec<String> {
        let mut settings = vec![format!("archive.url={}", self.url())];
        if let Self::S3(server, _) = self {
            settings.push(format!("archive.s3_endpoint=http://{}", server.address()));
            settings.push(format!("archive.s3_credentials={}", server.keys(READER).display()));
        }
        settings
    }

    /// The name of each round's object in a chain, and a digest of its content.
    pub async fn rounds(&self, chain: u64) -> Result<Vec<(String, String)>> {
        let folder = format!("{chain:06}/rounds/");
        if let Self::S3(server, _) = self {
            return server.list(&format!("{PREFIX}{folder}")).await;
        }
        let mut rounds = Vec::new();
        for name in self.list(&folder).await? {
            let digest = crc32c::crc32c(&self.get(&name).await?);
            rounds.push((name, digest.to_string()));
        }
        Ok(rounds)
    }

    /// The names of the objects in one of the archive's folders. Of files, the newest come first.
    async fn list(&self, folder: &str) -> Result<Vec<String>> {
        let path = match self {
            Self::Folder(path) => path.join(folder),
            Self::S3(server, _) => {
                let objects = server.list(&format!("{PREFIX}{folder}")).await?;
                return Ok(objects.iter().map(|(key, _)| key[PREFIX.len()..].into()).collect());
            }
        };
        let mut files = Vec::new();
        for entry in fs::read_dir(&path).with_context(|| path.display().to_string())? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // Other files are uploads in progress.
            if name.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                files.push((entry.metadata()?.modified()?, format!("{folder}{name}")));
            }
        }
        files.sort();
        Ok(files.into_iter().rev().map(|(_, name)| name).collect())
    }

    async fn get(&self, name: &str) -> Result<Vec<u8>> {
        match self {
            Self::Folder(path) => Ok(fs::read(path.join(name))?),
            Self::S3(server, _) => server.get(&format!("{PREFIX}{name}")).await,
        }
    }

    /// The data object of a chain that has these bytes, and their position in it.
    pub async fn find(&self, chain: u64, bytes: &[u8]) -> Result<(String, usize)> {
        for name in self.list(&format!("{chain:06}/data/")).await? {
            let content = self.get(&name).await?;
            if let Some(at) = content.windows(bytes.len()).position(|window| window == bytes) {
                return Ok((name, at));
            }
        }
        bail!("no object of chain {chain} has the record")
    }

    /// Damages a byte of an object. A second call repairs it.
    pub async fn flip_bit(&self, name: &str, at: usize) -> Result<()> {
        let mut content = self.get(name).await?;
        content[at] ^= 1;
        match self {
            Self::Folder(path) => {
                let file = fs::File::options().write(true).open(path.join(name))?;
                Ok(file.write_all_at(&content[at..=at], at as u64)?)
            }
            Self::S3(server, _) => server.put(&format!("{PREFIX}{name}"), &content).await,
        }
    }

    /// Begins or ends a time in which a chain that doesn't exist yet can't get its full copy.
    pub fn refuse_chain(&self, chain: u64, refuses: bool) -> Result<()> {
        let Self::Folder(path) = self else { return self.refuse_commits(chain, refuses) };
        // A dangling link takes the place of the chain's folder. A file would be listed as a chain.
        let path = path.join(format!("{chain:06}"));
        Ok(if refuses { symlink("nowhere", path) } else { fs::remove_file(path) }?)
    }

    /// Deletes the objects after a valid run.
    pub fn remove_data(&self) {
        // Leftovers are harmless.
        let _ = match self {
            Self::Folder(path) => fs::remove_dir_all(path),
            Self::S3(server, _) => fs::remove_dir_all(server.data_dir()),
        };
    }

    /// Begins or ends a time in which data can be uploaded, but no round committed.
    pub fn refuse_commits(&self, chain: u64, refuses: bool) -> Result<()> {
        match self {
            Self::S3(_, proxy) => proxy.set(refuses.then_some(Trouble::RefuseCommits)),
            // Permissions would not stop root, so the folder changes places with a file.
            Self::Folder(path) => {
                let aside = path.with_extension("aside");
                if refuses {
                    fs::write(&aside, "")?;
                }
                let rounds = path.join(format!("{chain:06}/rounds"));
                renameat_with(CWD, &aside, CWD, rounds, RenameFlags::EXCHANGE)?;
            }
        }
        Ok(())
    }

    /// Checks that a bucket's refusals are reported with their cause, and without secrets. `run`
    /// makes an archiver's command, up to its URL.
    pub async fn check_refusals(&self, run: impl Fn() -> Result<Command>) -> Result<()> {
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
