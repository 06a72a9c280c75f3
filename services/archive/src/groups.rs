//! A cluster's groups, some of which may be unavailable.

use futures::future::{Either, select};
use quorate_archive::format::MissingGroup;
use quorate_client::{Client, Error};
use quorate_kit::output::units;
use quorate_proto::{copy::v1::Open, route::Layout};

/// The cluster's groups. An export tells them if group 0 has a majority. A list of links needs none.
pub async fn layout(client: &Client, patterns: &[String]) -> Result<Layout, Error> {
    let exported = Box::pin(async {
        let open = Open { patterns: patterns.to_vec(), ..Open::default() };
        Ok::<_, Error>(client.export(open, Vec::new()).await?.opened().layout())
    });
    let listed = Box::pin(async {
        // The export goes first, because a list may come from a node that has missed a split.
        tokio::time::sleep(client.timeout() / 10).await;
        let list = client.list_available_links(false).await?;
        Ok::<_, Error>(Layout::new(list.groups, list.splits).with_heir(list.heir))
    });
    match select(exported, listed).await {
        Either::Left((result, _)) => result,
        Either::Right((Ok(layout), _)) => Ok(layout),
        Either::Right((Err(_), exported)) => exported.await,
    }
}

/// The groups without a cut.
#[derive(Clone, Debug)]
pub struct Missing {
    pub layout: Layout,
    /// Sorted.
    pub groups: Vec<u32>,
}

impl Default for Missing {
    fn default() -> Self {
        Self { layout: Layout::new(1, 0), groups: Vec::new() }
    }
}

impl Missing {
    pub fn has_log(&self, name: &str) -> bool {
        self.groups.contains(&self.layout.group_of(name))
    }

    /// The missing groups that may have a log that matches.
    pub fn selected_by(&self, patterns: &[String]) -> Vec<u32> {
        let is_selected =
            |group: &u32| patterns.iter().any(|pattern| self.layout.may_hold(*group, pattern));
        self.groups.iter().copied().filter(is_selected).collect()
    }
}

/// The first of these logs, and the number of the others.
pub fn name_logs(logs: &[String]) -> String {
    const SHOWN: usize = 5;
    let names: Vec<String> = logs.iter().take(SHOWN).map(|log| format!("{log:?}")).collect();
    match logs.len() {
        1 => format!("log {}", names[0]),
        0..=SHOWN => format!("logs {}", names.join(", ")),
        all => format!("logs {} and {} more", names.join(", "), all - SHOWN),
    }
}

/// What a round has of a group that it lacks.
pub fn describe(missing: &MissingGroup) -> String {
    if !missing.unreadable_logs.is_empty() {
        let age = match missing.current_ms {
            0 => "may be absent from this chain".to_owned(),
            ms => format!("may be as old as {}", units::timestamp(ms)),
        };
        return format!(
            "{} had records without an intact copy, and {age}. The other logs of group {} are \
             current, so atomic steps across them may be incomplete",
            name_logs(&missing.unreadable_logs),
            missing.group
        );
    }
    let logs = match missing.current_ms {
        0 => "this chain has none of its logs".to_owned(),
        ms => format!("its logs are as of {}", units::timestamp(ms)),
    };
    format!("group {} was unavailable, so {logs}", missing.group)
}
