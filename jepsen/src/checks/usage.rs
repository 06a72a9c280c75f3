//! Samples what the processes of a soak use, and how long its clients wait. The samples go to the
//! timeline, and [`level`](crate::verdict::level) judges them.

use std::{
    collections::BTreeSet, fs, io, os::unix::fs::MetadataExt as _, path::Path, sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result};
use tokio::{task::spawn_blocking, time::sleep};

use crate::{
    verdict::timeline::{Mark, Measure, Reading, Timeline},
    world::{World, archive::store::Store, machine::Machine},
};

const SAMPLE_EVERY: Duration = Duration::from_secs(5);

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Runs until it is aborted.
pub(super) async fn sample(world: Arc<World>, timeline: Timeline) -> Result<()> {
    loop {
        sleep(SAMPLE_EVERY).await;
        let at = world.recorder.moment();
        let sampled = world.clone();
        let readings = spawn_blocking(move || read_all(&sampled)).await??;
        timeline.add(&Mark::Usage { at, readings })?;
    }
}

fn read_all(world: &World) -> Result<Vec<Reading>> {
    let mut readings = vec![Reading::new("machine", Measure::Load, load_percent()?)];
    for machine in world.machines() {
        match read_process(&machine) {
            Ok(own) => readings.extend(own),
            // Its series end here, so the run can't be valid.
            Err(why) => world.recorder.fault(format!("{} is not sampled: {why:#}", machine.name)),
        }
    }
    for node in world.sites().into_iter().flat_map(|(_, site)| site.machines()) {
        if node.is_enabled() {
            readings.push(Reading::new(&node.name, Measure::Disk, disk_bytes(node.dir())?));
        }
    }
    for archive in world.archives() {
        if let Store::Folder(folder) = &archive.store {
            let name = format!("archive of site {}", archive.site);
            readings.push(Reading::new(&name, Measure::Disk, disk_bytes(folder)?));
        }
    }
    for (activity, mut latencies) in world.recorder.take_latencies() {
        latencies.sort_unstable();
        let median = latencies[latencies.len() / 2];
        readings.push(Reading::new(&activity, Measure::Latency, median.as_micros() as u64));
    }
    Ok(readings)
}

fn read_process(machine: &Machine) -> Result<Vec<Reading>> {
    // A site has spare machines.
    if !machine.is_enabled() {
        return Ok(Vec::new());
    }
    let pid = machine.pid()?;
    let memory = anonymous_bytes(pid)?;
    let files = fs::read_dir(format!("/proc/{pid}/fd"))?.count();
    Ok(vec![
        Reading::new(&machine.name, Measure::Memory, memory),
        Reading::new(&machine.name, Measure::Files, files as u64),
    ])
}

/// The resident memory of a process without its mapped files. The kernel evicts those pages when it
/// likes, which could hide a leak.
pub(super) fn anonymous_bytes(pid: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let field = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = field.context("the process has exited")?.trim_end_matches("kB").trim();
    Ok(kib.parse::<u64>()? * 1024)
}

/// The load average of the last minute.
fn load_percent() -> Result<u64> {
    let averages = fs::read_to_string("/proc/loadavg")?;
    let last_minute = averages.split(' ').next().context("/proc/loadavg is empty")?;
    Ok((last_minute.parse::<f64>()? * 100.0).round() as u64)
}

/// The disk space below a folder. A file counts once, however many hard links it has.
fn disk_bytes(folder: &Path) -> Result<u64> {
    let mut inodes = BTreeSet::new();
    let mut bytes = 0;
    let mut pending = vec![folder.to_owned()];
    while let Some(path) = pending.pop() {
        let Some(metadata) = unless_deleted(path.symlink_metadata())? else { continue };
        if inodes.insert(metadata.ino()) {
            bytes += metadata.blocks() * BLOCK_BYTES;
        }
        if metadata.is_dir() {
            for entry in unless_deleted(fs::read_dir(&path))?.into_iter().flatten() {
                pending.extend(unless_deleted(entry)?.map(|entry| entry.path()));
            }
        }
    }
    Ok(bytes)
}

/// The programs delete files while they are counted.
fn unless_deleted<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_in_subfolders_count_and_hard_links_do_not() {
        const MIB: u64 = 1 << 20;
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("groups/segment");
        fs::create_dir(folder.path().join("groups")).unwrap();
        // A file system can't compress random bytes.
        let random = (0..MIB / 16).flat_map(|_| uuid::Uuid::new_v4().into_bytes());
        fs::write(&file, random.collect::<Vec<u8>>()).unwrap();
        fs::File::open(&file).unwrap().sync_all().unwrap();
        fs::hard_link(&file, folder.path().join("link")).unwrap();
        let bytes = disk_bytes(folder.path()).unwrap();
        assert!((MIB / 2..3 * MIB / 2).contains(&bytes), "{bytes}");
    }
}
