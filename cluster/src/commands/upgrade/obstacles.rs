//! Decides whether the nodes can be restarted one by one. A pure function of a status page.
//!
//! The rule is that of `quorate node drain`, in [`quorate_proto::stopping`]. Every node stops in turn, so none may have a problem.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use quorate_proto::{
    groups::name_groups,
    stopping::{Problem, Voter},
};

use super::{
    page::{Node, Overview, Role},
    plaintext::Exposure,
    releases::{self, PREVIOUS_LEVEL, STOP_AND_START},
};

/// A replica whose state is at most this old has caught up, as for `/readyz`.
const CAUGHT_UP_MS: u64 = 1_000;

/// The fewest voters that keep a majority while one of them restarts.
const ENOUGH_VOTERS: usize = 3;

/// What is about to happen to the nodes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Plan<'a> {
    /// The nodes that will run afterwards. Empty: all.
    pub keep: &'a [String],
    /// No other node is stopped before this one is back.
    pub first: Option<&'a str>,
}

/// A node in a message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    id: u64,
    address: String,
}

impl Member {
    pub fn of(node: &Node) -> Self {
        Self { id: node.id, address: node.client.clone() }
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} ({})", self.id, self.address)
    }
}

/// A reason not to begin.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// It runs this version, which is from before the previous release.
    OldRelease(Member, String),
    /// These groups have not finished an earlier upgrade.
    LowLevel(Vec<u32>),
    /// It needs the setting `listen.plaintext`.
    Plaintext(Member, Exposure),
    StillMember(Member),
    Down(Member),
    Damaged(Member),
    DiskFull(Member),
    DiskStalled(Member),
    Behind(Member, Vec<u32>),
    Drained(Member),
    /// It can't call the node with this id.
    Unreached(Member, u64),
    Unfit(Member),
    NoCluster,
    NoLeader(Vec<u32>),
    TooFewVoters(Vec<u32>),
    Moving(Vec<u32>),
}

impl Obstacle {
    /// Whether it can't go away during a wait.
    pub fn needs_operator(&self) -> bool {
        matches!(self, Self::OldRelease(..) | Self::Plaintext(..) | Self::StillMember(_))
    }

    /// A stable name for programs.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::OldRelease(..) => "release_too_old",
            Self::LowLevel(_) => "upgrade_unfinished",
            Self::Plaintext(..) => "plaintext_not_set",
            Self::StillMember(_) => "still_member",
            Self::Down(_) => "node_down",
            Self::Damaged(_) => "data_damaged",
            Self::DiskFull(_) => "disk_full",
            Self::DiskStalled(_) => "disk_stalled",
            Self::Behind(..) => "replica_behind",
            Self::Drained(_) => "node_drained",
            Self::Unreached(..) => "node_unreached",
            Self::Unfit(_) => "node_unfit",
            Self::NoCluster => "no_cluster",
            Self::NoLeader(_) => "no_leader",
            Self::TooFewVoters(_) => "too_few_voters",
            Self::Moving(_) => "replica_moving",
        }
    }

    /// What the operator can do.
    pub fn action(&self) -> String {
        match self {
            Self::OldRelease(..) => format!("{STOP_AND_START}."),
            Self::LowLevel(_) => "Finish the last upgrade first: quorate upgrade finish".to_owned(),
            Self::Plaintext(_, Exposure::NoCertificates) => {
                "Give it listen.plaintext = \"allow\", or the new release won't start; then add \
                 --plaintext-is-set to this check."
                    .to_owned()
            }
            Self::Plaintext(..) => {
                "Give it listen.plaintext = \"allow\", or \"forbid\" if all its callers use TLS; \
                 then add --plaintext-is-set to this check."
                    .to_owned()
            }
            Self::StillMember(node) => {
                format!("Remove it first: quorate member remove {}", node.id)
            }
            Self::Down(node) => {
                format!("Bring it back, or if it is lost: quorate member remove {}", node.id)
            }
            Self::Damaged(_) => {
                "Keep it running, and see what its repair waits for: quorate status".to_owned()
            }
            Self::DiskFull(_) => "Free disk space, or grow the disk.".to_owned(),
            Self::DiskStalled(_) => "Repair the disk, or replace the node.".to_owned(),
            Self::Behind(..) => "Wait until its /readyz answers 200.".to_owned(),
            Self::Drained(node) => {
                format!("Restart it, or end its drain: quorate node drain {} --end", node.id)
            }
            Self::Unreached(..) => "Repair the network between their peer ports.".to_owned(),
            Self::Unfit(_) => "Fix the fault that its alarm names: quorate status".to_owned(),
            Self::NoCluster => "Start all initial nodes.".to_owned(),
            Self::NoLeader(_) => "Bring a majority of the voters back.".to_owned(),
            Self::TooFewVoters(_) => {
                "Wait until new nodes have their votes: quorate member list".to_owned()
            }
            Self::Moving(_) => "Wait until the moves are done: quorate placement".to_owned(),
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OldRelease(node, version) => {
                write!(f, "{node} runs {version}, which is too old for a rolling upgrade")
            }
            Self::LowLevel(groups) => {
                write!(f, "the format level of {} is below {PREVIOUS_LEVEL}", name_groups(groups))
            }
            Self::Plaintext(node, Exposure::NoCertificates) => {
                write!(f, "{node} listens beyond loopback without certificates")
            }
            Self::Plaintext(node, Exposure::AlsoPlaintext) => {
                write!(f, "{node} has certificates, but also accepts connections without TLS")
            }
            Self::Plaintext(node, Exposure::Unknown) => {
                write!(f, "{node} may accept connections without TLS; its port doesn't answer here")
            }
            Self::StillMember(node) => {
                write!(f, "{node} would be stopped permanently, but is still a member")
            }
            Self::Down(node) => write!(f, "{node} does not answer"),
            Self::Damaged(node) => {
                write!(f, "{node} has damaged or missing data, and might not start again")
            }
            Self::Unfit(node) => write!(f, "{node} is unfit to lead"),
            Self::DiskFull(node) => write!(f, "the disk of {node} is full"),
            Self::DiskStalled(node) => write!(f, "the disk of {node} is stalled"),
            Self::Behind(node, groups) => {
                write!(f, "{node} has not caught up in {}", name_groups(groups))
            }
            Self::Drained(node) => write!(f, "{node} is drained, and may be stopped at any time"),
            Self::Unreached(node, other) => write!(f, "{node} can't reach node {other}"),
            Self::NoCluster => write!(f, "a node is in no cluster yet"),
            Self::NoLeader(groups) => write!(f, "there is no leader in {}", name_groups(groups)),
            Self::TooFewVoters(groups) => {
                write!(f, "fewer than {ENOUGH_VOTERS} voters are up in {}", name_groups(groups))
            }
            Self::Moving(groups) => {
                write!(f, "a replica is being moved in {}", name_groups(groups))
            }
        }
    }
}

