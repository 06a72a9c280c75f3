//! Temporary directories for the data of servers.

use std::{
    fs, io,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use quorate_kit::{
    exit::Failure,
    output::{Color, Format, Output},
};

/// How long to try to remove a directory. A killed server may have a child process that is still
/// writing, as Redis does.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The time between two tries.
const PAUSE: Duration = Duration::from_millis(100);

/// A new directory, which is removed when this is dropped.
pub struct Data(PathBuf);

impl Data {
    /// Creates a directory in `parent`.
    ///
    /// # Errors
    /// It can't be created.
    pub fn make(parent: &Path, name: &str) -> Result<Self, Failure> {
        let failed =
            |dir: &Path, e: &io::Error| Failure::refused(format!("{}: {e}", dir.display()));
        fs::create_dir_all(parent).map_err(|e| failed(parent, &e))?;
        let name = format!("{name}-{}", std::process::id());
        let others = (2..).map(|number| format!("{name}-{number}"));
        for name in std::iter::once(name.clone()).chain(others) {
            let dir = parent.join(name);
            match fs::create_dir(&dir) {
                Ok(()) => return fs::canonicalize(&dir).map(Self).map_err(|e| failed(&dir, &e)),
                // Another measurement's data, which these servers must not use.
                Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
                Err(e) => return Err(failed(&dir, &e)),
            }
        }
        unreachable!("there is always another number")
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Data {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.0, TIMEOUT, |dir| fs::remove_dir_all(dir)) {
            // It only takes up space.
            let line = format!("can't remove {}, please remove it: {error}", self.0.display());
            Output::new(Format::Table, Color::Never).remark(&line);
        }
    }
}

/// Removes a directory, and tries again while a process is still writing to it.
fn remove(
    dir: &Path,
    timeout: Duration,
    attempt: impl Fn(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let end = Instant::now() + timeout;
    loop {
        let Err(error) = attempt(dir) else { return Ok(()) };
        match error.kind() {
            io::ErrorKind::NotFound if !dir.exists() => return Ok(()),
            io::ErrorKind::NotFound
            | io::ErrorKind::DirectoryNotEmpty
            | io::ErrorKind::ResourceBusy
                if Instant::now() < end =>
            {
                thread::sleep(PAUSE);
            }
            _ => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn existing_data_is_not_used_again() {
        let parent = tempfile::tempdir().unwrap();
        let first = Data::make(parent.path(), "row").unwrap();
        fs::write(first.path().join("identity"), "of another cluster").unwrap();
        let second = Data::make(parent.path(), "row").unwrap();
        assert_eq!(fs::read_dir(second.path()).unwrap().count(), 0);
        drop((first, second));
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0, "both are removed");
    }

    #[test]
    fn a_directory_that_is_written_to_is_removed_later() {
        let attempts = Cell::new(0);
        let busy_twice = |_: &Path| {
            attempts.set(attempts.get() + 1);
            match attempts.get() {
                1 | 2 => Err(io::ErrorKind::DirectoryNotEmpty.into()),
                _ => Ok(()),
            }
        };
        remove(Path::new("/"), TIMEOUT, busy_twice).unwrap();
        assert_eq!(attempts.get(), 3);
        let refused = |_: &Path| Err(io::ErrorKind::PermissionDenied.into());
        let error = remove(Path::new("/"), TIMEOUT, refused).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::PermissionDenied, "reported at once");
        let always = |_: &Path| Err(io::ErrorKind::DirectoryNotEmpty.into());
        remove(Path::new("/"), Duration::ZERO, always).unwrap_err();
    }
}
