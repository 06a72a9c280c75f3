//! Runs the planner until it has nothing left to do, with moves that end in any order.

use proptest::prelude::*;
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::*;

struct World {
    replicas: usize,
    nodes: BTreeMap<NodeId, Node>,
    groups: Vec<Group>,
    dice: StdRng,
}

impl World {
    /// All groups are on the first nodes.
    fn new(replicas: usize, nodes: u64, zones: u64, groups: u32, seed: u64) -> Self {
        let node = |id| {
            (id, Node { zone: format!("z{}", id % zones), max_disk_percent: 80, ..Node::default() })
        };
        let group = |id| Group {
            id,
            voters: (1..=replicas as u64).collect(),
            leader: Some(1),
            bytes: 100,
            ..Group::default()
        };
        Self {
            replicas,
            nodes: (1..=nodes).map(node).collect(),
            groups: (1..=groups).map(group).collect(),
            dice: StdRng::seed_from_u64(seed),
        }
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    fn cluster(&self) -> Cluster {
        let mut nodes = self.nodes.clone();
        for (id, node) in &mut nodes {
            node.used_bytes =
                self.groups.iter().filter(|group| group.is_on(*id)).map(|group| group.bytes).sum();
        }
        Cluster::new(self.replicas, nodes, self.groups.clone())
    }

    fn loads(&self) -> Vec<usize> {
        self.cluster().nodes.values().map(|node| node.load).collect()
    }

    /// Returns how many replicas were copied.
    fn settle(&mut self) -> usize {
        let mut copies = 0;
        for _ in 0..10_000 {
            let before = self.cluster();
            let started: Vec<_> =
                before.plan(|_| None).into_iter().filter(|step| step.started).collect();
            for status in &started {
                let to = status.moving.unwrap().to;
                assert!(
                    to == 0
                        || self
                            .groups
                            .iter()
                            .all(|group| group.moving.is_none_or(|other| other.to != to))
                );
                let group = &mut self.groups[status.group as usize - 1];
                assert!(group.moving.is_none() && !group.is_on(to));
                group.moving = status.moving;
                copies += usize::from(to != 0);
            }
            let after = self.cluster();
            assert!(started.is_empty() || after.score() < before.score());
            let hand_overs = after.hand_overs(&[]);
            if hand_overs.is_empty() && self.groups.iter().all(|group| group.moving.is_none()) {
                return copies;
            }
            for (group, done) in self.groups.iter_mut().zip(after.groups) {
                if self.dice.random_bool(0.7) {
                    let leader = done
                        .leader
                        .filter(|id| done.voters.contains(id))
                        .or(done.voters.first().copied());
                    *group = Group { moving: None, leader, ..done };
                }
            }
            hand_overs
                .into_iter()
                .for_each(|(group, to)| self.groups[group as usize - 1].leader = Some(to));
        }
        panic!("the plans don't end");
    }
}

#[test]
fn growing_from_three_nodes_to_six_copies_no_more_than_it_must() {
    for (zones, groups, seed) in
        (0..40).map(|seed| ([1, 3][seed as usize % 2], 4 << (seed % 5), seed))
    {
        let mut world = World::new(3, 6, zones, groups, seed);
        assert_eq!(world.settle(), groups as usize * 3 / 2, "{zones} zones, seed {seed}");
        assert_eq!(world.loads(), [groups as usize / 2; 6]);
    }
}

#[test]
fn a_lost_node_is_replaced_within_its_zone_and_a_lost_zone_is_not() {
    let mut world = World::new(3, 6, 3, 8, 1);
    world.settle();
    world.node(1).health = Health::Down;
    assert_eq!(world.settle(), 0);
    (world.node(1).health, world.node(4).health) = (Health::Lost, Health::Lost);
    assert_eq!(world.settle(), 0);
    let blocked = world.cluster().plan(|_| None);
    assert!(
        blocked.len() == 8 && blocked.iter().all(|step| step.obstacle.contains("zone \"z1\"")),
        "{blocked:?}"
    );
    world.node(4).health = Health::Up;
    assert_eq!((world.settle(), world.loads()), (4, vec![0, 4, 4, 8, 4, 4]));
}

#[test]
fn a_small_disk_is_relieved_and_not_filled_again() {
    let mut world = World::new(3, 6, 1, 32, 1);
    world.settle();
    world.node(1).total_bytes = 1000;
    world.settle();
    assert_eq!(world.loads()[0], 8);
    world.node(1).total_bytes = 1200;
    assert_eq!(world.settle(), 0);
}

/// The group, source and target of each move that can begin.
fn begun(world: &World) -> Vec<(u32, NodeId, NodeId)> {
    let started = world.cluster().plan(|_| None).into_iter().filter(|status| status.started);
    started.map(|one| (one.group, one.moving.unwrap().from, one.moving.unwrap().to)).collect()
}

#[test]
fn of_two_removed_voters_the_dead_one_is_dropped_and_the_other_is_replaced() {
    let mut world = World::new(3, 5, 1, 1, 1);
    world.nodes.retain(|id, _| *id > 2);
    world.groups[0].answering = vec![1, 3];
    assert_eq!(begun(&world), [(1, 2, 0)]);
    world.groups[0].voters = vec![1, 3, 4];
    assert_eq!(begun(&world), [(1, 1, 5)]);
}

#[test]
fn a_lost_voter_gets_the_only_target_before_one_that_leaves() {
    let mut world = World::new(3, 4, 1, 1, 1);
    world.node(1).duty = NodeDuty::Leave;
    world.node(3).health = Health::Lost;
    assert_eq!(begun(&world), [(1, 3, 4)]);
}

#[test]
fn a_target_needs_space_for_the_group_and_for_its_reserve() {
    let mut world = World::new(3, 4, 1, 1, 1);
    world.node(3).duty = NodeDuty::Leave;
    world.node(4).total_bytes = 200;
    assert_eq!(begun(&world), [(1, 3, 4)]);
    world.node(4).reserve_bytes = 101;
    assert_eq!(begun(&world), []);
    assert!(world.cluster().impossible_repairs()[0].ends_with("free disk space on node 4"));
}

#[test]
fn disks_that_no_move_can_relieve_are_named() {
    let mut world = World::new(3, 4, 1, 9, 1);
    let unrelieved =
        |world: &World| world.cluster().unrelieved_disks(&world.cluster().plan(|_| None));
    world.node(1).total_bytes = 1000;
    assert_eq!(unrelieved(&world), [""; 0]);
    world.node(4).is_full = true;
    assert!(unrelieved(&world)[0].starts_with("the disk of node 1 is above its limit of 80 %"));
}

mod long_running {
    use super::*;

