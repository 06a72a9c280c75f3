//! `quorate-node --grant-admin`: the way back into a cluster whose administrators are all lost.
//!
//! The command leaves a request in the data directory. At its next start, the node makes the change
//! as soon as it can commit one, and removes the request. Nobody can ask for this over the network,
//! and whoever can write to the disk of a node controls the cluster anyway. Until then the token
//! can read from this node, so that its records can be saved without a majority.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use quorate_proto::admin::v1::{TransferLeaderRequest, admin_service_client::AdminServiceClient};
use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName, Rule, Token},
    command::AccessChange,
    limits::MAX_TOKENS,
    types::{GroupId, TimestampMs},
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tonic::Request as Call;

use super::{
    super::{context::Deadline, errors::ApiError},
    Authorized, Context, Credentials, audit, revocation,
    table::Table,
};
use crate::{connections::dial::Dialer, durable, membership::identity, raft::group::Role, runtime};

/// Inside the data directory.
const FILE: &str = "grant-admin.json";

/// How long the request and its token are valid. A copy of the data directory may bring back a
/// request that was fulfilled.
const VALID_MS: u64 = 24 * 3_600_000;

/// Timeout for connecting to the leader, and for a change.
const CONNECT: Duration = Duration::from_secs(1);
const CHANGE: Duration = Duration::from_secs(10);

/// Pause between steps.
const PAUSE: Duration = Duration::from_millis(500);

/// Time between log lines about what is missing. A normal start takes less.
const REMIND: Duration = Duration::from_secs(15);

/// What the command asks of the node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Request {
    principal: PrincipalName,
    /// SHA-256 of the token that the command printed.
    token: [u8; 32],
    expires_ms: u64,
    /// The node has stopped working on it.
    #[serde(skip)]
    over: Arc<AtomicBool>,
}

/// Asks for a new administrator at the next start of the node with this data directory. Returns a
/// token for it.
///
/// # Errors
/// No node has this data directory, or it can't be written.
pub fn prepare(data_dir: &Path, principal: PrincipalName, now_ms: u64) -> io::Result<String> {
    let owner = fs::metadata(data_dir.join(identity::FILE))?;
    let token = token(rand::random());
    let request = Request {
        principal,
        token: Sha256::digest(&token).into(),
        expires_ms: now_ms.saturating_add(VALID_MS),
        over: Arc::default(),
    };
    let path = data_dir.join(FILE);
    durable::replace(&path, &serde_json::to_vec(&request)?)?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
    // An administrator of the machine may run this for a node of another user.
    if fs::metadata(&path)?.uid() != owner.uid() {
        chown(&path, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(token)
}

/// The form that clients know (`quorate_client::AccessToken`).
pub(super) fn token(random: [u8; 32]) -> String {
    let sum = crc32c::crc32c(&random).to_be_bytes();
    format!("qrt_{}", URL_SAFE_NO_PAD.encode([&random[..], &sum].concat()))
}

/// The request in this file, if there is one.
fn read(path: &Path) -> io::Result<Option<Request>> {
    let found = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        found => found?,
    };
    let owner = fs::metadata(path.parent().expect("a file is in a directory"))?.uid();
    if !found.is_file() || found.mode() & 0o022 != 0 || ![owner, 0].contains(&found.uid()) {
        return Err(io::Error::other("users other than the node's can write it"));
    }
    Ok(Some(serde_json::from_slice(&fs::read(path)?)?))
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)?;
    durable::sync_dir(path.parent().expect("a file is in a directory"))
}

impl Request {
    /// Whether a call presents the request's token before it expires.
    pub(super) fn is_shown(&self, credentials: &Credentials, now_ms: u64) -> bool {
        credentials.has_token(self.token) && now_ms < self.expires_ms
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.over.load(Ordering::Acquire)
    }

    fn is_fulfilled(&self, table: &Table) -> bool {
        let principal = table.principals.get(&self.principal);
        principal.is_some_and(|principal| {
            principal.is_administrator()
                && principal.tokens.iter().any(|token| token.hash == self.token)
        })
    }

    /// The principal as it was, with all rights and the new token.
    fn administrator(&self, old: Option<&Principal>, now_ms: u64) -> Principal {
        let mut new = old.cloned().unwrap_or_default();
        let all = Rule { actions: [Action::Admin].into_iter().collect(), logs: Logs::All };
        new.rules = vec![all];
        new.tokens.retain(|token| token.expires.0 > now_ms);
        if new.tokens.len() == MAX_TOKENS {
            new.tokens.remove(0);
        }
        new.tokens.push(Token {
            hash: self.token,
            expires: TimestampMs(self.expires_ms),
            issued: None,
            login: None,
        });
        new
    }
}

