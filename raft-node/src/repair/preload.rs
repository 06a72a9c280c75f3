//! Keeps the files with tables' rows in the page cache, as far as a share of the memory allows.
//!
//! Each write to a table looks up the row of its key during apply, so a group waits for one read from
//! the disk after the other if those files are not cached. Flushes and compactions bypass the cache
//! (docs/adr/0012), and the scrub evicts a state before it checks it. Reading a whole file then costs
//! far less than fetching its blocks one by one.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_state_machine::store::{RowFile, Store, StoreError};

use crate::{replicas::Replicas, runtime};

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The preloaded files of all groups take at most this part of the memory: a quarter.
const MEMORY_DIVISOR: u64 = 4;

const READ_BYTES: usize = 256 << 10;

/// The directories of the stores that the scrub has evicted from the page cache.
#[derive(Clone, Default)]
pub struct Evicted(Arc<Mutex<BTreeSet<PathBuf>>>);

impl Evicted {
    /// Has the rows in `dir` loaded again. Call it after the eviction.
    pub fn add(&self, dir: &Path) {
        self.0.lock().insert(dir.to_owned());
    }

    fn take(&self) -> BTreeSet<PathBuf> {
        std::mem::take(&mut self.0.lock())
    }
}

/// The files with rows that a store had at one version.
struct Listing {
    version: u64,
    files: Vec<RowFile>,
}

/// Decides which files to load.
#[derive(Default)]
struct Preload {
    /// By the directory of the store.
    listings: BTreeMap<PathBuf, Listing>,
    /// The files that were loaded, with their sizes.
    loaded: BTreeMap<PathBuf, u64>,
}

impl Preload {
    /// Brings the listings up to date, and drops those of stores that are gone. Blocks.
    fn list(&mut self, replicas: &Replicas) {
        let mut earlier = std::mem::take(&mut self.listings);
        for replica in replicas.running() {
            let store = replica.group().store();
            match listing(&store, earlier.remove(store.path())) {
                Ok(listing) => drop(self.listings.insert(store.path().to_owned(), listing)),
                Err(error) => {
                    let group = replica.group().id.0;
                    tracing::warn!(group, %error, "can't list the files with tables' rows");
                }
            }
        }
    }

    /// Returns the files to load now, and counts them as loaded.
    fn choose(&mut self, evicted: &BTreeSet<PathBuf>, max_bytes: u64) -> Vec<PathBuf> {
        let earlier = std::mem::take(&mut self.loaded);
        let mut missing = Vec::new();
        for (dir, listing) in &self.listings {
            let is_evicted = evicted.contains(dir);
            for file in &listing.files {
                if earlier.contains_key(&file.path) && !is_evicted {
                    self.loaded.insert(file.path.clone(), file.bytes);
                } else {
                    missing.push(file);
                }
            }
        }
        let mut total_bytes: u64 = self.loaded.values().sum();
        let mut chosen = Vec::new();
        for file in missing {
            if total_bytes + file.bytes <= max_bytes {
                total_bytes += file.bytes;
                self.loaded.insert(file.path.clone(), file.bytes);
                chosen.push(file.path.clone());
            }
        }
        chosen
    }
}

fn listing(store: &Store, earlier: Option<Listing>) -> Result<Listing, StoreError> {
    // The version is read first, so a change during the listing causes another one.
    let version = store.files_version()?;
    match earlier {
        Some(earlier) if earlier.version == version => Ok(earlier),
        _ => Ok(Listing { version, files: store.row_files()? }),
    }
}

/// Runs until it is dropped.
pub async fn run(replicas: Arc<Replicas>, evicted: Evicted) {
    let memory_bytes = match runtime::blocking(memory_bytes).await {
        Ok(bytes) => bytes,
        Err(error) => {
            tracing::warn!(%error, "can't find the size of the memory, so tables are not preloaded");
            return;
        }
    };
    let mut preload = Preload::default();
    loop {
        runtime::next_beat(CHECK_EVERY).await;
        runtime::in_place(|| preload.list(&replicas));
        for path in preload.choose(&evicted.take(), memory_bytes / MEMORY_DIVISOR) {
            runtime::blocking(move || load(&path)).await;
        }
    }
}

fn load(path: &Path) {
    let read = fs::File::open(path).and_then(|file| {
        io::copy(&mut io::BufReader::with_capacity(READ_BYTES, file), &mut io::sink())
    });
    let file = path.display();
    match read {
        Ok(bytes) => tracing::debug!(%file, bytes, "preloaded a file with rows"),
        // A compaction has just removed it.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        // If the file is damaged, the scrub or a reader has it repaired.
        Err(error) => tracing::warn!(%file, %error, "can't preload a file with rows"),
    }
}