    /// docs/operating/sizing.md quotes what this prints.
    #[test]
    fn a_hundred_nodes_get_even_shares_of_512_groups() {
        let mut world = World::new(3, 100, 3, 512, 1);
        let copies = world.settle();
        let loads = world.loads();
        assert!(loads.iter().all(|load| (15..=16).contains(load)), "{loads:?}");
        assert_eq!((copies, world.cluster().score().1), (loads[3..].iter().sum(), 0));
        let led = |id| world.groups.iter().filter(|group| group.leader == Some(id)).count();
        let (least, most) = ((1..=100).map(led).min().unwrap(), (1..=100).map(led).max().unwrap());
        assert!(least >= 3 && most <= 7, "{least} to {most}");
        let shares = |a, b| world.groups.iter().any(|group| group.is_on(a) && group.is_on(b));
        let pairs = (1..=100)
            .flat_map(|a| (1..a).map(move |b| (a, b)))
            .filter(|(a, b)| shares(*a, *b))
            .count();
        world.node(50).health = Health::Lost;
        let at_once = world.cluster().plan(|_| None).iter().filter(|step| step.started).count();
        assert_eq!((at_once, world.settle()), (loads[49], loads[49]));
        println!(
            "{copies} copies; {least} to {most} leaders; {pairs} of 4950 pairs share a group; {at_once} repairs at once"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn plans_end_whatever_happens_to_the_nodes(
            replicas in prop_oneof![Just(3), Just(5)],
            nodes in prop_oneof![5_u64..12, 5_u64..=100],
            zones in 1_u64..6,
            groups in 1_u32..48,
            events in prop::collection::vec((any::<u64>(), 0..8), 0..8),
            seed: u64,
        ) {
            let mut world = World::new(replicas, nodes, zones, groups, seed);
            world.settle();
            for group in &world.groups {
                let used: BTreeSet<_> = group.voters.iter().map(|id| id % zones).collect();
                prop_assert_eq!((group.voters.len(), used.len()), (replicas, replicas.min(zones as usize)));
            }
            for (id, event) in events {
                let Some(node) = world.nodes.get_mut(&(1 + id % nodes)) else { continue };
                match event {
                    0 => node.health = Health::Lost,
                    1 => node.health = Health::Down,
                    2 => node.duty = NodeDuty::Leave,
                    3 => node.duty = NodeDuty::Read,
                    4 => node.total_bytes = 100 * (1 + id % 20),
                    5 => node.zone = "new".to_owned(),
                    6 => world.replicas = 8 - world.replicas,
                    _ => drop(world.nodes.remove(&(1 + id % nodes))),
                }
                world.settle();
                let left = world.cluster().plan(|_| None);
                prop_assert!(left.first().is_none_or(|step| !step.obstacle.contains("first")), "{left:?}");
            }
        }
    }
}
