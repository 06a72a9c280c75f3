//! A folder or a bucket, with the few operations that archives need.

mod bucket;
pub(crate) mod credentials;
pub(crate) mod failure;
mod fingerprint;
mod http;
mod location;
mod mount;
mod owner;
mod private;
mod rotation;

use std::{
    fmt, io,
    ops::Range,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future::join_all};
use object_store::{ObjectStore, ObjectStoreExt, PutMode, path::Path};

pub use self::fingerprint::Fingerprint;
use crate::{Error, Result, layout};

/// The pauses before a creation that has collided with another request is repeated.
const CONFLICT_PAUSES_MS: [u64; 4] = [50, 200, 800, 3200];

const LISTINGS_AT_ONCE: usize = 16;

/// How to reach a store. Folders use only `single_writer`.
#[derive(Clone, Default)]
pub struct StoreOptions {
    /// The URL of an S3 server. Otherwise `AWS_ENDPOINT_URL_S3`, `AWS_ENDPOINT_URL`, or else AWS.
    pub endpoint: Option<String>,
    /// Otherwise `AWS_REGION`, `AWS_DEFAULT_REGION`, the credentials file's, or else `us-east-1`.
    pub region: Option<String>,
    /// Certificate authorities to trust in addition to the system's, as PEM.
    pub ca_file: Option<PathBuf>,
    /// A file like `~/.aws/credentials`. Otherwise `AWS_ACCESS_KEY_ID` and its companions.
    pub credentials_file: Option<PathBuf>,
    /// Get credentials from the cloud that this process runs in.
    pub instance_credentials: bool,
    /// The bucket's name goes in front of the endpoint's host, instead of into the path.
    pub virtual_hosted: bool,
    /// The server-side encryption that uploads ask for: `AES256`, `aws:kms` or `aws:kms:dsse`.
    pub encryption: Option<String>,
    /// The key for that encryption. It implies `aws:kms`.
    pub kms_key: Option<String>,
    /// Settings of the S3 library, as `NAME=VALUE`.
    pub settings: Vec<String>,
    /// How long an unreachable store is tried. `None`: 10 s.
    pub retry_for: Option<Duration>,
    /// Only one archiver ever runs, so the store needn't create objects atomically.
    pub single_writer: bool,
}

impl fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // An endpoint that has not been checked yet may contain a password.
        f.debug_struct("StoreOptions").field("region", &self.region).finish_non_exhaustive()
    }
}

/// The place of an archive. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    /// For a bucket: the same objects, with only the requests that every server knows.
    basic: Option<Arc<dyn ObjectStore>>,
    /// The server has refused an upload with a newer kind of checksum, and accepted it with MD5.
    needs_md5: Arc<AtomicBool>,
    location: Arc<str>,
    folder: Option<Arc<std::path::Path>>,
    single_writer: bool,
    /// An archive was opened here, so a folder without one is a mount point without its disk.
    has_archive: bool,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.location).finish()
    }
}

impl Store {
    /// Any implementation of a store, for tests.
    pub fn from_object_store(objects: Arc<dyn ObjectStore>, location: &str) -> Self {
        Self {
            objects,
            basic: None,
            needs_md5: Arc::default(),
            location: location.into(),
            folder: None,
            single_writer: false,
            has_archive: false,
        }
    }

    /// The absolute path or the URL, for people.
    #[must_use]
    pub fn location(&self) -> &str {
        &self.location
    }

    fn error(&self, error: &object_store::Error) -> Error {
        failure::classify(&self.location, error)
    }

    /// An object counts as missing only while the rest of its archive is there.
    async fn found<T>(&self, result: object_store::Result<T>) -> Result<Option<T>> {
        let found = self.optional(result)?;
        if found.is_none() {
            self.check_mounted().await?;
        }
        Ok(found)
    }

