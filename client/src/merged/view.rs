//! Opening a view, reading it and writing through it.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use tokio::sync::watch;

use super::{
    context::{MAX_SITES, is_site_name},
    follow::Shared,
    rebuild::Logs,
    seen::{Draft, Seen},
    state::State,
};
use crate::{
    append::Appended,
    client::Client,
    errors::{Effect, Error, ErrorKind, Result},
    runtime,
};

/// Describes a view; from [`Client::merged`].
#[derive(Clone)]
#[must_use = "nothing is followed before `open` or `start`"]
pub struct Merged {
    client: Client,
    name: String,
    sites: BTreeSet<String>,
    own_site: Option<String>,
    saved: Option<Bytes>,
}

impl Client {
    /// Describes a [merged view](crate::merged) of the logs `SITE/NAME` of 1 to [`MAX_SITES`] sites.
    pub fn merged<S: Into<String>>(
        &self,
        name: &str,
        sites: impl IntoIterator<Item = S>,
    ) -> Merged {
        let (name, sites) = (name.to_owned(), sites.into_iter().map(Into::into).collect());
        Merged { client: self.clone(), name, sites, own_site: None, saved: None }
    }
}

impl Merged {
    /// Sets the site of the client's cluster, whose log gets the view's writes and must exist. Default: read-only.
    pub fn writing_at(self, site: &str) -> Self {
        Self { own_site: Some(site.to_owned()), ..self }
    }

    /// Continues from the result of [`View::save`], at any site. Sites can be added, but not removed.
    pub fn resume(self, saved: impl Into<Bytes>) -> Self {
        Self { saved: Some(saved.into()), ..self }
    }

    /// Starts the view and waits until it is [ready](View::ready).
    ///
    /// # Errors
    /// Those of [`Self::start`] and [`View::ready`].
    pub async fn open(self) -> Result<View> {
        let view = self.start()?;
        view.ready().await?;
        Ok(view)
    }

    /// Starts the view without waiting, which also works offline. Its age is unknown until it has caught up.
    ///
    /// # Errors
    /// [`Invalid`](ErrorKind::Invalid) if the sites are not valid, or the saved view is damaged or doesn't match.
    pub fn start(self) -> Result<View> {
        let Self { client, name, sites, own_site, saved } = self;
        if !(1..=MAX_SITES).contains(&sites.len()) {
            let message = format!("a view has 1 to {MAX_SITES} sites, not {}", sites.len());
            return Err(Error::over_limit("MAX_SITES", MAX_SITES as u64, message));
        }
        if let Some(site) = sites.iter().find(|site| !is_site_name(site)) {
            let rule = "a site's name has 1 to 64 ASCII letters, digits, '.', '_' or '-'";
            return Err(Error::invalid(format!("{site:?} is not valid: {rule}")));
        }
        let state = saved.map_or_else(|| Ok(State::new(&name)), |saved| State::resume(&saved))?;
        if state.name != name {
            return Err(Error::invalid(format!(
                "the saved view is {:?}, not {name:?}",
                state.name
            )));
        }
        if let Some(site) = own_site.iter().chain(state.logs.keys()).find(|s| !sites.contains(*s)) {
            return Err(Error::invalid(format!(
                "the view's sites {sites:?} must include {site:?}"
            )));
        }
        let (sender, shared) = watch::channel(Shared::new(state, sites.len()));
        let logs = Logs {
            client: client.detached(),
            name: name.clone(),
            sites: sites.into_iter().collect(),
            own_site: own_site.clone(),
        };
        runtime::spawn(async move {
            tokio::select! {
                error = logs.run(&sender) => sender.send_modify(|shared| shared.failure = Some(error)),
                () = sender.closed() => {}
            }
        });
        let own_log = own_site.as_ref().map(|site| format!("{site}/{name}"));
        Ok(View { client, name, own: own_site.zip(own_log), shared })
    }
}

/// The merged logs of several sites, in memory. Clones share it, and it stops when the last one is dropped.
///
/// Reads never wait, and writes need only the local site. The view rides out outages, but it stops permanently if one of
/// its logs is deleted, created again, or trimmed past what it has read. All calls then return that error.
/// It follows a log across a promotion. If that has lost records, the view reads all logs again.
#[derive(Clone)]
pub struct View {
    client: Client,
    name: String,
    /// The site to which it writes, and that site's log.
    own: Option<(String, String)>,
    shared: watch::Receiver<Shared>,
}