/// The machine's memory, or the lowest limit of this process's control groups.
fn memory_bytes() -> io::Result<u64> {
    let text = fs::read_to_string("/proc/meminfo")?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"));
    let total = total.ok_or_else(|| io::Error::other("/proc/meminfo has no MemTotal"))?;
    let total_kb: u64 = total.trim().parse().map_err(io::Error::other)?;
    // A kernel without control groups has no such file.
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit = lowest_limit(Path::new("/sys/fs/cgroup"), &groups);
    Ok((total_kb << 10).min(limit.unwrap_or(u64::MAX)))
}

/// `groups` is the content of `/proc/self/cgroup`. A group without a limit lacks its file, or has `max` in it.
fn lowest_limit(root: &Path, groups: &str) -> Option<u64> {
    let own_group = |controller: &str| {
        let path = groups.lines().find_map(|line| {
            let (_, rest) = line.split_once(':')?;
            let (controllers, path) = rest.split_once(":/")?;
            controllers.split(',').any(|listed| listed == controller).then_some(path)
        });
        Path::new(path.unwrap_or_default()).ancestors()
    };
    // Version 2 has one hierarchy, which names no controller.
    let version_2 = own_group("").map(|group| root.join(group).join("memory.max"));
    let version_1 = own_group("memory")
        .map(|group| root.join("memory").join(group).join("memory.limit_in_bytes"));
    let texts = version_2.chain(version_1).filter_map(|file| fs::read_to_string(file).ok());
    texts.filter_map(|text| text.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lists files of ten bytes in the store `dir`.
    fn list(preload: &mut Preload, dir: &str, names: &[&str]) {
        let file = |name: &&str| RowFile { path: Path::new(dir).join(name), bytes: 10 };
        let listing = Listing { version: 0, files: names.iter().map(file).collect() };
        preload.listings.insert(dir.into(), listing);
    }

    fn choose(preload: &mut Preload, evicted: &[&str], max_bytes: u64) -> Vec<String> {
        let chosen = preload.choose(&evicted.iter().map(PathBuf::from).collect(), max_bytes);
        chosen.iter().map(|path| path.display().to_string()).collect()
    }

    #[test]
    fn a_file_is_loaded_once_and_again_after_an_eviction() {
        let mut preload = Preload::default();
        list(&mut preload, "a", &["1"]);
        list(&mut preload, "b", &["1"]);
        assert_eq!(choose(&mut preload, &[], 100), ["a/1", "b/1"]);
        list(&mut preload, "a", &["2", "1"]);
        assert_eq!(choose(&mut preload, &[], 100), ["a/2"]);
        assert_eq!(choose(&mut preload, &["b"], 100), ["b/1"]);
        assert_eq!(choose(&mut preload, &[], 100), [""; 0]);
    }

    #[test]
    fn all_stores_share_the_limit_and_a_removed_file_frees_its_part() {
        let mut preload = Preload::default();
        list(&mut preload, "a", &["2", "1"]);
        list(&mut preload, "b", &["2", "1"]);
        assert_eq!(choose(&mut preload, &[], 35), ["a/2", "a/1", "b/2"]);
        assert_eq!(choose(&mut preload, &[], 35), [""; 0]);
        list(&mut preload, "a", &["2"]);
        assert_eq!(choose(&mut preload, &[], 35), ["b/1"]);
    }

    #[test]
    fn the_limit_of_any_enclosing_control_group_counts() {
        let root = tempfile::tempdir().unwrap();
        let groups = "0::/system.slice/quorate.service\n";
        let own = root.path().join("system.slice/quorate.service");
        fs::create_dir_all(&own).unwrap();
        fs::write(own.join("memory.max"), "max\n").unwrap();
        assert_eq!(lowest_limit(root.path(), groups), None);
        fs::write(root.path().join("system.slice/memory.max"), "2000\n").unwrap();
        assert_eq!(lowest_limit(root.path(), groups), Some(2000));
        // A container sees its own group as the root.
        fs::write(root.path().join("memory.max"), "1000\n").unwrap();
        assert_eq!(lowest_limit(root.path(), "0::/\n"), Some(1000));
    }

    #[test]
    fn the_limit_of_a_unit_counts_in_version_1() {
        let root = tempfile::tempdir().unwrap();
        let groups = "5:cpu,cpuacct:/other\n4:memory:/system.slice/quorate.service\n0::/\n";
        let own = root.path().join("memory/system.slice/quorate.service");
        fs::create_dir_all(&own).unwrap();
        fs::write(root.path().join("memory/memory.limit_in_bytes"), "3000\n").unwrap();
        fs::write(own.join("memory.limit_in_bytes"), "2000\n").unwrap();
        assert_eq!(lowest_limit(root.path(), groups), Some(2000));
        // A container has its own group at the root, but sees the host's name for it.
        assert_eq!(lowest_limit(root.path(), "4:memory:/docker/1f\n"), Some(3000));
    }
}