    fn optional<T>(&self, result: object_store::Result<T>) -> Result<Option<T>> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error) if failure::is_missing_object(&error) => Ok(None),
            Err(error) => Err(self.error(&error)),
        }
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Option<Bytes>> {
        let path = Path::from(name);
        match self.found(async { self.objects.get(&path).await?.bytes().await }.await).await {
            // In a folder, a single file can have the wrong owner.
            Err(Error::Denied { location, detail }) if self.folder.is_some() => {
                Err(Error::Denied { location, detail: format!("{name}: {detail}") })
            }
            result => result,
        }
    }

    /// As much of the range as the object has.
    pub(crate) async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>> {
        let path = Path::from(name);
        match self.found(self.objects.get_range(&path, range.clone()).await).await {
            // Stores refuse a range that begins after the end, each in its own way.
            Err(error @ Error::Failed { .. }) => match self.objects.head(&path).await {
                Ok(object) if object.size <= range.start => Ok(Some(Bytes::new())),
                _ => Err(error),
            },
            result => result,
        }
    }

    pub(crate) async fn exists(&self, name: &str) -> Result<bool> {
        let path = Path::from(name);
        match self.objects.head(&path).await {
            // The answer to a HEAD request has no body, and so gives no reason.
            Err(error) if matches!(failure::status(&error), Some(400 | 403)) => {
                Ok(self.optional(self.objects.get_range(&path, 0..1).await)?.is_some())
            }
            found => Ok(self.found(found).await?.is_some()),
        }
    }

    /// Keeps other users out of an archive's folder, and creates it if necessary.
    pub(crate) async fn make_private(&self) -> Result<()> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        let prepared = crate::task::blocking(move || private::prepare(&folder)).await;
        prepared.map_err(|error| failure::classify(&self.location, &error))
    }

    /// The object is stored even if this fails, as it does on a file system without owners.
    async fn hand_over(&self, name: &str) {
        let Some(folder) = self.folder.clone().filter(|_| owner::is_root()) else { return };
        let object = name.to_owned();
        if let Err(error) = crate::task::blocking(move || owner::hand_over(&folder, &object)).await
        {
            tracing::warn!(%error, object = name, "can't give a file to the owner of the archive");
        }
    }

    /// Uploads with a SHA-256 checksum, which the signature needs anyway, or else with MD5.
    async fn put_as(&self, name: &str, bytes: Bytes, mode: PutMode) -> object_store::Result<()> {
        let path = Path::from(name);
        let Some(basic) = &self.basic else {
            self.objects.put_opts(&path, bytes.into(), mode.into()).await?;
            self.hand_over(name).await;
            return Ok(());
        };
        if !self.needs_md5.load(Ordering::Relaxed) {
            match self.objects.put_opts(&path, bytes.clone().into(), mode.clone().into()).await {
                Err(error) if failure::may_be_unsupported(&error) => {}
                ended => return ended.map(drop),
            }
        }
        basic.put_opts(&path, bytes.into(), mode.into()).await?;
        self.needs_md5.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        self.check_mounted().await?;
        self.put_as(name, bytes, PutMode::Overwrite).await.map_err(|error| self.error(&error))
    }

    /// False if the object exists, possibly through an attempt of this call whose answer was lost.
    pub(crate) async fn create(&self, name: &str, bytes: Bytes) -> Result<bool> {
        if self.single_writer {
            if self.exists(name).await? {
                return Ok(false);
            }
            return self.put(name, bytes).await.map(|()| true);
        }
        self.check_mounted().await?;
        let mut pauses = CONFLICT_PAUSES_MS.into_iter().map(Duration::from_millis);
        loop {
            match self.put_as(name, bytes.clone(), PutMode::Create).await {
                Ok(()) => return Ok(true),
                Err(error) if failure::is_conflict(&error) => {
                    tokio::time::sleep(pauses.next().ok_or_else(|| self.error(&error))?).await;
                }
                Err(object_store::Error::AlreadyExists { .. }) => return Ok(false),
                Err(error) => return Err(failure::of_creation(&self.location, &error)),
            }
        }
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<()> {
        let objects = self.basic.as_ref().unwrap_or(&self.objects);
        self.optional(objects.delete(&Path::from(name)).await).map(drop)
    }

    /// The names of the objects and folders directly in a folder.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<String>> {
        let found = self.objects.list_with_delimiter(Some(&Path::from(folder))).await;
        let found = found.map_err(|error| self.error(&error))?;
        let mut paths: Vec<Path> =
            found.objects.into_iter().map(|object| object.location).collect();
        for folders in found.common_prefixes.chunks(LISTINGS_AT_ONCE) {
            let checks: Vec<_> = folders.iter().map(|path| self.is_deleted_chain(path)).collect();
            let deleted = join_all(checks).await;
            for (path, is_deleted) in folders.iter().zip(deleted) {
                if !is_deleted.map_err(|error| self.error(&error))? {
                    paths.push(path.clone());
                }
            }
        }
        Ok(paths.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    /// Servers that keep objects in real folders go on listing those when they are empty, some as
    /// objects of no size.
    async fn is_deleted_chain(&self, folder: &Path) -> object_store::Result<bool> {
        let is_chain = folder.as_ref().parse::<u64>().is_ok();
        if self.basic.is_none() || !is_chain {
            return Ok(false);
        }
        // A chain has an object at its top, which saves the long listing.
        let top = self.objects.list_with_delimiter(Some(folder)).await?;
        if top.objects.iter().any(|object| object.size > 0) {
            return Ok(false);
        }
        let mut objects = self.objects.list(Some(folder));
        while let Some(object) = objects.try_next().await? {
            if object.size > 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The highest number that names an object in a folder, or 0.
    pub(crate) async fn highest(&self, folder: &str) -> Result<u64> {
        let mut objects = self.objects.list(Some(&Path::from(folder)));
        let mut highest = 0;
        while let Some(object) = objects.try_next().await.map_err(|error| self.error(&error))? {
            let number = object.location.filename().and_then(|name| name.parse::<u64>().ok());
            highest = highest.max(number.unwrap_or(0));
        }
        Ok(highest)
    }

    pub(crate) async fn delete_folder(&self, folder: &str) -> Result<()> {
        // A listing would miss directories, and the temporary files of killed writers.
        if let Some(root) = &self.folder {
            return match tokio::fs::remove_dir_all(root.join(folder)).await {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(failure::classify(&self.location, &error))
                }
                _ => Ok(()),
            };
        }
        match (self.delete_all(&*self.objects, folder).await, &self.basic) {
            // Not every server deletes in bulk, and each refuses in its own way.
            (Err(Error::Failed { .. } | Error::Denied { .. }), Some(basic)) => {
                self.delete_all(&**basic, folder).await
            }
            (ended, _) => ended,
        }
    }

    async fn delete_all(&self, objects: &dyn ObjectStore, folder: &str) -> Result<()> {
        let paths = objects.list(Some(&Path::from(folder))).map_ok(|object| object.location);
        let mut deleted = objects.delete_stream(paths.boxed());
        while let Some(result) = deleted.next().await {
            self.optional(result)?;
        }
        Ok(())
    }

    /// Races creations of one object. A store that checks first and writes later lets several win.
    pub(crate) async fn check_atomic_creation(&self) -> Result<()> {
        // SeaweedFS makes each racer after the first wait for about two seconds. So the races are small, and
        // run at the same time.
        const RACES: usize = 8;
        const RACERS: u8 = 2;
        if self.single_writer {
            return Ok(());
        }
        let race = |_| async move {
            let name = format!("{}/race-{:016x}", layout::MARKS, rand::random::<u64>());
            let racers: Vec<_> = (0..RACERS).map(|i| self.create(&name, vec![i].into())).collect();
            let results: Result<Vec<bool>> = join_all(racers).await.into_iter().collect();
            let winners = results?.into_iter().filter(|&won| won).count();
            // An archiver that deletes no chains may lack the permission.
            if let Err(error) = self.delete(&name).await {
                tracing::warn!(%error, object = %name, "a test object stays in the archive");
            }
            Ok::<_, Error>(winners)
        };
        let races: Vec<_> = (0..RACES).map(race).collect();
        let winners: Result<Vec<usize>> = join_all(races).await.into_iter().collect();
        let most = winners?.into_iter().max().unwrap_or(0);
        // A single race may seem to have no winner, if the winner's answer was lost.
        if most != 1 {
            let detail = format!("{most} of {RACERS} simultaneous creations succeeded");
            return Err(Error::NotAtomic { location: self.location.to_string(), detail });
        }
        Ok(())
    }
}
