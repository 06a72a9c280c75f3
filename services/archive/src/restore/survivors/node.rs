//! One `quorate-node salvage` process.

use std::{collections::BTreeMap, path::Path};

use quorate_client::{Client, ErrorKind, copy::Export};
use quorate_kit::{exit::Failure, options::Global, profile, sdk};
use quorate_proto::{admin::v1::Principal, copy::v1 as copy, route::Layout};

use crate::{restore::plan::Log, store_args::printable};

#[derive(Clone)]
pub(in crate::restore) struct Node {
    pub id: u64,
    pub cluster_id: Vec<u8>,
    pub layout: Layout,
    /// It has left service because its data differed from that of a majority.
    pub differs: bool,
    /// As the user has named it.
    name: String,
    client: Client,
    patterns: Vec<String>,
}

/// All that a survivor has of a group, except for the batches.
pub(super) struct View {
    pub opened: copy::Opened,
    pub end: copy::CutEnd,
    pub logs: BTreeMap<String, Log>,
    /// What entries that may never have been committed have trimmed or deleted.
    pub removals: Vec<copy::UnconfirmedRemoval>,
    /// The logs, for an export that is to send nothing of them.
    pub known: Vec<copy::KnownLog>,
    /// Only group 0 has any. `None`: they are damaged.
    pub principals: Option<Vec<Principal>>,
}

/// Why a survivor can't supply a group.
pub(super) enum Lack {
    /// The group was on other nodes, or was added after this one had stopped.
    Absent,
    Damaged,
}

impl Node {
    /// Contacts the survivor that `name` names: a profile, or an address.
    pub(super) async fn connect(
        name: &str,
        global: &Global,
        patterns: &[String],
    ) -> Result<Self, Failure> {
        let client = sdk::client(&options(name, global)?)?;
        let (name, patterns) = (printable(name), patterns.to_vec());
        let node = Self {
            id: 0,
            cluster_id: Vec::new(),
            layout: Layout::new(1, 0),
            differs: false,
            name,
            client,
            patterns,
        };
        // Any group that is served will do. A group that doesn't exist ends the search.
        let mut group = 0;
        let opened = loop {
            match node.open(group, 0).await? {
                Ok(export) => break export.opened().clone(),
                Err(_) => group += 1,
            }
        };
        if opened.salvaged.is_none() {
            return Err(Failure::refused(format!("{} is a node of a running cluster", node.name))
                .advise("check the address; only if that cluster has lost its majority permanently, stop \
                     the node, and run quorate-node salvage with its configuration"));
        }
        let cluster_id = opened.cluster_id.to_vec();
        let differs = opened.salvaged.as_ref().is_some_and(|salvaged| salvaged.differs);
        Ok(Self { id: opened.node_id, cluster_id, layout: opened.layout(), differs, ..node })
    }

    pub fn failure(&self, error: quorate_client::Error) -> Failure {
        // The usual advice is about the target's options.
        let advice =
            "check that quorate-node salvage is running, and name the profile that it prints";
        Failure::from(error).at(format!("the survivor {}", self.name)).advise(advice)
    }

    async fn open(&self, group: u32, log_index: u64) -> Result<Result<Export, Lack>, Failure> {
        let open =
            copy::Open { group, patterns: self.patterns.clone(), log_index, ..Default::default() };
        match self.client.export(open, Vec::new()).await {
            Ok(export) => Ok(Ok(export)),
            Err(error) if error.kind() == ErrorKind::Corrupt => Ok(Err(Lack::Damaged)),
            // Every node has group 0.
            Err(error) if error.kind() == ErrorKind::Unsupported && group > 0 => {
                Ok(Err(Lack::Absent))
            }
            Err(error) => Err(self.failure(error)),
        }
    }

    /// The term of its entry at `log_index`, if it has one.
    pub(super) async fn term_at(&self, group: u32, log_index: u64) -> Result<Option<u64>, Failure> {
        Ok(self.open(group, log_index).await?.ok().and_then(|export| export.opened().term_at_index))
    }

