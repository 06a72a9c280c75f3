//! Opening and creating an archive, and reading and writing its objects.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use quorate_proto::{patterns, reserved::ARCHIVE_CURSOR_PREFIX};
use serde::{Deserialize, Serialize};

use crate::{
    Damage, Error, FIRST_FORMAT, FORMAT, Former, Result, Store,
    codec::{self, Unreadable},
    error::split_damage,
    layout, task,
};

/// What `archive.json` says.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The version of the stored format.
    pub format: u32,
    /// 32 random hexadecimal digits.
    pub id: String,
    /// The id of the archived cluster, in hexadecimal.
    pub cluster_id: String,
    /// The number of groups that the cluster was created with.
    pub groups: u32,
    /// The logs that are archived, sorted. They change only when they are extended to whole topics.
    pub patterns: Vec<String>,
    /// The patterns of the logs that are left out, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded: Vec<String>,
    /// The chains below this one get no more rounds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_chain: Option<u64>,
    /// The clusters that wrote earlier chains, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<Former>,
}

#[derive(Serialize, Deserialize)]
struct StoredManifest {
    #[serde(flatten)]
    manifest: Manifest,
    checksum: u32,
}

impl Manifest {
    /// The name of the archive's holding cursors and of its reports.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{ARCHIVE_CURSOR_PREFIX}{:.8}", self.id)
    }

    /// Whether this is the archive of that cluster.
    #[must_use]
    pub fn is_of(&self, cluster_id: &[u8]) -> bool {
        self.cluster_id == layout::hex(cluster_id)
    }

    /// Whether a pattern matches the log, and it isn't excluded.
    #[must_use]
    pub fn covers(&self, log: &str) -> bool {
        self.patterns.iter().any(|pattern| patterns::matches(pattern, log)) && !self.excludes(log)
    }

    /// Whether an extension to whole topics, or the end of an exclusion, can add this log.
    pub(crate) fn may_gain(&self, log: &str) -> bool {
        let mut topics = self.patterns.iter().flat_map(|pattern| patterns::may_divide(pattern));
        self.excludes(log) || topics.any(|topic| patterns::matches(&patterns::of_topic(topic), log))
    }

    fn checksum(&self) -> u32 {
        let Self { format, id, cluster_id, groups, patterns, excluded, first_chain, former } = self;
        let mut text = format!("{format} {id} {cluster_id} {groups} {}", patterns.join(" "));
        if !excluded.is_empty() || first_chain.is_some() || !former.is_empty() {
            text += &serde_json::to_string(&(excluded, first_chain, former))
                .expect("it has only text and numbers");
        }
        crc32c::crc32c(text.as_bytes())
    }

    pub(crate) fn encode(&self) -> Bytes {
        let stored = StoredManifest { manifest: self.clone(), checksum: self.checksum() };
        (serde_json::to_string_pretty(&stored).expect("it has only text and numbers") + "\n").into()
    }

    pub(crate) fn decode(json: &[u8]) -> Result<Self> {
        #[derive(Deserialize)]
        struct Version {
            format: u32,
        }
        match (serde_json::from_slice(json), serde_json::from_slice::<StoredManifest>(json)) {
            (Ok(Version { format }), _) if format > FORMAT => Err(Error::NewerFormat { format }),
            (_, Ok(stored)) if stored.checksum == stored.manifest.checksum() => Ok(stored.manifest),
            _ => {
                let problem = "it was changed, or belongs to another program";
                Err(Damage::new(layout::MANIFEST.to_owned(), problem, 0, None).into())
            }
        }
    }
}

/// An open archive. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Archive {
    pub(crate) store: Store,
    manifest: Arc<Manifest>,
}

/// A message that was read from an object.
pub(crate) struct Loaded<M> {
    pub(crate) message: M,
    pub(crate) hash: Bytes,
    pub(crate) stored_bytes: u64,
}

impl Archive {
    /// Opens an existing archive. Writes nothing.
    pub async fn open(store: Store) -> Result<Self> {
        let manifest = match read_manifest(&store, layout::MANIFEST).await? {
            Ok(manifest) => manifest,
            Err(damage) => match read_manifest(&store, layout::MANIFEST_COPY).await? {
                Ok(copy) => copy,
                Err(_) if damage.problem == Damage::MISSING => {
                    return Err(not_an_archive(
                        &store,
                        "it has no archive.json. Check the location",
                    ));
                }
                Err(_) => return Err(damage.into()),
            },
        };
        Ok(Self { store: store.with_archive(), manifest: Arc::new(manifest) })
    }

    /// Also opens an archive that has rounds but no intact manifest, for reading. Its ids are then
    /// empty.
    pub async fn open_damaged(store: Store) -> Result<Self> {
        let error = match Self::open(store.clone()).await {
            Err(error @ (Error::Damaged(_) | Error::NotAnArchive { .. })) => error,
            opened => return opened,
        };
        let manifest = Manifest { patterns: vec!["*".to_owned()], ..Manifest::default() };
        let archive = Self { store, manifest: Arc::new(manifest) };
        let chains = archive.chains().await;
        let has_rounds = chains.is_ok_and(|chains| chains.iter().any(|chain| chain.first_ms > 0));
        if has_rounds { Ok(archive) } else { Err(error) }
    }

