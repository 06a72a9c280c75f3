//! Requests to the leader of one group.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use quorate_client::{
    Admin, Client, Effect, Error, ErrorKind, Members, PlanSplitsResponse,
    placement::{self, GetPlacementResponse, PlacementMap},
};
use quorate_kit::{
    exit::Failure,
    output::{Output, progress::Progress, units},
};
use quorate_proto::v1::Role;

use super::{super::nodes, CHECK_EVERY};

/// One group.
pub struct Group {
    pub number: u32,
    client: Client,
    pub(super) timeout: Duration,
    pub(super) output: Output,
}

/// The leader of a group, and what it reported.
pub struct Leader {
    pub id: u64,
    /// Its admin API.
    pub admin: Admin,
    /// The group's members.
    pub members: Members,
    /// The cluster's map, if it has placement.
    pub placement: Option<PlacementMap>,
    /// Its commit index.
    committed: u64,
    /// For each other node, the log index up to which its log matches.
    matched: BTreeMap<u64, u64>,
}

/// The result of asking for the placement once.
pub enum Polled {
    Answer(GetPlacementResponse),
    /// Why there is none at the moment.
    Unavailable(String),
}

impl Group {
    /// `timeout` limits each request, including retries.
    pub fn new(number: u32, client: Client, timeout: Duration, output: Output) -> Self {
        Self { number, client, timeout, output }
    }

    /// Another group of the same cluster.
    pub(super) fn sibling(&self, number: u32) -> Self {
        Self::new(number, self.client.clone(), self.timeout, self.output)
    }

    pub(super) fn failure(&self, error: Error) -> Failure {
        let (failure, group) = (Failure::from(error), format!("group {}", self.number));
        // What group 0 refuses may be about another group.
        let mut named = failure.what.split("group ").skip(1);
        if named.any(|rest| rest.starts_with(|next: char| next.is_ascii_digit())) {
            failure
        } else {
            failure.at(group)
        }
    }

