//! If the bystander fails for long, `quorate status` fails and names the place.

use anyhow::{Context as _, Result};
use serde::Deserialize;

use crate::{
    finding::Finding,
    world::{cluster::Cluster, commands},
};

/// The part of the command's output that can name a place.
#[derive(Debug, Deserialize)]
pub(super) struct Printed {
    #[serde(skip)]
    has_failed: bool,
    trouble: Vec<String>,
    alarms: Vec<Alarm>,
    nodes: Vec<Node>,
}

#[derive(Debug, Deserialize)]
struct Alarm {
    critical: bool,
    /// Without one, the alarm is about a whole node.
    group: Option<u32>,
}

#[derive(Debug, Deserialize)]
struct Node {
    error: Option<String>,
    out_of_service: Option<String>,
}

impl Printed {
    pub(super) async fn ask(site: &Cluster) -> Result<Self> {
        let ended = commands::output(site.cli(&["status", "--output", "json"])?).await?;
        let printed = serde_json::from_slice(&ended.stdout).with_context(|| {
            format!("reading `quorate status`: {}", String::from_utf8_lossy(&ended.stderr))
        })?;
        Ok(Self { has_failed: !ended.status.success(), ..printed })
    }

    /// The place is the group that doesn't serve, or a node.
    pub(super) fn check(&self, group: u32) -> Option<Finding> {
        let is_about = |alarm: &Alarm| alarm.critical && alarm.group.is_none_or(|own| own == group);
        let is_named = self.alarms.iter().any(is_about)
            || self.trouble.iter().any(|line| line.contains(&format!("group {group} ")))
            || self.nodes.iter().any(|node| node.error.is_some() || node.out_of_service.is_some());
        let shown = match (self.has_failed, is_named) {
            (true, true) => return None,
            (true, false) => format!("reports only {:?}", self.trouble),
            (false, _) => "exits with 0".to_owned(),
        };
        let what = format!("group {group} doesn't serve, but `quorate status` {shown}");
        Some(Finding { name: "status-silent", what })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_has_to_fail_and_to_name_the_right_place() {
        let text = r#"{"trouble": ["group 12 has no leader"], "nodes": [{"error": null}],
            "alarms": [{"critical": true, "group": 2}, {"critical": false}]}"#;
        let mut printed: Printed = serde_json::from_str(text).unwrap();
        assert!(printed.check(2).unwrap().what.ends_with("exits with 0"));
        printed.has_failed = true;
        assert_eq!(printed.check(2).or(printed.check(12)), None);
        assert!(printed.check(1).is_some());
        printed.nodes[0].error = Some("refused".into());
        assert_eq!(printed.check(1), None);
    }
}