/// One step towards the change. Returns true when it is made.
async fn step(context: &Context, dialer: &Dialer, request: &Request) -> Result<bool, ApiError> {
    let table = context.access.table(context)?;
    if request.is_fulfilled(&table) {
        return Ok(true);
    }
    let group = context.replicas.first().group();
    if group.role() != Role::Leader {
        lead(context, dialer).await?;
        return Ok(false);
    }
    let now_ms = context.access.clock.wall_ms();
    let old = table.principals.get(&request.principal);
    let new = request.administrator(old, now_ms);
    let changes = vec![(request.principal.clone(), Some(new))];
    let by = format!("quorate-node --grant-admin on node {}", context.node_id);
    let by = audit::Author::named(&by);
    let cutoffs = revocation::of_predecessors(context, &table, &changes)?;
    let change = AccessChange {
        expected: table.revision,
        revision: None,
        enforced: table.enforced,
        node_secret: rand::random(),
        audit: Some(audit::record(by, None, &table, &changes, &cutoffs, table.enforced, now_ms)?),
        changes: revocation::rows(&table, &changes, &cutoffs, now_ms)?,
    };
    let command = Authorized { command: change.into(), answer: Some, line: None };
    context.execute(GroupId(0), command, Deadline::within(CHANGE)).await?;
    Ok(false)
}

/// Makes this node the leader of group 0, because no other node would make a change that no caller
/// is allowed to request.
async fn lead(context: &Context, dialer: &Dialer) -> Result<(), ApiError> {
    let unavailable = |why: String| ApiError::of(quorate_proto::v1::ErrorKind::Unavailable, why);
    let leader = context.replicas.first().group().leader();
    let leader = leader.ok_or_else(|| unavailable("group 0 has no leader".to_owned()))?;
    let channel = dialer.channel(&leader.client_address, CONNECT);
    let channel = channel.map_err(|why| unavailable(why.to_string()))?;
    let mut call = Call::new(TransferLeaderRequest { group: 0, to: context.node_id });
    call.set_timeout(CHANGE);
    context.access.sign(context, &mut call);
    let answer = AdminServiceClient::new(channel).transfer_leader(call).await;
    answer.map(drop).map_err(|status| unavailable(status.message().to_owned()))
}

/// Fulfils the request in the data directory, if there is one.
pub async fn fulfil(context: Arc<Context>, data_dir: PathBuf, dialer: Dialer) {
    let path = data_dir.join(FILE);
    let request = match read(&path) {
        Ok(None) => return,
        Ok(Some(request)) => request,
        Err(error) => {
            tracing::error!(file = %path.display(), %error, "--grant-admin is ignored");
            return;
        }
    };
    context.access.granted.get_or_init(|| request.clone());
    let (name, mut logged) = (&request.principal, runtime::now());
    while !context.stop.is_cancelled() {
        if request.expires_ms <= context.access.clock.wall_ms() {
            tracing::error!(%name, "--grant-admin was called too long ago: repeat it");
            break;
        }
        match step(&context, &dialer, &request).await {
            Ok(true) => {
                tracing::warn!(%name, "--grant-admin: this principal is an administrator now");
                break;
            }
            Ok(false) => {}
            Err(error) if logged.elapsed() >= REMIND => {
                let why = &error.0.message;
                tracing::warn!(%name, "--grant-admin has to wait: {why}");
                logged = runtime::now();
            }
            Err(_) => {}
        }
        runtime::sleep(PAUSE).await;
    }
    request.over.store(true, Ordering::Release);
    if !context.stop.is_cancelled()
        && let Err(error) = remove(&path)
    {
        tracing::error!(file = %path.display(), %error, "remove this file");
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::AccessToken;

    use super::*;

    fn name() -> PrincipalName {
        PrincipalName::new("alice").unwrap()
    }

    #[test]
    fn a_request_is_for_the_node_of_this_directory_and_nobody_else_can_write_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        assert!(prepare(dir.path(), name(), 1000).is_err(), "no node has run here");
        assert!(read(&path).unwrap().is_none());
        fs::write(dir.path().join(identity::FILE), "").unwrap();
        let shown: AccessToken = prepare(dir.path(), name(), 1000).unwrap().parse().unwrap();
        let request = read(&path).unwrap().expect("a request");
        assert_eq!((&request.principal, request.token), (&name(), shown.sha256()));
        assert!(!fs::read_to_string(&path).unwrap().contains(shown.secret()));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o620)).unwrap();
        assert!(read(&path).is_err());
        remove(&path).unwrap();
        std::os::unix::fs::symlink("elsewhere", &path).unwrap();
        assert!(read(&path).is_err());
    }

    #[test]
    fn a_principal_keeps_its_limits_and_valid_tokens() {
        let request =
            Request { principal: name(), token: [9; 32], expires_ms: 5000, over: Arc::default() };
        let token = |hash: u8, expires| Token {
            hash: [hash; 32],
            expires: TimestampMs(expires),
            issued: None,
            login: None,
        };
        let mut old = Principal::default();
        old.quotas.appends_per_s = Some(7);
        old.tokens = (0..MAX_TOKENS as u8).map(|n| token(n, 2000)).collect();
        let new = request.administrator(Some(&old), 1000);
        assert!(new.is_administrator());
        assert_eq!((new.quotas, new.tokens.len()), (old.quotas, MAX_TOKENS));
        assert_eq!(new.tokens.last(), Some(&token(9, 5000)));
        assert_eq!(request.administrator(Some(&old), 3000).tokens, [token(9, 5000)]);
    }
}
