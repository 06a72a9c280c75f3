//! `quorate-node salvage`: serves the data of a stopped node whose cluster has lost its majority.
//!
//! The usual services answer, on a *blank node* in a scratch directory. That node belongs to no cluster: its core has
//! no members, so it never calls a peer, stands for election, commits an entry or proves an age. In place of its own
//! states it shows copies of the stopped node's.
//!
//! - `args`: the command line.
//! - `scratch`: the directory for everything that is written.
//! - `data`: makes the copies, and applies the Raft log to them.
//! - `port`: the listener, and the profile for clients.
//! - `report`: what the operator is told.

mod args;
mod data;
mod port;
mod report;
mod scratch;

use std::{fs, io, path::Path, sync::Arc};

use quorate_state_machine::types::ReadLevel;

pub use self::{
    args::{Address, Output, SalvageArgs},
    report::Report,
};
use self::{data::Data, port::Port, scratch::Scratch};
use super::{
    assembly::{Seams, Settings, assemble_showing, storage},
    compare, running_node,
};
use crate::{
    certificates,
    clock::SystemClock,
    config::{ClientCertificates, Config, Durability, Plaintext},
    connections::descriptors,
    join::startup::refused,
    log_store::GroupLog,
    membership::{
        identity::{self, Inspection},
        place,
    },
    observe::exit::{ExitCode, Fatal},
    peer::{grpc::GrpcTransport, options::PeerOptions, stats::PeerStats},
    replicas::FIRST,
    runtime::{Consensus, Edge},
    shutdown::Signals,
};

/// Takes a line about work that lasts.
pub type Progress<'a> = &'a dyn Fn(&str);

/// Serves the node's data until a signal arrives. Calls `serving` once clients can connect. Blocks its thread at times.
///
/// # Errors
/// [`Fatal`]. The node's data is unchanged in any case.
pub async fn run(
    config: Config,
    args: &SalvageArgs,
    edge: Edge,
    progress: Progress<'_>,
    serving: impl FnOnce(&Report),
) -> Result<(), Fatal> {
    descriptors::raise();
    let no_signals = |e: io::Error| {
        Fatal::new(ExitCode::Software, format!("can't install the signal handlers: {e}"))
    };
    let mut signals = Signals::listen().map_err(no_signals)?;
    let config = completed(config)?;
    // Before the change of user: only root may be able to read the key.
    let security = certificates::open(&config)?.clients;
    let authority = config.tls.ca.as_ref().map(fs::read).transpose();
    let authority = authority.map_err(|e| Fatal::new(ExitCode::Config, format!("tls.ca: {e}")))?;
    if let Some(user) = scratch::become_owner(&config.data_dir)? {
        progress(&format!("continuing as user {user}, who owns the data"));
    }
    let node = Inspection::begin(&config).map_err(refused)?;
    let scratch = Scratch::create(&config.data_dir, args.scratch_dir.as_deref(), node.node_uuid)?;

    let serve = async {
        let (settings, seams) = blank_node(&config, &scratch.path.join("blank"), edge).await?;
        // The original files may be on a volume that doesn't support direct reads.
        let options = settings.store.clone().direct(false);
        let data = Data::read(
            &config,
            node.store_id,
            (&scratch.path, &options),
            args.before_restore,
            progress,
        )
        .await?;
        let context = assemble_showing(settings, seams, Some(data.states.clone())).await?.context;
        for replica in context.replicas.local() {
            replica.end_tasks().await;
        }
        let differs = compare::refuse_what_differed(&config.data_dir).is_err();
        let mut salvaged = data.salvaged.clone();
        salvaged.values_mut().for_each(|group| group.differs = differs);
        if let Some(first) = salvaged.get_mut(&FIRST) {
            match context.access.salvaged_principals(&context) {
                Ok(principals) => first.principals = principals,
                Err(error) => {
                    progress(&format!("the principals can't be read: {}", error.0.message));
                    first.lacks_principals = true;
                }
            }
        }
        context.salvaged.get_or_init(|| salvaged);
        let secured = authority.is_some()
            || !config.auth.administrators.is_empty()
            || data.may_have_principals();
        let token = context.access.salvage(secured);

        let port = Port::open(&config, args.listen.as_ref(), secured).await?;
        let dir = scratch.path.join("client");
        let profile = port.write_profile(&dir, authority.as_deref(), token.as_deref());
        serving(&Report {
            node_id: config.node_id,
            cluster_id: config.cluster_id,
            endpoint: port.endpoint.clone(),
            profile: profile.map_err(|e| storage("the profile", e))?.display().to_string(),
            groups: report::groups(&data),
            absent: data.absent.iter().map(|id| id.0).collect(),
            damaged: report::damaged(&data),
            warnings: warnings(&data, differs),
        });
        Err(port.serve(&config, security, context).await)
    };
    let ended = tokio::select! {
        signal = signals.first() => return signal.map(drop).map_err(no_signals),
        ended = serve => ended,
    };
    ended.map_err(|fatal| scratch::explain_full_disk(fatal, &scratch.path))
}

