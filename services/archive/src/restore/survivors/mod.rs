//! The salvaged nodes of a lost cluster, and the logs that they supply.

mod node;

use std::collections::BTreeMap;

use futures::future::try_join_all;
use quorate_kit::{exit::Failure, options::Global};
use quorate_proto::{admin::v1::Principal, copy::v1 as copy, route::Layout};

use self::node::{Lack, Node, View};
use super::{
    RestoreArgs,
    archived::Archived,
    choice::{self, Offer, Source},
    label, names,
    plan::Log,
    target::Target,
};

/// Empty without `--survivors`.
#[derive(Default)]
pub(super) struct Survivors {
    pub groups: Vec<Group>,
    /// Some logs of a group have no source.
    pub lacks_groups: bool,
}

/// Where a group of the lost cluster is taken from.
pub(super) struct Group {
    pub number: u32,
    pub source: Source,
    /// If the source is an archive of only some logs: the survivor that supplies the others.
    pub others: Option<Source>,
    /// The survivor in either of the two.
    pub supplier: Option<Supplier>,
}

pub(super) struct Supplier {
    pub node: Node,
    pub end: copy::CutEnd,
    /// All of its logs.
    pub known: Vec<copy::KnownLog>,
    /// Only group 0 has any. `None`: they are damaged.
    pub principals: Option<Vec<Principal>>,
}

impl Survivors {
    /// Chooses each group's source. `logs` has those of the archive; where a survivor is chosen, its logs
    /// replace them.
    pub async fn survey(
        global: &Global,
        args: &RestoreArgs,
        target: &Target,
        archived: Option<&Archived>,
        logs: &mut BTreeMap<String, Log>,
        notes: &mut Vec<String>,
    ) -> Result<Self, Failure> {
        let patterns = args.export_patterns();
        let connecting = args.survivors.iter().map(|name| Node::connect(name, global, &patterns));
        let nodes = try_join_all(connecting).await?;
        let Some(newest) = nodes.iter().max_by_key(|node| node.layout.groups()) else {
            return Ok(Self::default());
        };
        check_identities(&nodes, target, archived)?;
        if let Some(node) = nodes.iter().find(|node| node.differs && !args.force) {
            let what = format!(
                "node {} has left service because its data differed from that of a majority, so it \
                 may have wrong records",
                node.id
            );
            return Err(Failure::refused(what)
                .advise("restore without it; if it has the only copy, add --force"));
        }
        let layout = last_layout(newest, &nodes, archived)?;

        let manifest = archived.map(|archived| archived.archive.manifest());
        let covered = |log: &Log| {
            manifest.is_some_and(|manifest| {
                let mut patterns = manifest.patterns.iter();
                patterns.any(|pattern| quorate_proto::patterns::selects(pattern, &log.info))
                    && !manifest.excludes(&log.info.name)
            })
        };
        let partial = manifest.is_some_and(|manifest| {
            !manifest.excluded.is_empty() || !manifest.patterns.iter().any(|pattern| pattern == "*")
        });
        let (mut groups, mut salvaged, mut lost) = (Vec::new(), Vec::new(), Vec::new());
        let (mut majority, mut doubtful) = (true, Vec::new());
        for number in 0..layout.groups() {
            let archive = archived.and_then(|archived| position(archived, layout, number));
            let (offers, mut views) = offers(&nodes, number, archive, notes).await?;
            majority &= choice::are_a_majority(&offers);
            let source = choice::choose(&offers, archive);
            if offers.is_empty() && (source.is_none() || partial) {
                lost.push(number.to_string());
            }
            let Some(source) = source else { continue };
            let others = choice::choose(&offers, None).filter(|_| partial && source.node.is_none());
            let supplier = others.unwrap_or(source).node.and_then(|id| views.remove(&id));
            let supplier = supplier.map(|(node, view)| {
                let View { end, mut logs, removals, known, principals, .. } = view;
                let proofs = offers.iter().map(|offer| offer.committed_index);
                let archive = archive.filter(|_| others.is_none()).map(|a| a.log_index);
                let confirmed = proofs.chain(archive).any(|index| index >= end.log_index);
                if !confirmed {
                    doubtful.push(number.to_string());
                    note_removals(removals, args, &mut logs, notes);
                }
                for (name, log) in logs {
                    // A replica from before a split also has the logs of the child.
                    if layout.group_of(&name) == number && (others.is_none() || !covered(&log)) {
                        let unconfirmed_from = log.unconfirmed_from.filter(|_| !confirmed);
                        salvaged.push((name, Log { unconfirmed_from, ..log }));
                    }
                }
                Supplier { node: node.clone(), end, known, principals }
            });
            groups.push(Group { number, source, others, supplier });
        }
        if majority && !args.force {
            return Err(Failure::refused(
                "the survivors are a majority of their cluster, which can recover without any loss",
            )
            .advise("stop salvage and start these nodes; if they can't be started, add --force"));
        }
        if !lost.is_empty() {
            let lost = format!("no survivor has the logs of group {}", lost.join(", "));
            if !args.force {
                return Err(Failure::refused(lost).advise(
                    "add another survivor or an archive, or restore the rest with --force",
                ));
            }
            notes.push(lost);
        }
        if groups.iter().any(|group| group.others.is_some()) {
            notes.push(
                "the archive has only some logs; the others come from a survivor that is behind it, \
                 so an atomic append to both kinds may be restored in part"
                    .to_owned(),
            );
        }
        if !doubtful.is_empty() {
            notes.push(format!(
                "the last entries of group {} may never have been committed. If one of them trims or \
                 deletes a log, those records are missing here; an archive alone still restores them",
                names::some_of(&doubtful)
            ));
        }
        let replaced = groups.iter().filter(|group| group.source.node.is_some());
        let replaced: Vec<u32> = replaced.map(|group| group.number).collect();
        logs.retain(|name, _| replaced.binary_search(&layout.group_of(name)).is_err());
        logs.extend(salvaged);
        Ok(Self { groups, lacks_groups: !lost.is_empty() })
    }