/// Whether `name` is this node's address, its host, or the first labels of its host.
fn is_named(node: &Node, name: &str) -> bool {
    let address = quorate_kit::sdk::short(&node.client);
    let rest = address.strip_prefix(name).filter(|_| !name.is_empty());
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', ':']))
}

/// Whether the cluster is meant to have so few voters that no restart can leave a majority.
pub fn is_too_small(page: &Overview) -> bool {
    let wanted = page.placement.as_ref().map_or(usize::MAX, |placement| placement.replicas);
    wanted.min(page.nodes.len()) < ENOUGH_VOTERS
}

/// The nodes that should run each group.
fn members_by_group(page: &Overview) -> BTreeMap<u32, BTreeSet<u64>> {
    if let Some(placement) = &page.placement {
        let groups = placement.groups.iter();
        return groups
            .map(|group| (group.group, group.replicas.keys().copied().collect()))
            .collect();
    }
    let all: BTreeSet<u64> = page.nodes.iter().map(|node| node.id).collect();
    let replicas = page.nodes.iter().flat_map(|node| &node.groups);
    replicas.map(|replica| (replica.group, all.clone())).collect()
}

/// All reasons not to begin that a page shows.
pub fn find(page: &Overview, plan: Plan<'_>) -> Vec<Obstacle> {
    let old_release = |node: &Node| {
        releases::too_old(node)
            .map(|version| Obstacle::OldRelease(Member::of(node), version.into()))
    };
    let too_old: Vec<Obstacle> = page.nodes.iter().filter_map(old_release).collect();
    // The other obstacles concern only restarts one by one.
    if !too_old.is_empty() {
        return too_old;
    }
    let groups = members_by_group(page);
    if groups.is_empty() {
        return vec![Obstacle::NoCluster];
    }
    let mut obstacles = Vec::new();
    let mut named_first =
        page.nodes.iter().filter(|node| plan.first.is_some_and(|name| is_named(node, name)));
    // A name that fits several nodes excuses none of them.
    let first = named_first.next().filter(|_| named_first.next().is_none()).map(|node| node.id);
    for node in &page.nodes {
        if !plan.keep.is_empty() && !plan.keep.iter().any(|name| is_named(node, name)) {
            obstacles.push(Obstacle::StillMember(Member::of(node)));
        } else if has_alarm(page, node, "data_damaged") {
            obstacles.push(Obstacle::Damaged(Member::of(node)));
        } else if first != Some(node.id) {
            obstacles.extend(of_node(page, node, &groups, first));
        }
    }

    let mut leaderless = Vec::new();
    let mut short_of_voters = Vec::new();
    for (group, members) in &groups {
        let role_of = |id: &u64| {
            let node = page.nodes.iter().find(|node| node.id == *id)?;
            node.groups.iter().find(|replica| replica.group == *group).map(|replica| replica.role)
        };
        // The first node has its vote again before another one is stopped.
        let votes =
            |id: &&u64| role_of(id).map_or(first == Some(**id), |role| role != Role::NoVote);
        if !members.iter().any(|id| role_of(id) == Some(Role::Leader)) {
            leaderless.push(*group);
        } else if members.iter().filter(votes).count() < ENOUGH_VOTERS && !is_too_small(page) {
            short_of_voters.push(*group);
        }
    }
    let moves = page.placement.iter().flat_map(|placement| &placement.moves);
    let moving: Vec<u32> = moves.map(|moving| moving.group).collect();
    if !leaderless.is_empty() {
        obstacles.push(Obstacle::NoLeader(leaderless));
    }
    // A node that is down already explains the missing votes.
    let is_explained = obstacles.iter().any(|obstacle| matches!(obstacle, Obstacle::Down(_)));
    if !short_of_voters.is_empty() && !is_explained {
        obstacles.push(Obstacle::TooFewVoters(short_of_voters));
    }
    if !moving.is_empty() {
        obstacles.push(Obstacle::Moving(moving));
    }
    obstacles
}

