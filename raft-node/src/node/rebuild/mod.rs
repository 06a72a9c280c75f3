//! `quorate-node rebuild`: discards the data of a stopped node, and gets it a new place in its
//! cluster. At its next start it is empty, and copies all data from the others.
//!
//! 1. Everything that can fail on this machine is prepared: the data directory, the ports, the certificate.
//! 2. The others are asked for the place. The leader refuses as long as there is no majority without this node that
//!    is up to date (`crate::api::join`), or a group has no other copy that is verified.
//!    In the same step as it gives a new id, the old one leaves.
//! 3. Only then is the old data moved or deleted (`crate::membership::given_up`).
//!
//! If it is interrupted, the command can be repeated: an id that was never used is replaced at once.
//!
//! - `automatic`: does this without a command, for a node whose data was proved to be wrong.
//! - `certificate`: a new one, if the present one names the old id.

pub(super) mod automatic;
mod certificate;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::PathBuf,
    time::Duration,
};

use quorate_tls::{UnixTime, material::date};
use uuid::Uuid;

use self::certificate::{NewCertificate, Staged};
use super::Fatal;
use crate::{
    certificates::{self, Security},
    config::Config,
    join::{
        by_name::{Asked, Certificate, ask},
        founder::{Answer, Waiting},
        introduction::Introduction,
        startup::{refused, request},
    },
    listen::{self, ReservedPorts},
    member::NodeId,
    membership::{
        given_up::{Fate, GivenUp, Stuck},
        identity::IdentityError,
        place::{self, Place},
        remembered,
    },
    observe::exit::ExitCode,
    runtime,
};

/// Timeout for the others to agree. They need a second after losing a leader.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Pause between rounds of requests.
const PAUSE: Duration = Duration::from_millis(500);

/// What was done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebuilt {
    /// The old id, if it is known.
    pub old: Option<NodeId>,
    /// The new one.
    pub new: NodeId,
    pub cluster: Uuid,
    /// Where the old data is, and how many bytes it has; `None` if there is none any more.
    pub old_data: Option<(PathBuf, u64)>,
}

impl fmt::Display for Rebuilt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.old {
            Some(old) => write!(f, "node {} takes the place of node {old}", self.new)?,
            None => write!(f, "this machine is node {} now", self.new)?,
        }
        write!(f, " in cluster {}", self.cluster)?;
        let Some((path, bytes)) = &self.old_data else { return Ok(()) };
        let (path, mib) = (path.display(), bytes.div_ceil(1 << 20));
        write!(f, ". The old data is in {path} ({mib} MiB)")
    }
}

fn stuck(why: Stuck) -> Fatal {
    match why {
        Stuck::Identity(why) => refused(why),
        Stuck::NoSpace { .. } => Fatal::new(ExitCode::Config, why.to_string()),
    }
}

/// Where the node was until now: its place, if it has one, and the configuration with it. What is
/// damaged is discarded anyway.
fn before(config: &Config) -> Result<Config, IdentityError> {
    match place::find(&config.data_dir, config.node_id) {
        Ok(Some(place)) => Ok(place.complete(config.clone())),
        Ok(None) | Err(IdentityError::Damaged { .. }) => Ok(config.clone()),
        Err(error) => Err(error),
    }
}

/// Who requested the rebuild.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// An operator, with the command.
    Operator,
    /// The node itself, at this time: milliseconds since the Unix epoch.
    Itself(u64),
}