    /// The survivor with the latest principals. `None`: there is none, or the archive is ahead of it.
    pub fn of_principals(&self) -> Option<&Supplier> {
        let first = self.groups.first().filter(|group| group.number == 0)?;
        first.supplier.as_ref().filter(|_| first.source.node.is_some())
    }

    /// A hash of what the survivors supply. Nodes at the same position have the same logs.
    pub fn positions(&self) -> u64 {
        let positions = self.groups.iter().filter_map(|group| {
            let end = group.supplier.as_ref()?.end;
            Some([group.number.into(), end.term, end.log_index, group.others.is_some().into()])
        });
        label::hash(positions.flatten().map(u64::to_be_bytes))
    }
}

/// Names what is missing because of entries that may never have been committed.
fn note_removals(
    removals: Vec<copy::UnconfirmedRemoval>,
    args: &RestoreArgs,
    logs: &mut BTreeMap<String, Log>,
    notes: &mut Vec<String>,
) {
    let mut deleted = Vec::new();
    for removal in removals {
        if removal.deleted {
            deleted.extend(Some(removal.log).filter(|log| args.selects(log)));
        } else if let Some(log) = logs.get_mut(&removal.log) {
            log.unconfirmed_trim = Some(removal.from_offset..removal.to_offset);
        }
    }
    if !deleted.is_empty() {
        let names = names::some_of(&deleted);
        notes.push(format!("an entry that may never have been committed has deleted {names}"));
    }
}