fn has_alarm(page: &Overview, node: &Node, name: &str) -> bool {
    page.alarms.iter().any(|alarm| alarm.name == name && alarm.node == Some(node.id))
}

/// Why the others can't rely on this node while they restart.
fn of_node(
    page: &Overview,
    node: &Node,
    groups: &BTreeMap<u32, BTreeSet<u64>>,
    first: Option<u64>,
) -> Option<Obstacle> {
    let is_behind = |group: &u32| {
        let replica = node.groups.iter().find(|replica| replica.group == *group);
        replica.is_none_or(|replica| {
            replica.role != Role::NoVote && replica.age_ms.is_none_or(|age| age > CAUGHT_UP_MS)
        })
    };
    let own_groups = groups.iter().filter(|(_, members)| members.contains(&node.id));
    let partners = own_groups.clone().flat_map(|(_, members)| members).copied();
    let partners: Vec<u64> = partners.filter(|id| Some(*id) != first).collect();
    let behind: Vec<u32> = own_groups.map(|(group, _)| *group).filter(is_behind).collect();
    let voter = Voter {
        id: node.id,
        is_down: !node.answers,
        is_stalled: has_alarm(page, node, "disk_stalled"),
        is_drained: has_alarm(page, node, "drained"),
        is_full: has_alarm(page, node, "disk_full"),
        is_behind: !behind.is_empty(),
        is_unfit: has_alarm(page, node, "node_unfit"),
        unreached: node.unreached.clone(),
    };
    let member = Member::of(node);
    Some(match voter.problem(&partners)? {
        Problem::Down => Obstacle::Down(member),
        Problem::Stalled => Obstacle::DiskStalled(member),
        Problem::Drained => Obstacle::Drained(member),
        Problem::Full => Obstacle::DiskFull(member),
        Problem::Unfit => Obstacle::Unfit(member),
        Problem::Behind => Obstacle::Behind(member, behind),
        Problem::Unreached(other) => Obstacle::Unreached(member, other),
    })
}

#[cfg(test)]
mod tests {
    use super::{
        super::page::{Alarm, Move, PlacedGroup, Placement, Replica},
        *,
    };

    const NONE: [&str; 0] = [];

    /// Nodes 1 to `count` at `q-0` and so on, which all vote in group 0. Node 1 leads.
    fn healthy(count: u64) -> Overview {
        let node = |id| Node {
            id,
            client: format!("q-{}.q.svc:7101", id - 1),
            answers: true,
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            certificate_ms: None,
            unreached: Vec::new(),
            groups: vec![replica(0, if id == 1 { Role::Leader } else { Role::Follower })],
        };
        let nodes = (1..=count).map(node).collect();
        Overview {
            cluster: uuid::Uuid::nil(),
            node: Some(1),
            host: "q-0".to_owned(),
            nodes,
            placement: None,
            alarms: Vec::new(),
        }
    }

    fn replica(group: u32, role: Role) -> Replica {
        Replica { group, role, age_ms: Some(50) }
    }

    /// Five nodes, of which the last three have group 1.
    fn placed() -> Overview {
        let mut page = healthy(5);
        page.nodes[2].groups.push(replica(1, Role::Leader));
        page.nodes[3].groups.push(replica(1, Role::Follower));
        page.nodes[4].groups.push(replica(1, Role::Follower));
        let on = |group, first_node: u64| PlacedGroup {
            group,
            replicas: (first_node..=5).map(|id| (id, "voter".to_owned())).collect(),
        };
        let groups = vec![on(0, 1), on(1, 3)];
        page.placement = Some(Placement { replicas: 3, groups, moves: Vec::new() });
        page
    }