/// The configuration with the node's place in its cluster, and with the settings of the port.
fn completed(config: Config) -> Result<Config, Fatal> {
    if identity::stored(&config.data_dir).map_err(refused)?.is_none() {
        let why = format!(
            "{} has no {}, so it is not the data directory of a node. Run this on a node whose \
             disk has survived",
            config.data_dir.display(),
            identity::FILE
        );
        return Err(Fatal::new(ExitCode::Config, why));
    }
    let mut config = match place::find(&config.data_dir, config.node_id).map_err(refused)? {
        Some(place) => place.complete(config),
        None => config,
    };
    // With TLS, every caller needs the token, and nothing else.
    config.listen.plaintext = Plaintext::Forbid;
    config.tls.client_certificates = ClientCertificates::Off;
    Ok(config)
}

/// Creates the files of a node that has never run, in `dir`.
async fn blank_node(
    config: &Config,
    dir: &Path,
    edge: Edge,
) -> Result<(Settings, Seams<GroupLog>), Fatal> {
    let mut config = Config { data_dir: dir.to_owned(), nodes: Vec::new(), ..config.clone() };
    // Nothing is ever appended to its Raft log.
    (config.log.segment_mb, config.log.durability) = (1, Durability::Fdatasync);
    let identity = identity::open(&config).map_err(refused)?;
    let log = running_node::open_log(&config, &identity).await?;
    let (peer_options, peer_stats) = (PeerOptions::default(), Arc::new(PeerStats::default()));
    let transport = GrpcTransport::new(peer_options.clone(), config.groups, peer_stats.clone());
    let seams = Seams {
        transport: Arc::new(transport),
        peer_stats,
        clock: Arc::new(SystemClock),
        archive: running_node::archive(&config, &identity, &edge),
        consensus: Consensus::default(),
        edge,
        log_of: Box::new({
            let store = log.clone();
            move |id| store.group(id.0)
        }),
        handler: |handler| handler,
    };
    let mut settings = running_node::settings(&config, &identity, &log, peer_options);
    settings.read_floor = ReadLevel::Eventual;
    // The core can't save a vote or an entry, whatever it is asked to do.
    log.close();
    Ok((settings, seams))
}

fn warnings(data: &Data, differs: bool) -> Vec<String> {
    let log = data.log_damage.iter().map(|why| {
        format!("the Raft log can't be read, so the groups end where they were last flushed: {why}")
    });
    let differed = differs.then(|| {
        "this node's data was found to differ from the other nodes'. Prefer another survivor, or an \
         archive"
            .to_owned()
    });
    let end = (data.lacks_log_end && data.log_damage.is_none()).then(|| {
        "the newest segments of the Raft log are missing, or the file that names them, so the groups \
         may lack their last records"
            .to_owned()
    });
    log.chain(end).chain(differed).collect()
}
