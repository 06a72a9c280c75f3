//! `quorate leaders`: which nodes lead, and in which zones they should be.

use std::collections::BTreeSet;

use quorate_kit::{
    exit::Failure,
    listing::unavailable,
    options::Global,
    output::{Align, Cell, Output, Style, Table},
    sdk,
};
use quorate_proto::groups::joined;
use serde::Serialize;

use super::{member, nodes};
use crate::args::{LeadersArgs, LeadersCommand};

#[derive(Serialize)]
struct Leader {
    group: u32,
    node: u64,
    /// `None`: not known.
    zone: Option<String>,
}

#[derive(Default, Serialize)]
struct Document {
    /// Zones where leaders should be, the best first.
    preferred: Vec<String>,
    leaders: Vec<Leader>,
    /// The groups without a majority.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing_groups: Vec<u32>,
}

/// Runs the command.
///
/// # Errors
/// The cluster refuses it, or a group has no leader.
pub async fn run(args: &LeadersArgs, global: &Global, output: Output) -> Result<(), Failure> {
    match &args.command {
        None | Some(LeadersCommand::Show(_)) => show(global, output).await,
        Some(LeadersCommand::Prefer(args)) => prefer(&args.zones, global, output).await,
    }
}

async fn show(global: &Global, output: Output) -> Result<(), Failure> {
    let mut document = Document::default();
    let answers = nodes::ask_all(&sdk::client(global)?).await;
    let known = joined(nodes::answered(&answers));
    for group in member::groups(global, output).await? {
        let known = known.iter().find(|known| known.number == group.number);
        let led = known.and_then(|known| {
            Some((known.leader?, known.reports.get(&known.leader?)?.members.clone()?))
        });
        // Waiting for a leader asks all nodes again, which is too slow for every group.
        let (node, members) = match led {
            Some(led) => led,
            None if known.is_some_and(|known| known.lacks_majority()) => {
                document.missing_groups.push(group.number);
                continue;
            }
            None => group.leader().await.map(|leader| (leader.id, leader.members))?,
        };
        // Only group 0 has them.
        document.preferred.extend(members.leaders_in);
        let own = members.nodes.into_iter().find(|member| member.node_id == node);
        let zone = own.map(|member| member.zone).filter(|zone| !zone.is_empty());
        document.leaders.push(Leader { group: group.number, node, zone });
    }
    output.answer(&document, || text(&document, output.color))?;
    match document.missing_groups.as_slice() {
        [] => Ok(()),
        missing => Err(unavailable(missing, "the list is incomplete")),
    }
}

fn text(Document { preferred, leaders, missing_groups }: &Document, color: bool) -> String {
    let mut table =
        Table::new(&[("GROUP", Align::Right), ("LEADER", Align::Right), ("ZONE", Align::Left)]);
    for Leader { group, node, zone } in leaders {
        let zone = match zone {
            None => "-".into(),
            Some(zone) if preferred.contains(zone) => Cell::styled(zone, Style::Good),
            Some(zone) => zone.into(),
        };
        table.row(vec![group.into(), node.into(), zone]);
    }
    let preferred = match preferred.is_empty() {
        true if missing_groups.contains(&0) => String::new(),
        true => "leaders may be in any zone\n".to_owned(),
        false => format!("preferred zones: {}\n", preferred.join(", ")),
    };
    table.render(color) + &preferred
}

async fn prefer(zones: &[String], global: &Global, output: Output) -> Result<(), Failure> {
    let groups = member::groups(global, output).await?;
    let first = groups.first().expect("invariant: the list of groups is not empty");
    first.prefer_leaders(zones).await?;
    let members = first.leader().await?.members.nodes;
    let known: BTreeSet<&str> = members.iter().map(|member| &*member.zone).collect();
    for zone in zones.iter().filter(|zone| !known.contains(zone.as_str())) {
        output.note(&format!("no node that answers is in {zone} (the setting `zone`)"));
    }
    output.answer(&serde_json::json!({ "preferred": zones }), || match zones.is_empty() {
        true => "leaders may be in any zone\n".to_owned(),
        false if zones.iter().all(|zone| !known.contains(zone.as_str())) => {
            format!("leaders stay where they are until a node in {} is up\n", zones.join(" or "))
        }
        false => format!("leaders will move to {} within seconds\n", zones.join(", or else ")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaders_and_their_zones() {
        let leader = |group, node, zone: Option<&str>| {
            let zone = zone.map(str::to_owned);
            Leader { group, node, zone }
        };
        let mut document = Document {
            preferred: vec!["eu-1".to_owned(), "eu-2".to_owned()],
            leaders: vec![leader(0, 3, Some("eu-1")), leader(1, 12, None)],
            missing_groups: Vec::new(),
        };
        let table = "GROUP  LEADER  ZONE\n    0       3  eu-1\n    1      12  -\n";
        assert_eq!(text(&document, false), format!("{table}preferred zones: eu-1, eu-2\n"));
        document.preferred.clear();
        assert_eq!(text(&document, false), format!("{table}leaders may be in any zone\n"));
    }
}