    /// Its view of a group, with the term at `log_index`.
    pub(super) async fn view(
        &self,
        group: u32,
        log_index: u64,
    ) -> Result<Result<View, Lack>, Failure> {
        if group >= self.layout.groups() {
            return Ok(Err(Lack::Absent));
        }
        let mut export = match self.open(group, log_index).await? {
            Ok(export) => export,
            Err(lack) => return Ok(Err(lack)),
        };
        export.request(copy::Cut { without_batches: true });
        let (mut logs, mut known) = (BTreeMap::new(), Vec::new());
        let end = loop {
            let response = export.next().await.map_err(|error| self.failure(error))?;
            for change in response.changes {
                if let Some(state) = change.state {
                    let info = state.info.unwrap_or_default();
                    known.push(copy::KnownLog {
                        name: change.name.clone(),
                        incarnation: change.incarnation,
                        next_offset: info.next_offset,
                        fingerprint: state.fingerprint,
                        start_offset: info.start_offset,
                        lacks_rows: false,
                        ..Default::default()
                    });
                    let log = Log {
                        owner: state.owner,
                        next_claim: state.next_claim,
                        trimmed_on_request: state.trimmed_on_request,
                        salvaged: true,
                        ..Log::new(info)
                    };
                    logs.insert(change.name.clone(), log);
                }
                if let Some(log) = logs.get_mut(&change.name) {
                    log.cursors.extend(change.cursors);
                }
            }
            if let Some(end) = response.end {
                break end;
            }
        };
        let opened = export.opened().clone();
        for unconfirmed in opened.salvaged.iter().flat_map(|salvaged| &salvaged.unconfirmed) {
            if let Some(log) = logs.get_mut(&unconfirmed.log) {
                log.unconfirmed_from = Some(unconfirmed.from_offset);
            }
        }
        logs.values_mut().for_each(|log| log.epoch_floor = end.epoch_floor);
        let removals = opened.salvaged.iter().flat_map(|it| it.removals.clone()).collect();
        let intact = opened.salvaged.as_ref().filter(|salvaged| !salvaged.lacks_principals);
        let principals = intact.map(|salvaged| salvaged.principals.clone());
        Ok(Ok(View { opened, end, logs, removals, known, principals }))
    }

    /// Asks for the batches and rows of a group that are not `known`.
    pub async fn batches(&self, group: u32, known: Vec<copy::KnownLog>) -> Result<Export, Failure> {
        let open = copy::Open { group, patterns: self.patterns.clone(), ..Default::default() };
        let mut export = self.client.export(open, known).await.map_err(|e| self.failure(e))?;
        export.request(copy::Cut { without_batches: false });
        Ok(export)
    }
}

/// The options for a survivor's client. It belongs to another cluster than the global options, so it
/// must not get their credentials.
fn options(name: &str, global: &Global) -> Result<Global, Failure> {
    let anonymous = Global {
        given_endpoints: None,
        ca: None,
        certificate: None,
        key: None,
        token_file: None,
        profile: None,
        ..global.clone()
    };
    if !Path::new(name).is_file() {
        let endpoints = name.parse().map_err(|_| {
            Failure::usage(format!("--survivors: {name:?} is neither a file nor HOST:PORT"))
                .advise("name the profile that quorate-node salvage prints")
        })?;
        return Ok(Global { given_endpoints: Some(endpoints), ..anonymous });
    }
    let (options, _) = profile::complete(Global { profile: Some(name.into()), ..anonymous })?;
    if options.given_endpoints.is_none() || options.endpoints().len() != 1 {
        return Err(Failure::usage(format!(
            "--survivors: {name:?} must have exactly one endpoint"
        ))
        .advise("name the profile that quorate-node salvage prints"));
    }
    Ok(options)
}
