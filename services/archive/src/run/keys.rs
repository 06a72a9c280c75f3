//! The file with the bucket's keys. The store reads it again when it changes, and keeps the old keys
//! if it can't be used. This module makes that visible, before the old keys are revoked.

use std::{
    convert::Infallible, env, fs, future, os::unix::fs::MetadataExt as _, path::Path,
    time::Duration,
};

use quorate_archive::{Error, Store};
use quorate_kit::{exit::Failure, options::Global, output::Output, service::Service};

use super::problem::Trouble;
use crate::{
    args::{RunArgs, store_options},
    store_args::failure,
};

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Differs after a file has been changed or replaced.
#[derive(PartialEq, Eq)]
struct Version {
    inode: u64,
    bytes: u64,
    changed_s: i64,
    changed_ns: i64,
}

impl Version {
    /// `None` while the file is missing.
    fn of(file: &Path) -> Option<Self> {
        let metadata = fs::metadata(file).ok()?;
        Some(Self {
            inode: metadata.ino(),
            bytes: metadata.len(),
            changed_s: metadata.ctime(),
            changed_ns: metadata.ctime_nsec(),
        })
    }
}

/// Whether only a restart can bring new keys, and systemd will provide one: it has passed on the
/// keys as a copy, or in the environment.
pub fn need_a_restart(args: &RunArgs) -> bool {
    env::var_os("CREDENTIALS_DIRECTORY").is_some_and(|copies| {
        args.store.s3_credentials.as_ref().is_none_or(|file| file.starts_with(copies))
    })
}

fn new_store(args: &RunArgs, global: &Global) -> Result<Store, Error> {
    Store::new(&args.to, &store_options(&args.store, global, args.single_writer))
}

/// Opens the store. A monitored archiver waits until the file with the keys can be used.
pub async fn open_store(
    args: &RunArgs,
    global: &Global,
    service: &Service,
    output: Output,
) -> Result<Store, Failure> {
    let may_wait = service.is_monitored() && args.store.s3_credentials.is_some();
    let mut trouble = Trouble::new(service.step(), output, "read the bucket's keys", CHECK_EVERY);
    loop {
        match new_store(args, global) {
            Err(error @ Error::NoCredentials { .. }) if may_wait => {
                trouble.back_off(error.into()).await;
            }
            opened => return opened.map_err(failure),
        }
    }
}

/// Reports the file for as long as it can't be used.
pub async fn keep_checking(
    args: &RunArgs,
    global: &Global,
    service: &Service,
    output: Output,
) -> Infallible {
    // A pipe can be read only once.
    let file = args.store.s3_credentials.as_deref().filter(|file| file.is_file());
    let Some(file) = file.filter(|_| service.is_monitored()) else {
        return future::pending().await;
    };
    let mut trouble = Trouble::new(service.step(), output, "read the bucket's keys", CHECK_EVERY);
    let mut checked = None;
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let version = Version::of(file);
        if version.is_none() || version != checked {
            checked = version;
            trouble.check(new_store(args, global).map(drop).map_err(Into::into));
        }
    }
}
