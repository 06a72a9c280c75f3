//! Members of KIP-848 that behave like clients, under random crashes, lost answers and changes of coordinator.

use std::{collections::BTreeMap, time::Duration};

use kafka_protocol::ResponseError::*;
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::{beat, found, full_beat, root, topic, who};
use crate::groups::{
    Answer,
    consumers::{
        Beat, Heartbeat, LEAVE_EPOCH, PartitionId, Partitions, STATIC_LEAVE_EPOCH, Topic,
        assignors::Assignor,
    },
    registry::{Registry, Time},
    stored::{self, Replay},
};

const GROUP: &str = "g";
const SUBSCRIPTIONS: [&str; 4] = ["a", "ab", "abc", "c"];

#[derive(Default)]
struct Client {
    id: String,
    instance: Option<String>,
    assignor: Option<Assignor>,
    topics: &'static str,
    epoch: i32,
    /// What it was told, and what it works on so far.
    told: Partitions,
    owned: Partitions,
    /// `None`: the next heartbeat has all fields.
    reported: Option<Partitions>,
}

/// A commit that may arrive at any later time.
struct Commit {
    member: String,
    epoch: i32,
    partition: PartitionId,
}

#[derive(Default)]
struct World {
    registry: Registry,
    log: Replay,
    time: Time,
    topics: Vec<Topic>,
    clients: Vec<Client>,
    started: usize,
    commits: Vec<Commit>,
}

impl World {
    fn start(&mut self, position: usize) -> Client {
        self.started += 1;
        Client {
            id: format!("m{}", self.started),
            instance: (position < 2).then(|| format!("static-{position}")),
            assignor: self.started.is_multiple_of(7).then_some(Assignor::Range),
            topics: SUBSCRIPTIONS[self.started % SUBSCRIPTIONS.len()],
            ..Client::default()
        }
    }

    fn store(&mut self) {
        for (name, group) in self.registry.take_unstored(false) {
            stored::records(&name, group.as_ref()).iter().for_each(|r| self.log.push(r).unwrap());
        }
    }

    fn fail_over(&mut self) {
        self.registry = Registry::restore(self.log.groups.clone(), self.time);
    }

    fn pass(&mut self, time: Duration) {
        self.time.running += time;
        self.registry.tick(self.time);
        let bytes = self.registry.iter().map(|(name, group)| name.len() + group.bytes());
        assert_eq!(self.registry.bytes(), bytes.sum::<usize>());
    }

    fn serve(&mut self, heartbeat: &Heartbeat) -> Answer<Beat> {
        let now = self.time.running;
        self.registry.change(GROUP, root(), self.time, |group, capacity| {
            let wanted = group.consumers.subscription_after(heartbeat);
            let mut lookup = found(&self.topics);
            lookup.found.retain(|topic| wanted.names.contains(&topic.name));
            let lookup = group.consumers.begin_lookup(&wanted, now).then_some(lookup);
            group.consumer_heartbeat(heartbeat, lookup, capacity, now).map_err(|why| why.error)
        })
    }

    fn heartbeat(&mut self, position: usize, is_answer_lost: bool) {
        let client = &mut self.clients[position];
        let heartbeat = match client.reported.replace(client.owned.clone()) {
            None => full_beat(&client.id, client.epoch, client.topics, &client.owned),
            Some(reported) => Heartbeat {
                owned: (reported != client.owned).then(|| client.owned.clone()),
                ..beat(&client.id, client.epoch)
            },
        };
        let heartbeat =
            Heartbeat { instance: client.instance.clone(), assignor: client.assignor, ..heartbeat };
        let answer = self.serve(&heartbeat);
        if is_answer_lost {
            self.clients[position].reported = None;
            return;
        }
        // Like the handler, which waits for the log only in this case.
        if answer.as_ref().is_ok_and(|beat| beat.assignment.is_some()) {
            self.store();
        }
        let client = &mut self.clients[position];
        match answer {
            Ok(Beat { epoch, assignment }) => {
                client.epoch = epoch;
                if let Some(assignment) = assignment {
                    // It starts on new partitions at once, and takes its time to give up others.
                    client.owned.extend(&assignment);
                    client.told = assignment;
                }
            }
            Err(UnknownMemberId | UnreleasedInstanceId) => {
                client.epoch = 0;
                client.told.clear();
                client.owned.clear();
                client.reported = None;
            }
            Err(error) => panic!("{error:?} for {heartbeat:?}"),
        }
    }

