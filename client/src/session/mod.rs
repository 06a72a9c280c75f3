//! Sessions: reads that include the session's own writes and never go back in time, on any replica.
//!
//! - `frontier` (no I/O): the newest positions that a session has seen
//! - `token` (no I/O): the same as text, for cookies and messages

mod frontier;
mod token;

use std::{
    fmt,
    str::FromStr,
    sync::{Arc, Mutex, MutexGuard},
};

pub use token::BadSession;

use futures::future::BoxFuture;

use crate::{
    append::{AppendOptions, Appended, IntoBatch},
    bookmark::Bookmark,
    client::Client,
    consistency::{Consistency, Level},
    errors::{Error, ErrorKind, Result},
    logs::{LogInfo, ReadHeader},
    position::Position,
    reader::Read,
    table::Table,
    tailer::Tail,
};
use frontier::{Frontier, Needs, Seen};

/// Everything that a session has seen, as a value that you can pass on. Its text form has less than
/// 4 KB, so it fits into a cookie or a message header. A session that continues with it
/// ([`Client::resume_session`], [`Session::join`]) sees at least as much.
///
/// A token contains names of logs and positions, but no secrets. It is not signed; nodes refuse
/// invalid positions with [`ErrorKind::BadPosition`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionToken(Frontier);

impl fmt::Display for SessionToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&token::encode(&self.0))
    }
}

impl FromStr for SessionToken {
    type Err = BadSession;

    fn from_str(text: &str) -> Result<Self, BadSession> {
        token::decode(text).map(Self)
    }
}

/// A consistent view for one user: each read includes everything that the session has appended and
/// read before, in all logs, whichever replica answers. Clones are the same session.
///
/// Reads are [`Level::Eventual`] by default, so every replica can serve them, and a replica that is
/// behind waits until it has caught up. Two sessions know nothing of each other. To make the
/// appends of one visible to the other, pass on its [`SessionToken`]:
///
/// ```no_run
/// # use quorate_client::{Client, SessionToken};
/// # async fn edit_and_show(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let session = client.session();
/// session.append("profile", ["Ada"]).await?;
/// let cookie = session.token().to_string();
///
/// // The next request may reach another web server and another replica.
/// let token: SessionToken = cookie.parse()?;
/// let session = client.resume_session(&token);
/// let newest = session.read("profile").last(1).open().await?.collect().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Session {
    client: Client,
    seen: Arc<Mutex<Frontier>>,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("seen", &*self.seen()).finish_non_exhaustive()
    }
}

impl Client {
    /// Starts a session that has seen nothing yet.
    #[must_use]
    pub fn session(&self) -> Session {
        Session { client: self.clone(), seen: Arc::default() }
    }

    /// Starts a session that continues where another one was, perhaps in another process.
    #[must_use]
    pub fn resume_session(&self, token: &SessionToken) -> Session {
        let session = self.session();
        session.join(token);
        session
    }
}

impl Session {
    fn seen(&self) -> MutexGuard<'_, Frontier> {
        self.seen.lock().expect("nothing panics while holding it")
    }

    /// Returns what the session has seen so far.
    #[must_use]
    pub fn token(&self) -> SessionToken {
        SessionToken(self.seen().clone())
    }

    /// Adds what another session has seen. From now on, reads of this session include that, too.
    pub fn join(&self, token: &SessionToken) {
        self.seen().join(&token.0);
    }

    /// Forgets a log that was deleted. Call it before you read a new log of the same name:
    /// otherwise the reads are refused, because the session requires records that don't exist any
    /// more. What the session has seen of other logs stays.
    pub fn forget(&self, log: &str) {
        self.seen().forget(log);
    }

    /// Adds an append that was not made through the session, for example by a
    /// [`Producer`](crate::Producer).
    pub fn observe(&self, log: &str, appended: &Appended) {
        if let Some(stamp) = &appended.stamp {
            let seen = Seen {
                group: stamp.group,
                log_index: stamp.log_index,
                incarnation: appended.incarnation,
                position: appended.position.clone(),
            };
            self.seen().observe(log, seen);
        }
    }

    /// Appends records like [`Client::append`]. Later reads of the session include them.
    ///
    /// # Errors
    /// The same as [`Client::append`].
    pub async fn append(&self, log: &str, records: impl IntoBatch) -> Result<Appended> {
        let appended = self.client.append(log, records).await?;
        self.observe(log, &appended);
        Ok(appended)
    }

    /// Appends records under conditions, like [`Client::append_with`]. Later reads of the session
    /// include them.
    ///
    /// # Errors
    /// The same as [`Client::append_with`].
    pub async fn append_with(
        &self,
        log: &str,
        batch: impl IntoBatch,
        options: &AppendOptions,
    ) -> Result<Appended> {
        let appended = self.client.append_with(log, batch, options).await?;
        self.observe(log, &appended);
        Ok(appended)
    }

    /// Reads a log like [`Client::read`], from any replica. The answer includes everything that the
    /// session has seen.
    pub fn read(&self, log: &str) -> Read {
        self.client.read(log).consistency(Consistency::eventual()).within(self)
    }

    /// Follows a log like [`Client::tail`], from any replica. The first state includes everything
    /// that the session has seen.
    pub fn tail(&self, log: &str) -> Tail {
        self.client.tail(log).consistency(Consistency::eventual()).within(self)
    }

    /// Returns a handle to a table like [`Client::table`]. Its reads include everything that the
    /// session has seen, and later reads of the session include its reads and writes.
    #[must_use]
    pub fn table(&self, name: &str) -> Table {
        self.client.table(name).within(self)
    }

    /// Describes a log like [`Client::describe_log`]. The answer includes everything that the
    /// session has seen.
    ///
    /// # Errors
    /// The same as [`Client::describe_log`], and [`BadPosition`](ErrorKind::BadPosition) if a log
    /// that the session has seen was deleted ([`Self::forget`]).
    pub async fn describe_log(
        &self,
        name: &str,
        consistency: &Consistency,
    ) -> Result<(LogInfo, ReadHeader)> {
        let mut reading = Reading::new(Some(self), name, consistency);
        loop {
            match self.client.describe_log(name, reading.required()).await {
                Ok((info, header)) => {
                    reading.answered(&header);
                    return Ok((info, header));
                }
                Err(error) => reading.refused(error).await?,
            }
        }
    }

    /// Adds the state of an answer about `log`.
    pub(crate) fn saw(&self, log: &str, header: &ReadHeader) {
        let seen = Seen {
            group: header.group,
            log_index: header.applied_index,
            incarnation: header.incarnation,
            position: Position::from_bytes(header.position.clone()),
        };
        self.seen().observe(log, seen);
    }

    /// Adds a later point of a tail of `log`, which began with `header`.
    pub(crate) fn reached(&self, log: &str, header: &ReadHeader, at: (u64, Position)) {
        let ((log_index, position), incarnation) = (at, header.incarnation);
        self.seen().observe(log, Seen { group: header.group, log_index, incarnation, position });
    }

    /// Whether the log was deleted since the session has seen it. There may be a new one of the
    /// same name.
    async fn is_deleted(&self, log: &str, seen: &Seen) -> Result<bool> {
        if seen.incarnation == 0 {
            // A point of the group and not of a log, so no log was deleted.
            return Ok(false);
        }
        match self.client.describe_log(log, &Consistency::linearizable()).await {
            Ok((info, _)) => Ok(info.incarnation != seen.incarnation),
            Err(error) if error.kind() == ErrorKind::LogNotFound => Ok(true),
            Err(error) => Err(error),
        }
    }
}