    /// Waits for a leader.
    pub async fn leader(&self) -> Result<Leader, Failure> {
        let end = Instant::now() + self.timeout;
        loop {
            let answers = nodes::ask_all(&self.client).await;
            let up = answers.iter().filter_map(|a| Some((&a.endpoint, a.status.as_ref().ok()?)));
            let mut groups = up.flat_map(|(e, s)| s.groups.iter().map(move |g| (e, s.node_id, g)));
            let leads = |g: &quorate_client::GroupStatus| {
                g.group == self.number && g.role() == Role::Leader
            };
            if let Some((endpoint, id, group)) = groups.find(|(.., g)| leads(g)) {
                return Ok(Leader {
                    id,
                    admin: self.client.admin(endpoint),
                    members: group.members.clone().unwrap_or_default(),
                    committed: group.commit_index,
                    placement: nodes::placement(&answers).cloned(),
                    matched: group.progress.iter().map(|p| (p.node_id, p.matched_index)).collect(),
                });
            }
            let is_refused =
                answers.iter().any(|a| a.status.as_ref().is_err_and(nodes::is_refusal));
            if is_refused && nodes::answered(&answers).next().is_none() {
                return Err(nodes::no_answer(&answers));
            }
            if Instant::now() >= end {
                if let Some(failure) = nodes::too_old(&answers) {
                    return Err(failure);
                }
                return Err(Failure::refused(format!("group {} has no leader", self.number))
                    .advise("quorate status shows which nodes are up; a majority is needed"));
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    /// Sends a request to the leader, and again if the leader changes. `ask` must be safe to repeat.
    pub(super) async fn ask_leader<T>(
        &self,
        ask: impl AsyncFn(&Leader) -> Result<T, Error>,
    ) -> Result<T, Failure> {
        let end = Instant::now() + self.timeout;
        loop {
            let leader = self.leader().await?;
            match ask(&leader).await {
                Err(error) if may_change(&error) && Instant::now() < end => {
                    tokio::time::sleep(CHECK_EVERY).await;
                }
                answer => return answer.map_err(|error| self.failure(error)),
            }
        }
    }

    /// Warns of nodes that report damage, which can hold a removal up.
    pub async fn warn_of_damage(&self) {
        let answers = nodes::ask_all(&self.client).await;
        for status in answers.iter().filter_map(|answer| answer.status.as_ref().ok()) {
            if status.alarms.iter().any(|alarm| alarm.name == "data_damaged") {
                self.output.remark(&format!(
                    "warning: node {} reports damaged data. Keep all nodes running until the \
                     removal has finished, because the repair may need them",
                    status.node_id
                ));
            }
        }
    }

    /// Raises the format level as far as every member supports it.
    pub async fn raise_level(&self) -> Result<u32, Failure> {
        self.ask_leader(async |leader| leader.admin.raise_level(self.number).await).await
    }

    /// Accepts a jump of its clock to about `time_ms`. Without that, it only reports the clock.
    pub async fn accept_time(
        &self,
        time_ms: Option<u64>,
    ) -> Result<quorate_proto::admin::v1::AcceptTimeResponse, Failure> {
        self.ask_leader(async |leader| leader.admin.accept_time(self.number, time_ms).await).await
    }

    /// Gives up one lost batch, and returns the offset after it. The inner error names an intact copy.
    pub async fn give_up(
        &self,
        request: &quorate_proto::admin::v1::GiveUpRecordsRequest,
    ) -> Result<Result<u64, Error>, Failure> {
        let ask = async |leader: &Leader| match leader.admin.give_up_records(request.clone()).await
        {
            Err(error) if error.kind() != ErrorKind::Conflict => Err(error),
            answer => Ok(answer),
        };
        self.ask_leader(ask).await
    }

    /// Asks this group's leader about the splits that would give the cluster `groups` groups.
    pub async fn plan_splits(
        &self,
        groups: Option<u32>,
        force: bool,
    ) -> Result<PlanSplitsResponse, Failure> {
        self.ask_leader(async |leader| leader.admin.plan_splits(groups, force).await).await
    }

    /// Makes the split of this group that adds `new_group`, unless it was made already.
    pub async fn split(&self, new_group: u32, force: bool) -> Result<(), Failure> {
        self.ask_leader(async |leader| leader.admin.split_group(new_group, force).await).await
    }

    /// The replicas and moves; for group 0.
    pub async fn placement(&self) -> Result<GetPlacementResponse, Failure> {
        self.ask_leader(async |leader| leader.admin.placement().await).await
    }

    /// Asks for the replicas and moves; for group 0. Fails only if asking again would not help.
    pub async fn poll_placement(&self) -> Result<Polled, Failure> {
        let leader = match self.leader().await {
            Ok(leader) => leader,
            Err(no_leader) => return Ok(Polled::Unavailable(no_leader.what)),
        };
        match leader.admin.placement().await {
            Ok(now) => Ok(Polled::Answer(now)),
            Err(error) if may_change(&error) || error.kind() == ErrorKind::Deadline => {
                Ok(Polled::Unavailable(self.failure(error).what))
            }
            Err(error) => Err(self.failure(error)),
        }
    }

    /// Changes the placement; for group 0.
    pub async fn change_placement(
        &self,
        change: placement::Change,
    ) -> Result<PlacementMap, Failure> {
        self.ask_leader(async |leader| leader.admin.change_placement(change).await).await
    }

    /// Sets the zones where leaders should be; for group 0.
    pub async fn prefer_leaders(&self, zones: &[String]) -> Result<(), Failure> {
        let prefer = async |leader: &Leader| leader.admin.prefer_leaders(zones).await;
        self.ask_leader(prefer).await.map(|_| ())
    }

    /// Waits until `node` has what the leader had committed at the previous check. The leader
    /// checks that again.
    pub async fn wait_until_caught_up(&self, node: u64, timeout: Duration) -> Result<(), Failure> {
        let mut committed = None;
        let bar = Progress::counting(self.output, &format!("entries of group {}", self.number));
        let end = Instant::now() + timeout;
        loop {
            let leader = self.leader().await?;
            if leader.id == node {
                return Ok(());
            }
            let matched = leader.matched.get(&node).copied().unwrap_or(0);
            if matched > 0
                && matched >= committed.replace(leader.committed).unwrap_or(leader.committed)
            {
                return Ok(());
            }
            bar.reached(matched, leader.committed);
            if Instant::now() >= end {
                return Err(Failure::refused(format!(
                    "group {}: node {node} has only {} of {} entries after {}",
                    self.number,
                    units::grouped(matched),
                    units::grouped(leader.committed),
                    units::duration(timeout)
                ))
                .advise(
                    "it remains a learner and continues to catch up; check that it runs and that the \
                     addresses are right, then run this command again",
                ));
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}

/// Whether another try may succeed, with another leader or when this one is ready.
pub(super) fn may_change(error: &Error) -> bool {
    match error.kind() {
        ErrorKind::NotLeader | ErrorKind::Unavailable | ErrorKind::ShuttingDown => true,
        ErrorKind::Invalid => error.is_retryable(),
        ErrorKind::Deadline => error.effect() == Effect::Unknown,
        _ => false,
    }
}