    /// What is wrong with the manifest and its copy, which earlier releases didn't write.
    pub(crate) async fn manifest_damage(&self) -> Result<Vec<Damage>> {
        let original = read_manifest(&self.store, layout::MANIFEST).await?.err();
        let copy = read_manifest(&self.store, layout::MANIFEST_COPY).await?.err();
        Ok(original
            .into_iter()
            .chain(copy.filter(|copy| copy.problem != Damage::MISSING))
            .collect())
    }

    /// Opens an archive for writing, and creates it if the location is empty. Refuses the archive
    /// of other logs, and a store that would let two writers create the same object.
    /// An archive that has only a part of a topic in `patterns` is extended to all of it.
    pub async fn open_or_create(
        store: Store,
        cluster_id: &[u8],
        groups: u32,
        patterns: &[String],
    ) -> Result<Self> {
        let mut patterns = patterns.to_vec();
        patterns.sort();
        patterns.dedup();
        let (id, cluster_id) = (layout::hex(&rand::random::<[u8; 16]>()), layout::hex(cluster_id));
        let wanted = Manifest {
            format: FIRST_FORMAT,
            id,
            cluster_id,
            groups,
            patterns,
            ..Manifest::default()
        };

        // Listed first: whatever another archiver has written by then came after its manifest.
        let names = store.list("").await?;
        let is_new =
            !store.exists(layout::MANIFEST).await? && !store.exists(layout::MANIFEST_COPY).await?;
        if is_new {
            let is_foreign = |name: &&String| {
                !name.starts_with('.') && *name != layout::MARKS && *name != "lost+found"
            };
            if let Some(name) = names.iter().find(is_foreign) {
                let problem = format!(
                    "it has no archive.json, but contains {name:?}. Choose an empty folder or prefix"
                );
                return Err(not_an_archive(&store, &problem));
            }
            store.make_private().await?;
            store.check_atomic_creation().await?;
            store.create(layout::MANIFEST, wanted.encode()).await?;
        }
        let archive = Self::open(store).await?;
        let (found, location) = (archive.manifest(), archive.location().to_owned());
        if (&found.cluster_id, found.groups) != (&wanted.cluster_id, groups) {
            let archive = found.cluster_id.clone();
            return Err(Error::OtherCluster { location, archive, cluster: wanted.cluster_id });
        }
        let Some(mut patterns) = patterns::joined(&found.patterns, &wanted.patterns) else {
            return Err(Error::OtherPatterns { location, patterns: found.patterns.clone() });
        };
        if !is_new {
            archive.store.make_private().await?;
            archive.store.check_atomic_creation().await?;
        }
        if patterns::topics_in(&patterns) == patterns::topics_in(&found.patterns) {
            archive.repair_manifest().await?;
            return Ok(archive);
        }
        patterns.sort();
        let extended = Manifest { patterns, ..found.clone() };
        archive.replace_manifest(&extended).await
    }

    /// What the archive is a copy of.
    #[must_use]
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The absolute path or the URL, for people.
    #[must_use]
    pub fn location(&self) -> &str {
        self.store.location()
    }

    /// Fails if the disk of the archive's folder was unmounted. It makes no request to a bucket.
    pub async fn check_mounted(&self) -> Result<()> {
        self.store.check_mounted().await
    }

    /// The archive that is in this one's place by now.
    pub async fn reopen(&self) -> Result<Self> {
        Self::open(self.store.clone()).await
    }

    /// Fails if the archive was removed, unmounted or replaced since it was opened.
    pub(crate) async fn check_present(&self) -> Result<()> {
        if self.reopen().await?.manifest.id != self.manifest.id {
            return Err(not_an_archive(&self.store, "another one has replaced it. Start again"));
        }
        Ok(())
    }

    /// Reads an object other than data. `chain` and `round` are for the report of damage.
    pub(crate) async fn load<M: Message + Default + 'static>(
        &self,
        name: String,
        chain: u64,
        round: Option<u64>,
    ) -> Result<Loaded<M>> {
        let Some(object) = self.store.get(&name).await? else {
            return Err(Damage::new(name, Damage::MISSING, chain, round).into());
        };
        let stored_bytes = object.len() as u64;
        match task::blocking(move || codec::unseal(&object)).await {
            Ok((message, hash)) => Ok(Loaded { message, hash, stored_bytes }),
            Err(Unreadable::NewerFormat(format)) => Err(Error::NewerFormat { format }),
            Err(Unreadable::Damaged(problem)) => {
                Err(Damage::new(name, problem, chain, round).into())
            }
        }
    }

    /// Writes or replaces a small object.
    pub(crate) async fn save(&self, name: &str, message: &impl Message) -> Result<()> {
        self.store.put(name, codec::seal(message, FIRST_FORMAT).0).await
    }
}

async fn read_manifest(store: &Store, name: &str) -> Result<Result<Manifest, Damage>> {
    let Some(json) = store.get(name).await? else {
        return Ok(Err(Damage::new(name.to_owned(), Damage::MISSING, 0, None)));
    };
    let decoded = split_damage(Manifest::decode(&json))?;
    Ok(decoded.map_err(|damage| Damage { object: name.to_owned(), ..damage }))
}

fn not_an_archive(store: &Store, problem: &str) -> Error {
    Error::NotAnArchive { location: store.location().to_owned(), problem: problem.to_owned() }
}
