//! Members that behave like clients, under random crashes, delays and changes of coordinator.

use std::{collections::BTreeMap, time::Duration};

use kafka_protocol::ResponseError::*;
use rand::{Rng, SeedableRng, rngs::StdRng};
use tokio::sync::oneshot::{Receiver, error::TryRecvError};

use super::{as_instance, join, root};
use crate::groups::{
    Answer,
    group::{Identity, Joined, Synced},
    rebalance::Join,
    registry::{Registry, Time},
    stored::{self, Replay},
};

const GROUPS: [&str; 3] = ["x", "y", "z"];

#[derive(Default)]
enum Step {
    #[default]
    Join,
    Joining(Receiver<Answer<Joined>>),
    Sync(Joined),
    Syncing(Receiver<Answer<Synced>>),
    Work,
}

#[derive(Default)]
struct Client {
    group: &'static str,
    instance: Option<String>,
    id: String,
    generation: i32,
    step: Step,
}

#[derive(Default)]
struct World {
    registry: Registry,
    log: Replay,
    time: Time,
    ids: u32,
    /// The protocol that each generation of a group was given.
    generations: BTreeMap<(&'static str, i32), String>,
    /// The generation of each group's last accepted commit.
    committed: BTreeMap<&'static str, i32>,
}

impl World {
    fn store(&mut self) {
        for (name, group) in self.registry.take_unstored(false) {
            stored::records(&name, group.as_ref()).iter().for_each(|r| self.log.push(r).unwrap());
        }
    }

    /// Like a handler, passes an answer on only after the changes so far are stored.
    fn receive<T>(&mut self, answer: &mut Receiver<Answer<T>>) -> Option<Answer<T>> {
        match answer.try_recv() {
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Closed) => Some(Err(NotCoordinator)),
            Ok(answer) => {
                self.store();
                Some(answer)
            }
        }
    }

    fn fail_over(&mut self, clients: &mut [Client]) {
        self.registry = Registry::restore(self.log.groups.clone(), self.time);
        for client in clients {
            match &mut client.step {
                Step::Joining(answer) => *answer = tokio::sync::oneshot::channel().1,
                Step::Syncing(answer) => *answer = tokio::sync::oneshot::channel().1,
                _ => {}
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        self.time.running += time;
        self.registry.tick(self.time);
        let bytes = self.registry.iter().map(|(name, group)| name.len() + group.bytes());
        assert_eq!(self.registry.bytes(), bytes.sum::<usize>());
    }

    fn act(&mut self, client: &mut Client) {
        let step = std::mem::take(&mut client.step);
        match self.next_step(client, step) {
            Ok(step) => client.step = step,
            Err(UnknownMemberId) => client.id.clear(),
            // A static member's new id was lost with its answer. A real client ends here, and is restarted.
            Err(FencedInstanceId) if client.instance.is_some() => client.id.clear(),
            Err(MemberIdRequired) => client.id = format!("m{}", self.ids),
            Err(RebalanceInProgress | IllegalGeneration | NotCoordinator) => {}
            Err(error) => panic!("{error:?}"),
        }
    }

    fn next_step(&mut self, client: &mut Client, step: Step) -> Answer<Step> {
        let (name, time, id) = (client.group, self.time, client.id.clone());
        let instance = client.instance.as_deref();
        let who = Identity { member: &id, instance, generation: client.generation };
        Ok(match step {
            Step::Join => {
                self.ids += 1;
                let protocols = [["range", "sticky"], ["sticky", "range"]][self.ids as usize % 2];
                let protocols = if instance.is_some() { ["range", "sticky"] } else { protocols };
                let fresh = join(&format!("m{}", self.ids), true, &protocols, b"");
                let fresh = Join { member: id.clone(), id_first: true, ..fresh };
                let join = instance.into_iter().fold(fresh, as_instance);
                Step::Joining(self.registry.change(name, root(), time, |group, capacity| {
                    group.join(join, capacity, time.running)
                })?)
            }
            Step::Joining(mut answer) => {
                let Some(joined) = self.receive(&mut answer).transpose()? else {
                    return Ok(Step::Joining(answer));
                };
                let given = joined.protocol.clone();
                let first = self.generations.entry((name, joined.generation)).or_insert(given);
                assert_eq!(*first, joined.protocol, "a generation has one protocol");
                assert!(self.log.groups[name].generation >= joined.generation, "it never repeats");
                (client.id, client.generation) = (joined.member.clone(), joined.generation);
                Step::Sync(joined)
            }
            Step::Sync(joined) => {
                let assignment = joined.generation.to_be_bytes();
                let all = joined.members.iter().map(|member| (member.0.as_str(), &assignment[..]));
                let all = all.collect();
                Step::Syncing(self.registry.change(name, root(), time, |group, capacity| {
                    group.sync(who, (None, None), &all, capacity, time.running)
                })?)
            }
            Step::Syncing(mut answer) => {
                let Some(synced) = self.receive(&mut answer).transpose()? else {
                    return Ok(Step::Syncing(answer));
                };
                assert_eq!(synced.assignment[..], client.generation.to_be_bytes());
                Step::Work
            }
            Step::Work => {
                let group = self.registry.find(name, root())?.ok_or(UnknownMemberId)?;
                group.may_commit(who, time.running)?;
                let last = self.committed.insert(name, who.generation);
                assert!(last <= Some(who.generation), "an older generation has committed");
                group.heartbeat(who, time.running)?;
                Step::Work
            }
        })
    }
}

#[test]
fn groups_that_rebalance_at_once_lose_no_member_and_get_no_empty_assignment() {
    for seed in 0..150 {
        println!("seed {seed}");
        let (mut random, mut world) = (StdRng::seed_from_u64(seed), World::default());
        let new = |n: usize| Client {
            group: GROUPS[n % 3],
            instance: (n < 4).then(|| format!("static-{n}")),
            ..Client::default()
        };
        let mut clients: Vec<Client> = (0..12).map(new).collect();
        for _ in 0..2000 {
            let n = random.random_range(0..clients.len());
            match random.random_range(0..200) {
                0 => world.fail_over(&mut clients),
                1 => clients[n] = new(n),
                2 => {
                    let (client, time) = (std::mem::replace(&mut clients[n], new(n)), world.time);
                    let left = world.registry.change(client.group, root(), time, |group, _| {
                        Ok(group.leave(&[(&client.id, None)], time.running))
                    });
                    assert!(matches!(left.unwrap()[..], [Ok(()) | Err(UnknownMemberId)]));
                }
                3 => world.pass(Duration::from_secs(random.random_range(0..12))),
                4..20 => world.pass(Duration::from_millis(random.random_range(0..300))),
                20..25 => world.store(),
                _ => world.act(&mut clients[n]),
            }
        }
        for _ in 0..300 {
            clients.iter_mut().for_each(|client| world.act(client));
            world.pass(Duration::from_millis(200));
        }
        // Once it is calm, a change of coordinator goes unnoticed.
        world.fail_over(&mut clients);
        for client in &mut clients {
            world.act(client);
            assert!(matches!(client.step, Step::Work), "{} doesn't work", client.id);
            assert_eq!(world.log.groups[client.group].members.len(), 4);
        }
    }
}
