//! Keeps one past for each shape of cluster in the store.
//!
//! A node's data has the addresses of its peers. Those are the same in every lab. On loopback they
//! belong to one run, and a copy would call whatever has them later, so such a past is used once.

use std::{
    fs::{self, File},
    io::ErrorKind,
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Context as _, Result};
use rustix::fs::{FlockOperation, flock};

use super::build::{self, Built};
use crate::world::{World, disk::replace_file, programs, rack::Between, topology::Topology};

/// The folder of all pasts in a store. No run's name begins with a dot.
pub const FOLDER: &str = ".past";

/// The place of one past. No other run uses it while this exists.
#[derive(Debug)]
pub(super) struct Entry {
    shape: Topology,
    dir: PathBuf,
    is_reusable: bool,
    _lock: File,
}

impl Entry {
    /// Waits while another run builds or copies this past.
    pub(super) async fn lock(world: &World, store: &Path) -> Result<Self> {
        let shape = build::shape(&world.topology);
        let is_reusable = matches!(world.rack.between, Between::Lab(_));
        let parent = if is_reusable { store } else { &world.dir }.join(FOLDER);
        fs::create_dir_all(&parent).with_context(|| format!("creating {}", parent.display()))?;
        let name = format!("{:08x}", crc32c::crc32c(&serde_json::to_vec(&shape)?));
        let dir = parent.canonicalize()?.join(name);
        let file = File::create(dir.with_extension("lock"))?;
        let lock = move || flock(&file, FlockOperation::LockExclusive).map(|()| file);
        Ok(Self { shape, dir, is_reusable, _lock: tokio::task::spawn_blocking(lock).await?? })
    }

    /// Replaces a past that is outdated or unfinished.
    pub(super) async fn read_or_build(&self, world: &World) -> Result<Built> {
        let manifest = self.manifest()?;
        let place = self.dir.display();
        match fs::read(&manifest) {
            Ok(bytes) => {
                world.recorder.fault(format!("the past is copied from {place}"));
                return serde_json::from_slice(&bytes).with_context(|| format!("reading {place}"));
            }
            Err(why) if why.kind() == ErrorKind::NotFound => {}
            Err(why) => return Err(why).with_context(|| format!("reading {place}")),
        }
        if self.dir.exists() {
            fs::remove_dir_all(&self.dir)?;
        }
        fs::create_dir(&self.dir)?;
        let began = Instant::now();
        let built = build::run(&self.shape, &world.rack, &self.dir).await;
        let built = built.with_context(|| format!("building the past in {place}"))?;
        replace_file(&manifest, &serde_json::to_string_pretty(&built)?)?;
        world.recorder.fault(format!("the past was built in {:.1?}", began.elapsed()));
        Ok(built)
    }

    /// The file that is written last. Its name changes with the programs, with the place of the store,
    /// and every day, so that the outage has about the same length in all runs.
    fn manifest(&self) -> Result<PathBuf> {
        let today = jiff::Timestamp::now().strftime("%F");
        let mut origin = format!("{} {} {today}", programs::build()?, self.dir.display());
        if let Some(folder) = &self.shape.past_programs {
            for program in [programs::Program::Node, programs::Program::Cli] {
                origin += &format!(" {:?}", program.in_folder(folder)?.metadata()?.modified()?);
            }
        }
        Ok(self.dir.join(format!("past-{:08x}.json", crc32c::crc32c(origin.as_bytes()))))
    }

    /// Leaves the past to other runs, or deletes it if none can use it.
    pub(super) fn release(self) -> Result<()> {
        if !self.is_reusable {
            fs::remove_dir_all(&self.dir)?;
        }
        Ok(())
    }
}
