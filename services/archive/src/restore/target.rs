//! The cluster that is written to.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use quorate_client::{Client, Consistency, LogInfo, copy::LinkStatus};
use quorate_kit::{
    exit::Failure,
    listing::{Listing, unavailable},
    options::Global,
    sdk,
};
use quorate_proto::{
    copy::v1 as copy,
    patterns,
    route::{AUDIT_LOG, Layout},
    topics::Mark,
};

use super::{RestoreArgs, label::Label, names, plan::Log};
use crate::groups;

pub(super) struct Target {
    /// With the timeout of appends.
    pub client: Client,
    pub cluster_id: Vec<u8>,
    pub layout: Layout,
    /// At least those whose names the restore may want.
    pub logs: BTreeMap<String, LogInfo>,
    /// The links that the caller may see, once for each group.
    pub links: Vec<LinkStatus>,
    /// With `--group`, the term of that group if an earlier step has emptied it.
    pub emptied_in_term: Option<u64>,
    /// The unavailable groups. No pattern needs them, but a topic's further partitions may.
    missing_groups: Vec<u32>,
}

impl Target {
    /// Checks that the cluster can take copies, and lists its logs. The `lost` group will be empty.
    pub async fn inspect(
        global: &Global,
        args: &RestoreArgs,
        lost: Option<u32>,
    ) -> Result<Self, Failure> {
        let needs = |layout, group| lost != Some(group) && is_needed(layout, group, args);
        let client = sdk::client(global)?;
        let mut stems = Vec::new();
        for pattern in &args.logs {
            // A name that the pattern matches: the caller's permissions may cover no others.
            let example = format!("{}{}", args.prefix(), pattern.replace('*', "x"));
            names::check(&example)?;
            stems.push((format!("{}{}", args.prefix(), pattern.trim_end_matches('*')), example));
        }
        let example = &stems[0].1;
        let layout =
            groups::layout(&client, std::slice::from_ref(example)).await.map_err(failure)?;
        let needed: Vec<u32> = (0..layout.groups()).filter(|group| needs(layout, *group)).collect();
        let opened =
            try_join_all(needed.iter().map(|group| open(&client, *group, example))).await?;
        let first = opened.first().expect("every pattern can match in some group");

        let emptied = needed.iter().zip(&opened).find(|(group, _)| args.group == Some(**group));
        let emptied_in_term = emptied.map(|(_, opened)| opened.term);

        let mut stems: Vec<String> = stems.into_iter().map(|(stem, _)| stem).collect();
        if args.prefix().is_empty() && args.selects(AUDIT_LOG) {
            stems.push(names::AUDIT_PREFIX.to_owned());
        }
        // The rest of a partition's topic shows whether that will be whole.
        let topics = args.logs.iter().flat_map(|pattern| patterns::may_divide(pattern));
        stems.extend(topics.map(|topic| format!("{}{topic}", args.prefix())));
        // The schedule of a log without a tag begins with a brace.
        let untagged = stems.iter().filter(|stem| !stem.contains('}'));
        let schedules = untagged.map(|stem| format!("{{{stem}"));
        stems.extend(schedules.filter(|stem| names::is_valid(stem)).collect::<Vec<_>>());
        stems.sort_unstable();
        stems.dedup_by(|stem, shorter| stem.starts_with(shorter.as_str()));
        let mut logs = BTreeMap::new();
        let mut missing_groups = Vec::new();
        for stem in stems {
            let listed = Listing::of(&client, &stem, &Consistency::linearizable()).await;
            let mut listed = listed.map_err(failure)?;
            missing_groups.extend(&listed.missing_groups);
            listed.missing_groups.retain(|group| needs(first.layout(), *group));
            if !listed.missing_groups.is_empty() {
                let failure = unavailable(&listed.missing_groups, "nothing was restored");
                return Err(failure.at("the target cluster"));
            }
            logs.extend(listed.logs.into_iter().map(|log| (log.name.clone(), log)));
        }
        // The list only makes for an earlier refusal: the cluster itself protects its copies.
        let links = client.list_available_links(false).await;
        let links = links.map(|list| list.links).unwrap_or_default();
        let client = client.with_timeout(global.append_timeout());
        let layout = first.layout();
        Ok(Self {
            client,
            cluster_id: first.cluster_id.to_vec(),
            layout,
            logs,
            links,
            emptied_in_term,
            missing_groups,
        })
    }

    /// Checks the groups and permissions for the partitions that only their topic's name has selected.
    pub async fn check_partitions(&self, logs: &[Log], args: &RestoreArgs) -> Result<(), Failure> {
        let mut last_of_topic = BTreeMap::new();
        for log in logs.iter().filter(|log| !args.selects(&log.info.name)) {
            let group = self.layout.group_of(&log.name);
            if self.missing_groups.contains(&group) {
                return Err(unavailable(&[group], "nothing was restored").at("the target cluster"));
            }
            last_of_topic.insert(Mark::of(&log.info).map(|mark| mark.topic), &log.name);
        }
        for name in last_of_topic.into_values() {
            open(&self.client, self.layout.group_of(name), name).await?;
        }
        Ok(())
    }

    /// The label of an unfinished restore with these options from this archive.
    pub fn unfinished(&self, options: u64, archive: u64) -> Option<Label> {
        let mut labels = self.logs.values().filter_map(|log| Label::parse(&log.copying));
        labels.find(|label| (label.options, label.archive) == (options, archive))
    }
}

/// Opening an export needs the same permission as writing a copy, and changes nothing.
async fn open(client: &Client, group: u32, log: &str) -> Result<copy::Opened, Failure> {
    let open = copy::Open { group, patterns: vec![log.to_owned()], ..Default::default() };
    let export = client.export(open, Vec::new()).await.map_err(failure)?;
    if export.opened().salvaged.is_some() {
        return Err(Failure::refused("the target is a salvaged node, which can't be written to")
            .advise("name it in --survivors, and a new cluster in --endpoints or --profile"));
    }
    Ok(export.opened().clone())
}

/// Whether the restore may write to this group. The audit log gets another name, in any group.
fn is_needed(layout: Layout, group: u32, args: &RestoreArgs) -> bool {
    if let Some(only) = args.group {
        // Group 0 records the restore.
        return group == only || group == 0;
    }
    let may_hold = |pattern| layout.may_hold(group, &format!("{}{pattern}", args.prefix()));
    args.selects(AUDIT_LOG) || args.logs.iter().any(may_hold)
}

fn failure(error: quorate_client::Error) -> Failure {
    Failure::from(error).at("the target cluster")
}
