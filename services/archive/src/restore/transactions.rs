//! Whether a restore can tear Kafka's transactions, and where to find those that it may have torn.

use quorate_client::Client;
use quorate_kit::{
    output::Output,
    transactions::{Coverage, Doubtful, Search, tables},
};
use quorate_proto::{kafka::TRANSACTION_LOG_PREFIX, route::AUDIT_LOG};

use super::{
    RestoreArgs,
    archived::Archived,
    plan::{Log, Plan},
    target::Target,
    topics,
};

/// A restore that can tear transactions.
pub(super) struct Exposure {
    /// Has the restored partitions' cursors.
    search: Search,
    /// The gateways' tables in the target. Empty: it doesn't have those of the source.
    tables: Vec<String>,
    coverage: Coverage,
    /// Every restored log has all that was acknowledged before this time.
    since_ms: u64,
    /// The source shows that transactions were used shortly before.
    is_in_use: bool,
}

impl Exposure {
    /// `None`: the restore tears nothing, or nothing shows that the source had transactions.
    pub fn of(plan: &Plan, args: &RestoreArgs, target: &Target) -> Option<Self> {
        let mut search = Search::default();
        for log in &plan.logs {
            log.cursors.iter().for_each(|cursor| search.add_cursor(&log.name, cursor));
        }
        // A staging log outlasts its producer's last transaction by minutes.
        let is_staging =
            |name: &str| name.starts_with(TRANSACTION_LOG_PREFIX) && name.contains("}/");
        let is_in_use = search.has_commits() || source_logs(plan).any(is_staging);
        let since_ms = complete_until_ms(plan);
        let keeps_names = args.prefix().is_empty();
        let is_of_target = |archived: &Archived| {
            let manifest = archived.archive.manifest();
            manifest.is_of(&target.cluster_id)
                && manifest.cluster_of(archived.round.0) == manifest.cluster_id
        };
        let is_in_place = keeps_names && plan.archived.as_ref().is_some_and(is_of_target);
        let is_partition = |log: &Log| topics::id_of(&log.info).is_some();

        let coverage = if args.group.is_some() {
            // The archive may lack the tables of the lost group.
            Coverage::BegunBefore(if supplies_tables(plan) { since_ms } else { 0 })
        } else if restores_tables(plan, args) {
            // The gateways finish decided commits, and abort the other transactions.
            if !is_in_use || keeps_names && args.selects("*") && is_one_moment(plan) {
                return None;
            }
            Coverage::BegunBefore(since_ms)
        } else if is_in_place && (search.has_commits() || plan.logs.iter().any(is_partition)) {
            let replaces_table =
                plan.logs.iter().any(|log| log.name.starts_with(TRANSACTION_LOG_PREFIX));
            if replaces_table { Coverage::BegunBefore(since_ms) } else { Coverage::All }
        } else if search.has_commits() || is_in_use && !is_one_moment(plan) {
            Coverage::Cursors
        } else {
            return None;
        };
        let tables = if coverage == Coverage::Cursors { Vec::new() } else { tables(args.prefix()) };
        Some(Self { search, tables, coverage, since_ms, is_in_use })
    }

    /// For a group that is restored in place, and has everything from before `since_ms`.
    pub fn of_group(since_ms: u64) -> Self {
        Self {
            search: Search::default(),
            tables: tables(""),
            coverage: Coverage::BegunBefore(since_ms),
            since_ms,
            is_in_use: false,
        }
    }

    /// For the plan.
    pub fn note(&self) -> Option<String> {
        let note = "the last Kafka transactions may be incomplete, or be repeated by their applications; the \
                    result names those that can be found";
        self.is_in_use.then(|| note.to_owned())
    }

    /// After the logs have been written. `None`: nothing shows that transactions are used.
    pub async fn doubtful(mut self, target: &Client, output: Output) -> Option<Doubtful> {
        self.search.add_tables(target, &self.tables, self.since_ms).await;
        self.search.finish(self.coverage, self.is_in_use, output)
    }
}

/// The names of the source's logs, including those that are not restored.
fn source_logs(plan: &Plan) -> impl Iterator<Item = &str> {
    let archived = plan.archived.iter().flat_map(|archived| archived.point().logs());
    let suppliers = plan.survivors.groups.iter().filter_map(|group| group.supplier.as_ref());
    let salvaged = suppliers.flat_map(|supplier| &supplier.known).map(|log| log.name.as_str());
    let planned = plan.logs.iter().map(|log| log.info.name.as_str());
    archived.map(|log| log.info.name.as_str()).chain(salvaged).chain(planned)
}

/// Whether a table that the source lacks did not exist, and the others have all their rows.
fn supplies_tables(plan: &Plan) -> bool {
    let names = tables("");
    let is_covered = match &plan.archived {
        _ if !plan.survivors.groups.is_empty() => !plan.survivors.lacks_groups,
        Some(archived) => names.iter().all(|name| archived.archive.manifest().covers(name)),
        None => false,
    };
    let is_damaged =
        |log: &Log| (log.lacks_rows || log.has_losses()) && names.contains(&log.info.name);
    is_covered
        && !plan.logs.iter().any(is_damaged)
        && plan.archived.iter().all(|archived| archived.lost_rounds.is_empty())
}

/// Whether the target gets all of the gateways' tables.
fn restores_tables(plan: &Plan, args: &RestoreArgs) -> bool {
    let names = tables("");
    let is_planned = |name: &str| plan.logs.iter().any(|log| log.info.name == name);
    let mut existing = source_logs(plan).filter(|name| names.iter().any(|table| table == name));
    supplies_tables(plan) && names.iter().all(|name| args.selects(name)) && existing.all(is_planned)
}

/// Whether the logs and their cursors are one view of one Raft group.
fn is_one_moment(plan: &Plan) -> bool {
    let mut logs = plan.logs.iter().filter(|log| log.info.name != AUDIT_LOG).peekable();
    let group = logs.peek().map(|log| log.info.group);
    logs.all(|log| Some(log.info.group) == group && !log.has_losses())
        && plan.survivors.groups.iter().all(|group| group.others.is_none())
        && plan.archived.iter().all(|archived| {
            // `--at` can add records to a round, but not the changes of cursors.
            archived.exact_ms.is_none() && archived.point().header().lacking().next().is_none()
        })
}

/// Every restored log has all that was acknowledged before this time. 0: unknown.
fn complete_until_ms(plan: &Plan) -> u64 {
    let sources = plan.survivors.groups.iter().flat_map(|group| [Some(group.source), group.others]);
    let of_groups = sources.flatten().map(|source| source.missing_after_ms).min();
    let of_round = plan.archived.as_ref().map(|archived| {
        let header = archived.point().header();
        header.lacking().map(|missing| missing.current_ms).fold(header.requested_ms, u64::min)
    });
    of_groups.or(of_round).unwrap_or(0)
}