    fn stop(node: &mut Node) {
        node.answers = false;
        node.groups.clear();
    }

    fn kinds(page: &Overview, plan: Plan<'_>) -> Vec<&'static str> {
        find(page, plan).iter().map(Obstacle::kind).collect()
    }

    fn after(mut page: Overview, change: impl FnOnce(&mut Overview)) -> Vec<&'static str> {
        change(&mut page);
        kinds(&page, Plan::default())
    }

    #[test]
    fn a_healthy_cluster_of_any_size_may_be_upgraded() {
        for count in 1..=6 {
            assert_eq!(kinds(&healthy(count), Plan::default()), NONE, "{count} nodes");
            assert_eq!(is_too_small(&healthy(count)), count < 3);
        }
        assert_eq!(kinds(&placed(), Plan::default()), NONE);
    }

    #[test]
    fn a_voter_that_the_others_cannot_rely_on_is_an_obstacle() {
        assert_eq!(after(healthy(3), |page| stop(&mut page.nodes[1])), ["node_down"]);
        assert_eq!(after(healthy(3), |page| stop(&mut page.nodes[0])), ["node_down", "no_leader"]);
        for age_ms in [None, Some(CAUGHT_UP_MS + 1)] {
            let found = after(healthy(3), |page| page.nodes[1].groups[0].age_ms = age_ms);
            assert_eq!(found, ["replica_behind"]);
        }
        for name in ["data_damaged", "disk_full", "disk_stalled", "node_unfit"] {
            let alarm = Alarm { name: name.to_owned(), node: Some(2) };
            assert_eq!(after(healthy(3), |page| page.alarms.push(alarm)), [name]);
        }
        let drained = Alarm { name: "drained".to_owned(), node: Some(2) };
        assert_eq!(after(healthy(3), |page| page.alarms.push(drained)), ["node_drained"]);
        assert_eq!(after(healthy(3), |page| page.nodes[1].unreached.push(3)), ["node_unreached"]);
        assert_eq!(after(healthy(3), |page| page.nodes.clear()), ["no_cluster"]);
    }

    #[test]
    fn a_rolling_upgrade_starts_only_from_the_previous_release() {
        let with = |version: &str| {
            after(healthy(3), |page| page.nodes[1].version = Some(version.to_owned()))
        };
        assert_eq!(with("0.9.0"), ["release_too_old"]);
        assert_eq!(with("0.10.0"), NONE);
        assert_eq!(with("0.10.1-rc1"), NONE);
    }

    #[test]
    fn a_learner_matters_only_while_its_vote_is_needed() {
        let learner = || Replica { group: 0, role: Role::NoVote, age_ms: None };
        assert_eq!(
            after(healthy(3), |page| page.nodes[2].groups[0] = learner()),
            ["too_few_voters"]
        );
        assert_eq!(after(healthy(4), |page| page.nodes[2].groups[0] = learner()), NONE);
    }

    #[test]
    fn with_placement_each_group_counts() {
        let found = after(placed(), |page| page.nodes[4].groups.truncate(1));
        assert_eq!(found, ["replica_behind", "too_few_voters"]);
        let found = after(placed(), |page| page.nodes[2].groups[1].role = Role::Candidate);
        assert_eq!(found, ["no_leader"]);
        let found =
            after(placed(), |page| page.placement.as_mut().unwrap().moves.push(Move { group: 1 }));
        assert_eq!(found, ["replica_moving"]);
    }

    #[test]
    fn only_the_node_that_is_restarted_first_may_be_down() {
        let first = |name| Plan { first: Some(name), ..Plan::default() };
        let mut page = healthy(3);
        stop(&mut page.nodes[2]);
        assert_eq!(kinds(&page, first("q-2")), NONE);
        assert_eq!(kinds(&page, first("q-1")), ["node_down"]);
        page.nodes[1].client = "q-2.elsewhere:7101".to_owned();
        assert_eq!(kinds(&page, first("q-2")), ["node_down"]);
        page.nodes.reverse();
        assert_eq!(kinds(&page, first("q-2")), ["node_down"]);
    }

    #[test]
    fn no_member_may_be_left_out() {
        let keep: Vec<String> = (0..10).map(|ordinal| format!("q-{ordinal}")).collect();
        let plan = Plan { keep: &keep, first: None };
        assert_eq!(kinds(&healthy(10), plan), NONE);
        let found = find(&healthy(11), plan);
        let [obstacle] = &found[..] else { panic!("q-1 must not stand for q-10: {found:?}") };
        assert_eq!(obstacle.action(), "Remove it first: quorate member remove 11");
        let nobody = [String::new()];
        assert_eq!(kinds(&healthy(1), Plan { keep: &nobody, first: None }), ["still_member"]);
    }
}