/// The consistency that a read requires, within a session or not.
pub(crate) struct Reading<'a> {
    session: Option<&'a Session>,
    log: &'a str,
    /// The requested consistency, with what the session has seen of this log.
    own: Consistency,
    /// What the session has seen of other logs.
    foreign: Vec<(String, Seen)>,
    /// Those of the other logs that were deleted, with their groups.
    deleted: Vec<(String, u32)>,
    required: Consistency,
}

impl<'a> Reading<'a> {
    pub(crate) fn new(session: Option<&'a Session>, log: &'a str, requested: &Consistency) -> Self {
        let Needs { own, foreign, linearizable } =
            session.map(|s| s.seen().needs(log)).unwrap_or_default();
        let own = own.into_iter().fold(requested.clone(), Consistency::at_least);
        let own = if linearizable { own.with_level(Level::Linearizable) } else { own };
        let seen = foreign.iter().map(|(_, seen)| seen.position.clone());
        let required = seen.fold(own.clone(), Consistency::at_least);
        Self { session, log, own, foreign, deleted: Vec::new(), required }
    }

    /// The consistency to request.
    pub(crate) fn required(&self) -> &Consistency {
        &self.required
    }

    /// Adds the answer to the session.
    pub(crate) fn answered(&self, header: &ReadHeader) {
        let Some(session) = self.session else { return };
        session.saw(self.log, header);
        // Only now, and only logs of this group: this answer includes everything that was seen in
        // them. Before, it must not be forgotten.
        for (log, _) in self.deleted.iter().filter(|(_, group)| *group == header.group) {
            session.seen().forget(log);
        }
    }

    /// The same requirement in a form that a linked site can check. The level includes what was seen
    /// in other logs, and the incarnation shows whether this log has lost records since.
    fn at_any_site(&self, session: &Session) -> Consistency {
        let required = self.own.clone().with_level(Level::Linearizable);
        let incarnation = session.seen().incarnation(self.log);
        match incarnation.filter(|_| required.required_bookmark().is_none()) {
            Some(incarnation) => required.bookmark(Bookmark { incarnation, next_offset: 0 }),
            None => required,
        }
    }

    /// Handles a refusal: `Ok` if the read is worth another attempt with [`Self::required`], else the
    /// error.
    pub(crate) fn refused(&mut self, error: Error) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let foreign = std::mem::take(&mut self.foreign);
            let Some(session) = self.session else { return Err(error) };
            if let Some(header) = error.read_header() {
                // The session has seen a state without the log, and must not go back from there either.
                let (log_index, position) = (header.applied_index, header.position.clone());
                let position = Position::from_bytes(position);
                let (group, incarnation) = (header.group, header.incarnation);
                session.seen().reached(self.log, Seen { group, log_index, incarnation, position });
            }
            if error.kind() == ErrorKind::BadPosition && session.client.follows_sites() {
                let required = self.at_any_site(session);
                let is_new = required != self.required;
                self.required = required;
                return if is_new { Ok(()) } else { Err(error) };
            }
            if error.kind() != ErrorKind::BadPosition || foreign.is_empty() {
                return Err(error);
            }
            // Another log that the session has seen may have been deleted. A linearizable read then
            // does the same: it includes everything that was seen before, without naming a position.
            let mut required = self.own.clone().with_level(Level::Linearizable);
            for (log, seen) in foreign {
                if session.is_deleted(&log, &seen).await? {
                    self.deleted.push((log, seen.group));
                } else {
                    required = required.at_least(seen.position);
                }
            }
            self.required = required;
            if self.deleted.is_empty() { Err(error) } else { Ok(()) }
        })
    }
}