    fn work(&mut self, position: usize) {
        let client = &mut self.clients[position];
        let commit = |partition: &PartitionId| Commit {
            member: client.id.clone(),
            epoch: client.epoch,
            partition: *partition,
        };
        self.commits.extend(client.owned.iter().map(commit));
        client.owned.clone_from(&client.told);
    }

    fn restart(&mut self, position: usize, says_goodbye: bool) {
        let successor = self.start(position);
        let client = std::mem::replace(&mut self.clients[position], successor);
        let epoch = if client.instance.is_some() { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH };
        if says_goodbye {
            let left = self.serve(&beat(&client.id, epoch));
            assert!(matches!(left, Ok(_) | Err(UnknownMemberId)), "{left:?}");
            self.store();
        }
    }

    /// The member that works on each partition. One whose session has expired doesn't count: it can't commit.
    fn owners(&self) -> BTreeMap<PartitionId, String> {
        let mut owners = BTreeMap::new();
        let Some(group) = self.registry.get(GROUP) else { return owners };
        let members = &group.consumers.members;
        for client in self.clients.iter().filter(|client| members.contains_key(&client.id)) {
            for partition in &client.owned {
                let other = owners.insert(*partition, client.id.clone());
                assert_eq!(other, None, "{} has {partition:?} too", client.id);
            }
        }
        owners
    }

    fn deliver(&mut self, commit: usize) {
        let owners = self.owners();
        let Commit { member, epoch, partition } = &self.commits[commit];
        let Some(group) = self.registry.find(GROUP, root()).unwrap() else { return };
        let answer = group.check_commit(who(member, *epoch), &[*partition], self.time.running);
        if answer.is_ok() {
            let owner = owners.get(partition);
            assert!(owner.is_none_or(|owner| owner == member), "{member} overwrote {owner:?}");
        }
    }
}

mod long_running {
    use super::*;

    #[test]
    fn no_partition_has_two_owners_and_in_the_end_each_has_one() {
        for seed in 0..100 {
            println!("seed {seed}");
            let mut random = StdRng::seed_from_u64(seed);
            let topics = vec![topic('a', 7), topic('b', 3), topic('c', 1)];
            let mut world = World { topics, ..World::default() };
            world.clients = (0..6).map(|position| world.start(position)).collect();
            for _ in 0..1500 {
                let position = random.random_range(0..world.clients.len());
                match random.random_range(0..200) {
                    0..3 => world.fail_over(),
                    3..7 => world.restart(position, random.random()),
                    7 => world.topics[position % 3].partitions += 1,
                    8..11 => {
                        world.clients[position].topics = SUBSCRIPTIONS[random.random_range(0..4)];
                        world.clients[position].reported = None;
                    }
                    11 => world.pass(Duration::from_secs(random.random_range(0..12))),
                    12..30 => world.pass(Duration::from_millis(random.random_range(0..500))),
                    30..35 => world.store(),
                    35..70 => world.work(position),
                    70..100 if !world.commits.is_empty() => {
                        let recent = world.commits.len().saturating_sub(60)..world.commits.len();
                        world.deliver(random.random_range(recent));
                    }
                    _ => world.heartbeat(position, random.random_ratio(1, 8)),
                }
                world.owners();
            }
            for _ in 0..25 {
                for position in 0..world.clients.len() {
                    world.heartbeat(position, false);
                    world.work(position);
                }
                world.pass(Duration::from_secs(1));
            }
            let owners = world.owners();
            let is_wanted =
                |name: &str| world.clients.iter().any(|client| client.topics.contains(name));
            let wanted = world.topics.iter().filter(|topic| is_wanted(&topic.name));
            assert_eq!(owners.len() as i32, wanted.map(|topic| topic.partitions).sum::<i32>());

            // Once it is calm, a change of coordinator goes unnoticed.
            world.fail_over();
            (0..world.clients.len()).for_each(|position| world.heartbeat(position, false));
            assert_eq!(world.owners(), owners);
            assert!(world.registry.get(GROUP).unwrap().consumers.is_stable());
        }
    }
}
