//! Finds the place of a node that joins by name. It asks the addresses in `join` in turn, until one
//! assigns it a place or it is clear that this node creates the cluster. Meanwhile
//! `super::introduction` answers callers.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    time::Duration,
};

use quorate_proto::admin::v1::JoinByNameRequest;
use tonic::Status;
use uuid::Uuid;

use super::{
    by_name::{Asked, ask},
    founder::{Answer, Waiting, creates},
    introduction::Introduction,
    invitations::Invitations,
};
use crate::{
    backoff::Backoff,
    certificates::{self, Security},
    config::{Config, Node},
    listen::{self, ReservedPorts},
    membership::{
        founding,
        identity::{self, IdentityError, Vacant},
        place::{self, Place},
        remembered,
    },
    observe::exit::{ExitCode, Fatal},
    runtime,
};

/// The pauses between rounds.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(2));

/// Time between log lines while the reason stays the same.
const REMIND: Duration = Duration::from_secs(60);

/// Where a node belongs.
pub(crate) struct Settled {
    /// With everything that the node needs.
    pub config: Config,
    /// Its certificates, if they have been read already.
    pub security: Option<Security>,
    /// Its place, if it has joined by its name.
    pub place: Option<Place>,
    /// Why it does not create the cluster of its configuration if there is none.
    pub creates: Result<(), String>,
}

impl Settled {
    fn at(place: Place, config: Config, security: Option<Security>) -> Self {
        let creates = place.creates().then_some(()).ok_or("it has to call this node".to_owned());
        Self { config: place.complete(config), security, place: Some(place), creates }
    }
}

pub(crate) fn refused(why: IdentityError) -> Fatal {
    Fatal::new(why.exit_code(), why.to_string())
}

/// Finds the node's place, and waits for it if necessary.
pub(crate) async fn settle(config: Config, refusal: fn() -> Status) -> Result<Settled, Fatal> {
    let (dir, configured) = (config.data_dir.clone(), config.node_id);
    let known = runtime::blocking(move || place::find(&dir, configured)).await.map_err(refused)?;
    if let Some(place) = known {
        if place.configured_id.is_some_and(|id| id > 0) {
            tracing::info!(node = place.node_id, configured, "this node was rebuilt with a new id");
        }
        return Ok(Settled::at(place, config, None));
    }
    let creates = founding::check(&config);
    if !config.joins_by_name() {
        // A node that lists others waits for them to refuse it. This one would wait forever.
        if let (Err(why), 1) = (&creates, config.nodes.len())
            && identity::stored(&config.data_dir).map_err(refused)?.is_none()
        {
            return Err(Fatal::new(ExitCode::Config, why));
        }
        return Ok(Settled { config, security: None, place: None, creates });
    }
    let dir = config.data_dir.clone();
    let vacant = runtime::blocking(move || Vacant::open(&dir)).await.map_err(refused)?;
    let mut security = certificates::open(&config)?;
    let place = wait(&config, &security, creates, refusal).await?;
    let (kept, dir) = (place.clone(), config.data_dir.clone());
    runtime::blocking(move || kept.keep(&dir)).await.map_err(refused)?;
    // The identity takes the lock again.
    drop(vacant);
    security.dialer = security.dialer.of(place.cluster_id);
    Ok(Settled::at(place, config, Some(security)))
}

/// Asks until it has a place, then closes all ports again.
async fn wait(
    config: &Config,
    security: &Security,
    may_create: Result<(), String>,
    refusal: fn() -> Status,
) -> Result<Place, Fatal> {
    let me = Waiting {
        name: config.name.clone().expect("invariant: a node that joins has a name"),
        nonce: Uuid::new_v4(),
        client: config.advertise_client().to_owned(),
        join: config.join.iter().cloned().collect(),
    };
    let ports = ReservedPorts::reserve(&config.listen, listen::BIND_TIMEOUT).await?;
    let introduction = Introduction::begin(&me, ports, security, refusal)?;
    tracing::info!(name = me.name, join = ?me.join, "this node has no data, and is asking to join");
    let place = search(config, security, &me, &introduction, may_create).await;
    introduction.end().await;
    Ok(place)
}

/// Asks for a place in `cluster`; nil: in any.
pub(crate) fn request(config: &Config, me: &Waiting, cluster: Uuid) -> JoinByNameRequest {
    let cluster = if cluster.is_nil() { Vec::new() } else { cluster.as_bytes().to_vec() };
    JoinByNameRequest {
        name: me.name.clone(),
        nonce: me.nonce.as_bytes().to_vec().into(),
        peer_address: config.advertise_peer().to_owned(),
        client_address: me.client.clone(),
        cluster_id: cluster.into(),
        ..JoinByNameRequest::default()
    }
}

async fn search(
    config: &Config,
    security: &Security,
    me: &Waiting,
    introduction: &Introduction,
    may_create: Result<(), String>,
) -> Place {
    let request = request(config, me, config.cluster_id);
    let mut addresses = config.join.clone();
    // If they can't be read, `may_create` says so.
    let remembered = remembered::read(config).unwrap_or_default().into_iter().map(|n| n.client);
    addresses.extend(remembered.filter(|at| may_create.is_err() && !config.join.contains(at)));
    let mut backoff = BACKOFF;
    let mut logged: Option<(String, runtime::Instant)> = None;
    loop {
        let mut answers = BTreeMap::new();
        for address in &addresses {
            let connector = security.dialer.connector(None);
            match ask(&security.dialer, connector, address, request.clone()).await {
                Asked::Place(place, _) => {
                    tracing::info!(
                        node = place.node_id,
                        cluster = %place.cluster_id,
                        "the cluster has given this node an id"
                    );
                    return place;
                }
                Asked::Verifying(why) => {
                    drop(answers.insert(address.clone(), Answer::NoPlace(why)))
                }
                Asked::Other(answer) => drop(answers.insert(address.clone(), answer)),
            }
        }
        let why = match may_create
            .clone()
            .and_then(|()| creates(me, &answers).map_err(|why| why.to_string()))
        {
            Ok(()) => return first(config),
            Err(why) => format!("no place in a cluster yet: {why}"),
        };
        // Only the seconds in it may have changed.
        let words: String = why.chars().filter(|c| !c.is_ascii_digit()).collect();
        if logged.as_ref().is_none_or(|(said, at)| *said != words || at.elapsed() >= REMIND) {
            tracing::info!("{why}");
            logged = Some((words, runtime::now()));
        }
        introduction.waits_for(why);
        runtime::sleep(backoff.next_pause()).await;
    }
}

/// The place of the node that creates the cluster. The others join it.
fn first(config: &Config) -> Place {
    let cluster_id = match config.cluster_id.is_nil() {
        true => Uuid::new_v4(),
        false => config.cluster_id,
    };
    tracing::info!(cluster = %cluster_id, "all nodes are waiting, so this one creates the cluster");
    let own = Node {
        id: 1,
        peer: config.advertise_peer().to_owned(),
        client: config.advertise_client().to_owned(),
    };
    Place {
        cluster_id,
        node_id: own.id,
        groups: config.groups,
        nodes: vec![own],
        past_members: BTreeSet::new(),
        configured_id: None,
        rebuilt_by_itself_ms: None,
    }
}

/// Removes what would permit creating the cluster again. Durable on return.
///
/// # Errors
/// The data directory can't be written.
pub fn note_cluster_exists(data_dir: &Path) -> io::Result<()> {
    // The list ends the permit of 0.7.0's `init`.
    Invitations::of(data_dir).begin_list()?;
    founding::use_up(data_dir)
}
