//! Stops nodes as soon as the product allows it.

use anyhow::{Result, ensure};

use super::Operator;
use crate::world::commands;

pub(super) async fn all(operator: &Operator<'_>) -> Result<()> {
    for node in &operator.order {
        operator.restart(*node).await?;
    }
    Ok(())
}

pub(super) async fn drain(operator: &Operator<'_>) -> Result<()> {
    let drain = async |node| {
        let id = operator.site.id(node).await?.to_string();
        commands::run(operator.cli(&["node", "drain", &id])?).await
    };
    let nodes = [operator.order[0], operator.order[1]];
    let answers = futures::future::join_all(nodes.map(drain)).await;
    let mut drained = Vec::new();
    let mut refusals = Vec::new();
    for (node, mut answer) in nodes.into_iter().zip(answers) {
        // It may have been refused only because the leader changed.
        if answer.is_err() {
            answer = drain(node).await;
        }
        match answer {
            Ok(_) => drained.push(node),
            Err(why) => refusals.push(format!("{why:#}")),
        }
    }
    ensure!(!drained.is_empty(), "neither was drained: {}", refusals.join("; "));
    for node in &drained {
        operator.stop(*node).await?;
    }
    let appends = operator.check_appends("drained-but-needed").await;
    drained.into_iter().try_for_each(|node| operator.start(node))?;
    appends
}
