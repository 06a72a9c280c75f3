//! Limits how fast a process writes to a disk, with a control group of version 1 or 2.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// The control group is removed when this is dropped, so the process has to end first.
pub struct Throttle(PathBuf);

/// `MAJOR:MINOR` of the whole disk that `path` is on.
fn disk_of(path: &Path) -> io::Result<String> {
    let device = fs::metadata(path)?.dev();
    let block = PathBuf::from(format!(
        "/sys/dev/block/{}:{}",
        rustix::fs::major(device),
        rustix::fs::minor(device)
    ));
    let number = if block.join("partition").exists() { "../dev" } else { "dev" };
    Ok(fs::read_to_string(block.join(number))?.trim().to_owned())
}

impl Throttle {
    pub fn new(process: u32, data: &Path, bytes_per_s: u64) -> io::Result<Self> {
        let (root, disk) = (Path::new("/sys/fs/cgroup"), disk_of(data)?);
        let (parent, file, limit) = match root.join("blkio") {
            first if first.is_dir() => {
                (first, "blkio.throttle.write_bps_device", format!("{disk} {bytes_per_s}"))
            }
            _ => (root.to_owned(), "io.max", format!("{disk} wbps={bytes_per_s}")),
        };
        let dir = parent.join(format!("quorate-bench-{process}"));
        fs::create_dir(&dir)?;
        let this = Self(dir);
        fs::write(this.0.join(file), limit)?;
        fs::write(this.0.join("cgroup.procs"), process.to_string())?;
        Ok(this)
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.0) {
            eprintln!("can't remove {}: {error}", self.0.display());
        }
    }
}
