//! The directory with the data, configuration and output of the servers. Nothing here deletes a file.

use std::{
    env,
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use quorate_kit::{exit::Failure, output::json_text};
use rustix::{
    fs::{FlockOperation, flock},
    io::Errno,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::args::DevArgs;

/// This file marks a kept directory as ours, and holds its [`Cluster`].
const MARKER: &str = "quorate-dev.json";
const UNFINISHED_MARKER: &str = "quorate-dev.json.new";

/// A directory with only these entries counts as empty.
const HARMLESS: [&str; 4] = ["lost+found", ".gitignore", ".gitkeep", UNFINISHED_MARKER];

/// A run that was just killed holds the lock until its processes have exited.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const LOCK_INTERVAL: Duration = Duration::from_millis(20);

const ANOTHER_DIR: &str = "choose a new or empty directory with --dir";
const ANOTHER_TMPDIR: &str = "set TMPDIR to a directory that you can write to, or use --dir";

/// What must stay the same from run to run.
#[derive(Serialize, Deserialize)]
pub struct Cluster {
    pub id: Uuid,
    pub nodes: u16,
}

impl Cluster {
    fn new(nodes: Option<u16>) -> Self {
        Self { id: Uuid::new_v4(), nodes: nodes.unwrap_or(1) }
    }
}

pub struct Folder {
    /// Absolute, and valid UTF-8.
    pub path: PathBuf,
    pub cluster: Cluster,
    /// Keeps other runs out of a kept directory. A temporary one has no lock.
    pub lock: Option<File>,
}

/// The name of a run's temporary directory.
pub fn temporary_name(run_id: Uuid) -> String {
    format!("quorate-dev-{}", run_id.simple())
}

impl Folder {
    /// Names a temporary directory in `parent` or in TMPDIR, but does not create it yet.
    pub fn temporary(
        parent: Option<&Path>,
        run_id: Uuid,
        nodes: Option<u16>,
    ) -> Result<Self, Failure> {
        let given = env::var_os("TMPDIR").filter(|dir| !dir.is_empty());
        let given = parent.map(|dir| dir.as_os_str().to_owned()).or(given);
        let parent = given.map_or_else(|| PathBuf::from("/tmp"), PathBuf::from);
        let parent = resolve(&parent).map_err(|why| unusable(&parent, &why, ANOTHER_TMPDIR))?;
        let path = parent.join(temporary_name(run_id));
        Ok(Self { path, cluster: Cluster::new(nodes), lock: None })
    }

    /// Locks the directory of `--dir`, which must be ours or empty.
    pub fn kept(dir: &Path, nodes: Option<u16>) -> Result<Self, Failure> {
        let refusal = |why: io::Error| unusable(dir, &why, ANOTHER_DIR);
        fs::create_dir_all(dir).map_err(refusal)?;
        let path = resolve(dir).map_err(refusal)?;
        let lock = lock(&path).map_err(refusal)?;
        let cluster = read_marker(&path).map_err(refusal)?.unwrap_or_else(|| Cluster::new(nodes));
        if nodes.is_some_and(|nodes| nodes != cluster.nodes) {
            let what = format!("{} was created with --nodes {}", dir.display(), cluster.nodes);
            return Err(
                Failure::refused(what).advise(format!("leave out --nodes, or {ANOTHER_DIR}"))
            );
        }
        Ok(Self { path, cluster, lock: Some(lock) })
    }

    pub fn is_temporary(&self) -> bool {
        self.lock.is_none()
    }

    /// Creates a temporary directory, or marks a kept one as ours.
    pub fn create(&self) -> Result<(), Failure> {
        if self.is_temporary() {
            let created = DirBuilder::new().mode(0o700).create(&self.path);
            return created.map_err(|why| unusable(&self.path, &why, ANOTHER_TMPDIR));
        }
        self.write_marker().map_err(|why| unusable(&self.path, &why, ANOTHER_DIR))
    }

    /// The marker is durable before any data is, because the data can't be opened without it.
    fn write_marker(&self) -> io::Result<()> {
        let unfinished = self.path.join(UNFINISHED_MARKER);
        let mut file = File::create(&unfinished)?;
        writeln!(file, "{}", json_text(&self.cluster, true))?;
        file.sync_all()?;
        fs::rename(unfinished, self.path.join(MARKER))?;
        File::open(&self.path)?.sync_all()
    }
}

/// The path is written into TOML and JSON, which are UTF-8.
fn resolve(dir: &Path) -> io::Result<PathBuf> {
    let path = fs::canonicalize(dir)?;
    match path.to_str() {
        Some(_) => Ok(path),
        None => Err(io::Error::other("its path is not UTF-8")),
    }
}

fn lock(dir: &Path) -> io::Result<File> {
    let file = File::open(dir)?;
    let start = Instant::now();
    loop {
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(file),
            Err(Errno::WOULDBLOCK) if start.elapsed() < LOCK_TIMEOUT => {
                thread::sleep(LOCK_INTERVAL)
            }
            Err(Errno::WOULDBLOCK) => {
                return Err(io::Error::other("another quorate dev is running in it"));
            }
            Err(why) => return Err(why.into()),
        }
    }
}

/// Returns `None` for an empty directory, and an error for somebody else's.
fn read_marker(dir: &Path) -> io::Result<Option<Cluster>> {
    let bytes = match fs::read(dir.join(MARKER)) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => {
            return check_empty(dir).map(|()| None);
        }
        read => read?,
    };
    let damaged = |why: String| io::Error::other(format!("its {MARKER} is damaged: {why}"));
    let cluster: Cluster =
        serde_json::from_slice(&bytes).map_err(|why| damaged(why.to_string()))?;
    if !(1..=DevArgs::MAX_NODES).contains(&cluster.nodes) {
        return Err(damaged(format!("it has {} nodes", cluster.nodes)));
    }
    Ok(Some(cluster))
}

fn check_empty(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        if !HARMLESS.iter().any(|harmless| name == *harmless) {
            return Err(io::Error::other(format!(
                "it has files that quorate dev did not create, such as {}",
                name.display()
            )));
        }
    }
    Ok(())
}

fn unusable(dir: &Path, why: &io::Error, advice: &str) -> Failure {
    Failure::refused(format!("can't use the directory {}: {why}", dir.display())).advise(advice)
}