impl View {
    /// Waits until the view has read what this cluster has of each log. Logs of other sites may be missing or stale.
    ///
    /// # Errors
    /// The view has stopped, or the cluster did not answer within the client's timeout.
    pub async fn ready(&self) -> Result<()> {
        let check = |shared: &Shared| {
            let results = || shared.tails.iter().map(|tail| tail.caught_up.clone());
            results().flatten().find(Result::is_err).or_else(|| results().collect())
        };
        self.until(|| self.read(check)).await?
    }

    /// Returns the versions of a key.
    ///
    /// # Errors
    /// The view has stopped.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Seen> {
        let (view, key) = (self.name.clone(), Bytes::copy_from_slice(key.as_ref()));
        let ((siblings, context), age) = self.read(|all| (all.state.get(&key), all.age()))?;
        Ok(Seen { view, key, siblings, context, age })
    }

    /// Waits, without a time limit, until the versions of a key or their age meet a condition.
    ///
    /// # Errors
    /// The view has stopped.
    pub async fn wait_for(
        &self,
        key: impl AsRef<[u8]>,
        mut condition: impl FnMut(&Seen) -> bool,
    ) -> Result<Seen> {
        let key = key.as_ref();
        self.until(|| Ok(Some(self.get(key)?).filter(&mut condition))).await
    }

    /// Returns the keys that have a value in some sibling, sorted.
    ///
    /// # Errors
    /// The view has stopped.
    pub fn keys(&self) -> Result<Vec<Bytes>> {
        self.read(|shared| shared.state.keys())
    }

    /// Returns the proven age: the view has every write that any site acknowledged longer ago. It grows while a site is
    /// unreachable. `None` (unknown) until every log exists here and has proven an age.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.shared.borrow().age()
    }

    /// Returns the view's state for [`Merged::resume`]. A resumed view doesn't need the records that it includes.
    ///
    /// # Errors
    /// The view has stopped.
    pub fn save(&self) -> Result<Bytes> {
        Ok(self.read(|shared| shared.state.clone())?.save())
    }

    /// Returns the log to which the view writes, or `None` if it is read-only.
    #[must_use]
    pub fn own_log(&self) -> Option<&str> {
        self.own.as_ref().map(|(_, log)| log.as_str())
    }

    /// Replaces the siblings in `seen` with a value, and returns when the view includes the write.
    ///
    /// # Errors
    /// - [`Invalid`](ErrorKind::Invalid) if the view is read-only, or if `seen` is of another key or view
    /// - those of [`Client::append`]
    /// - with [`Effect::Applied`]: the write is in the log, but the view has stopped or did not get it in time
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
        seen: &Seen,
    ) -> Result<Appended> {
        self.write(key.as_ref(), Some(value.into()), seen).await
    }

    /// Like [`Self::put`], with a deletion instead of a value. Concurrent writes remain as its siblings.
    ///
    /// # Errors
    /// The same as [`Self::put`].
    pub async fn delete(&self, key: impl AsRef<[u8]>, seen: &Seen) -> Result<Appended> {
        self.write(key.as_ref(), None, seen).await
    }

    async fn write(&self, key: &[u8], value: Option<Bytes>, seen: &Seen) -> Result<Appended> {
        let Some((site, log)) = &self.own else {
            return Err(Error::invalid("the view is read-only; open it with `writing_at`"));
        };
        if seen.key != key || seen.view != self.name {
            return Err(Error::invalid("`seen` must come from `get` of the same key and view"));
        }
        self.read(|_| ())?;
        let write = Draft { key: seen.key.clone(), value, context: seen.context.to_string() };
        let appended = self.client.append(log, write).await?;
        let included = |shared: &Shared| {
            let log = shared.state.logs.get(site)?;
            (log.incarnation == appended.incarnation && log.next_offset >= appended.next_offset)
                .then_some(())
        };
        let late = "the write was appended, but the view did not receive it in time";
        runtime::timeout(self.client.timeout(), self.until(|| self.read(included)))
            .await
            .unwrap_or_else(|| Err(Error::deadline(Effect::Applied, late)))
            .map_err(|error| error.with_effect(Effect::Applied))?;
        Ok(appended)
    }

    fn read<T>(&self, read: impl FnOnce(&Shared) -> T) -> Result<T> {
        let shared = self.shared.borrow();
        shared.failure.clone().map_or_else(|| Ok(read(&shared)), Err)
    }

    /// Repeats `check` after each change, without holding the lock, until it has a result.
    async fn until<T>(&self, mut check: impl FnMut() -> Result<Option<T>>) -> Result<T> {
        let mut changes = self.shared.clone();
        loop {
            if let Some(found) = check()? {
                return Ok(found);
            }
            let ended = |_| Error::of(ErrorKind::ShuttingDown, "the view's runtime has shut down");
            changes.changed().await.map_err(ended)?;
        }
    }
}