/// Rebuilds the node with this configuration. `ask`: addresses of nodes that it may not know. `progress` is told why it has to wait.
///
/// # Errors
/// [`Fatal`]. Unless it says otherwise, nothing was changed.
pub async fn rebuild(
    config: &Config,
    ask: &[String],
    fate: Fate,
    cause: Cause,
    progress: impl Fn(&str),
) -> Result<Rebuilt, Fatal> {
    let (configured, asked) = (config.node_id, config.clone());
    let (config, data) = runtime::blocking(move || {
        let before = before(&asked)?;
        let data = GivenUp::open(&before, fate)?;
        Ok::<_, Stuck>((before, data))
    })
    .await
    .map_err(stuck)?;
    let security = certificates::open(&config)?;
    let certificate = NewCertificate::prepare(&config, &security)?;
    let old = certificate.as_ref().map(|certificate| certificate.old);
    let old = old.or((config.node_id > 0).then_some(config.node_id));
    let me = Waiting {
        name: config.name.clone().unwrap_or_else(|| format!("node-{configured}")),
        nonce: certificate.as_ref().map_or_else(Uuid::new_v4, NewCertificate::nonce),
        client: config.advertise_client().to_owned(),
        // So that no other node mistakes this one for an empty node and creates a cluster.
        join: BTreeSet::new(),
    };
    let ports = ReservedPorts::reserve(&config.listen, listen::BIND_TIMEOUT).await?;
    let introduction = Introduction::begin(&me, ports, &security, super::not_joined)?;
    let mut request = request(&config, &me, config.cluster_id);
    request.rebuild = true;
    request.old_node_id = old.unwrap_or_default();
    request.certificate_request =
        certificate.as_ref().map(NewCertificate::request).unwrap_or_default();
    let others = others(&config, ask, &progress);
    let found = search(&security, &others, &request, &progress).await;
    introduction.end().await;
    let (place, issued) = found?;

    let rebuilt_by_itself_ms = match cause {
        Cause::Operator => None,
        Cause::Itself(at_ms) => Some(at_ms),
    };
    let place = Place { configured_id: Some(configured), rebuilt_by_itself_ms, ..place };
    let (new, cluster, bytes) = (place.node_id, place.cluster_id, data.bytes);
    let moved = runtime::blocking(move || {
        let today = date(UnixTime::now().as_secs().try_into().unwrap_or_default());
        let (today, _) = today.split_once(' ').unwrap_or((today.as_str(), ""));
        let staged = certificate
            .map(|certificate| certificate.stage(&config, &place, issued))
            .transpose()?;
        let old = data.replace_with(&place, today)?;
        staged.map(Staged::install).transpose()?;
        // The node may not be allowed to write next to its configuration.
        let config = Config { cluster_id: place.cluster_id, ..config };
        Ok::<_, IdentityError>((old, remembered::keep(&config, place.nodes)))
    });
    let (old_data, remembered) = moved.await.map_err(|why| {
        let message = format!(
            "the cluster has given this node the id {new}, but this machine is not ready for it: {why}. \
             Correct that, and repeat the command"
        );
        Fatal::new(ExitCode::Io, message)
    })?;
    if let Err(why) = remembered {
        progress(&format!("none is remembered, so another rebuild may need --ask ({why})"));
    }
    Ok(Rebuilt { old, new, cluster, old_data: old_data.map(|path| (path, bytes)) })
}

/// Where other nodes of the cluster serve clients.
fn others(config: &Config, ask: &[String], progress: impl Fn(&str)) -> BTreeSet<String> {
    let remembered = remembered::read(config).inspect_err(|why| progress(&why.to_string()));
    let remembered = remembered.unwrap_or_default();
    let listed = config.others().chain(&remembered).map(|node| &node.client).chain(ask);
    let own = config.advertise_client();
    listed.chain(&config.join).filter(|address| *address != own).cloned().collect()
}

/// Asks for a place until there is one or the timeout expires.
async fn search(
    security: &Security,
    others: &BTreeSet<String>,
    request: &quorate_proto::admin::v1::JoinByNameRequest,
    progress: impl Fn(&str),
) -> Result<(Place, Option<Certificate>), Fatal> {
    let mut began = runtime::now();
    let mut said = String::new();
    loop {
        let mut reasons: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        let mut is_verifying = false;
        for address in others {
            let connector = security.dialer.connector(None);
            let why = match ask(&security.dialer, connector, address, request.clone()).await {
                Asked::Place(place, certificate) => return Ok((place, certificate)),
                Asked::Verifying(why) => {
                    is_verifying = true;
                    why
                }
                Asked::Other(Answer::NoPlace(why)) => why,
                // It has passed the request on, to this machine.
                Asked::Other(Answer::Waiting(there))
                    if there.nonce.as_bytes()[..] == request.nonce =>
                {
                    "it still considers this node the leader".to_owned()
                }
                Asked::Other(Answer::Waiting(_)) => "it is in no cluster either".to_owned(),
            };
            reasons.entry(why).or_default().push(address);
        }
        let reasons = reasons.iter().map(|(why, from)| format!("{}: {why}", from.join(", ")));
        let why = reasons.collect::<Vec<_>>().join("; ");
        if is_verifying {
            began = runtime::now();
        }
        if began.elapsed() >= TIMEOUT || others.is_empty() {
            let none = "this node knows no other: name one with --ask HOST:PORT";
            let why = if others.is_empty() { none } else { &*why };
            return Err(Fatal::new(
                ExitCode::NotYet,
                format!(
                    "the other nodes don't let this one be rebuilt, and its data was not touched \
                     ({why}). Also, a majority of the cluster has to run and be up to date \
                     without this node, because its data is discarded"
                ),
            ));
        }
        if why != said {
            progress(&why);
            said = why;
        }
        runtime::sleep(PAUSE).await;
    }
}