fn check_identities(
    nodes: &[Node],
    target: &Target,
    archived: Option<&Archived>,
) -> Result<(), Failure> {
    for (at, node) in nodes.iter().enumerate() {
        if node.cluster_id != nodes[0].cluster_id
            || node.layout.initial() != nodes[0].layout.initial()
        {
            return Err(Failure::refused("the survivors belong to different clusters"));
        }
        if nodes[..at].iter().any(|other| other.id == node.id) {
            return Err(Failure::usage(format!("--survivors names node {} twice", node.id)));
        }
        let cluster: String = node.cluster_id.iter().map(|byte| format!("{byte:02x}")).collect();
        let is_foreign = |archived: &Archived| {
            let manifest = archived.archive.manifest();
            let chain = archived.round.0;
            manifest.cluster_of(chain) != cluster
                || manifest.groups_of(chain) != node.layout.initial()
        };
        if archived.is_some_and(is_foreign) {
            return Err(Failure::refused("the archive is of another cluster than the survivors"));
        }
        if node.cluster_id == target.cluster_id {
            return Err(Failure::refused("the target is the survivors' own cluster").advise(
                "create a new cluster, with another cluster id, and name it in --endpoints or \
                 --profile",
            ));
        }
    }
    Ok(())
}

/// The groups after all splits that any source knows of.
fn last_layout(
    newest: &Node,
    nodes: &[Node],
    archived: Option<&Archived>,
) -> Result<Layout, Failure> {
    let in_archive =
        archived.map_or(0, |archived| archived.point().header().positions.len() as u32);
    let layout = newest.layout.with_groups(in_archive.max(newest.layout.groups()));
    // An archive does not say whether one of its further groups is the heir of group 0.
    let is_unknown = layout != newest.layout && layout.heir() == 0;
    let differs =
        |node: &&Node| is_unknown || layout.with_groups(node.layout.groups()) != node.layout;
    match nodes.iter().find(differs) {
        None => Ok(layout),
        Some(Node { id, .. }) => {
            let what = format!("node {id} stopped before a split that the other sources have");
            Err(Failure::refused(what).advise("restore without it"))
        }
    }
}

/// The archive as a source of a group. The history of a group that was added later begins with that of its parent.
fn position(archived: &Archived, layout: Layout, group: u32) -> Option<Source> {
    let header = archived.point().header();
    let group = header.ancestor(layout, group);
    let copy::CutEnd { term, log_index, .. } = *header.positions.get(group as usize)?;
    Some(Source { node: None, term, log_index, missing_after_ms: header.current_ms_of(group)? })
}

/// What the survivors that count have of a group, and their views by node id.
async fn offers<'a>(
    nodes: &'a [Node],
    group: u32,
    archive: Option<Source>,
    notes: &mut Vec<String>,
) -> Result<(Vec<Offer>, BTreeMap<u64, (&'a Node, View)>), Failure> {
    let index = archive.map_or(0, |archive| archive.log_index);
    let all = try_join_all(nodes.iter().map(|node| node.view(group, index))).await?;
    let (mut offers, mut views) = (Vec::new(), BTreeMap::new());
    for (node, view) in nodes.iter().zip(all) {
        let mut view = match view {
            Ok(view) => view,
            Err(Lack::Absent) => continue,
            Err(Lack::Damaged) => {
                notes.push(format!("group {group} is damaged on node {}", node.id));
                continue;
            }
        };
        let salvaged = view.opened.salvaged.take().unwrap_or_default();
        let offer = Offer {
            node: node.id,
            term: view.end.term,
            log_index: view.end.log_index,
            committed_index: salvaged.committed_index,
            committed_ms: salvaged.committed_ms,
            voters: salvaged.voters,
            term_at_archive: view.opened.term_at_index,
            term_at_committed: None,
        };
        if archive.is_some_and(|archive| offer.contradicts(&archive)) {
            let id = node.id;
            notes.push(format!("group {group} of node {id} has another history than the archive"));
            continue;
        }
        offers.push(offer);
        views.insert(node.id, (node, view));
    }
    let committed = offers.iter().map(|offer| offer.committed_index).max().unwrap_or(0);
    for offer in &mut offers {
        offer.term_at_committed = views[&offer.node].0.term_at(group, committed).await?;
    }
    Ok((offers, views))
}
