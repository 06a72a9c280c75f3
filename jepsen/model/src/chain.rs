//! Proven age across sites: tickets, as `Prove` in copy.proto defines them, along a chain of an origin, a middle
//! site and an end site.
//!
//! A link's runner gets a ticket from one node of its target, takes a cut of the source, copies it, and returns the
//! ticket with the cut's age and the index of the copy. Any time may pass between these steps, and a proof may
//! arrive late, twice, out of order or at another node. Each node has its own clock, which begins again when it
//! restarts. That a cut is linearizable within its site is assumed: [`Protocol`](crate::Protocol) shows it.
//!
//! The claim is the same as within a site, and refers to the appends that the origin has acknowledged.

use std::collections::BTreeSet;

use stateright::{Model, Property};

/// The site of each node that has a copy: two are at the middle site, and one is at the end. Link `n` leads to site `n`.
const SITE: [usize; 3] = [MIDDLE, MIDDLE, END];
const MIDDLE: usize = 0;
const END: usize = 1;

/// A mistake in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// None: the protocol as built.
    None,
    /// The runner gets the ticket after the cut.
    TicketAfterCut,
    /// A cut of a copy has the age 0, like one of the origin.
    ChainDropsAge,
    /// The age is stated before the proof's index is applied.
    NoWaitForApply,
    /// A node accepts the ticket of another node.
    TicketOfAnotherNode,
    /// A node accepts a ticket from before its restart.
    TicketSurvivesRestart,
}

impl Mistake {
    /// All of them.
    pub const ALL: [Self; 5] = [
        Self::TicketAfterCut,
        Self::ChainDropsAge,
        Self::NoWaitForApply,
        Self::TicketOfAnotherNode,
        Self::TicketSurvivesRestart,
    ];
}

/// Bounds of the search.
#[derive(Clone, Debug)]
pub struct Chain {
    /// The mistake to make.
    pub mistake: Mistake,
    /// Ticks of time.
    pub max_time: i8,
    /// Appends.
    pub max_appends: usize,
    /// Proofs for the middle site, and for the end site.
    pub max_proofs: [u8; 2],
    /// Restarts of all nodes together.
    pub max_restarts: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Ticket {
    node: usize,
    restarts: u8,
    /// On that node's clock.
    time: i8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Cut {
    records: usize,
    age: i8,
}

/// A returned ticket. Each record is one entry, so an index is a number of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Proof {
    ticket: Ticket,
    source_age: i8,
    index: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Node {
    /// When its clock showed 0.
    boot: i8,
    restarts: u8,
    applied: usize,
    /// The proven moment on its own clock, and the index that it needs.
    proven: Option<(i8, usize)>,
}

/// A link's runner, and the log of its target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Link {
    ticket: Option<Ticket>,
    cut: Option<Cut>,
    proofs: u8,
    committed: usize,
}

/// The whole system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    now: i8,
    /// When the origin acknowledged each append.
    acked: Vec<i8>,
    nodes: [Node; 3],
    links: [Link; 2],
    network: BTreeSet<Proof>,
}

/// A step of the system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Time passes.
    Tick,
    /// The origin acknowledges an append.
    Append,
    /// A node gives its site's runner a ticket.
    Ticket(usize),
    /// The first runner takes a cut of the origin.
    CutOrigin,
    /// The second runner takes a cut at this node of the middle site.
    CutMiddle(usize),
    /// This link's runner copies its cut, and sends the proof.
    Copy(usize),
    /// A proof arrives at a node.
    Deliver(Proof, usize),
    /// A node applies one more entry.
    Apply(usize),
    /// A node restarts: what it applied stays, its proof and its clock don't.
    Restart(usize),
}

impl Chain {
    /// The age that a node may state.
    fn age(&self, state: &State, node: usize) -> Option<i8> {
        let node = &state.nodes[node];
        let (moment, index) = node.proven?;
        let applied = index <= node.applied || self.mistake == Mistake::NoWaitForApply;
        applied.then_some(state.now - node.boot - moment)
    }

    fn may_get_ticket(&self, state: &State, link: usize) -> bool {
        let Link { ticket, cut, proofs, .. } = &state.links[link];
        let in_turn = cut.is_some() == (self.mistake == Mistake::TicketAfterCut);
        ticket.is_none() && in_turn && *proofs < self.max_proofs[link]
    }

    fn may_cut(&self, state: &State, link: usize) -> bool {
        let Link { ticket, cut, proofs, .. } = &state.links[link];
        let in_turn = ticket.is_some() != (self.mistake == Mistake::TicketAfterCut);
        cut.is_none() && in_turn && *proofs < self.max_proofs[link]
    }

    fn accepts(&self, state: &State, node: usize, ticket: Ticket) -> bool {
        match ticket.node == node {
            true => {
                ticket.restarts == state.nodes[node].restarts
                    || self.mistake == Mistake::TicketSurvivesRestart
            }
            false => {
                SITE[ticket.node] == SITE[node] && self.mistake == Mistake::TicketOfAnotherNode
            }
        }
    }
}

impl Model for Chain {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut state = State::default();
        // Clocks are not synchronized.
        state.nodes[1].boot = -1;
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let mut offer = |possible: bool, action| actions.extend(possible.then_some(action));
        offer(state.now < self.max_time, Action::Tick);
        offer(state.acked.len() < self.max_appends, Action::Append);
        offer(self.may_cut(state, MIDDLE), Action::CutOrigin);
        for (number, link) in state.links.iter().enumerate() {
            offer(link.ticket.is_some() && link.cut.is_some(), Action::Copy(number));
        }
        let restarts: u8 = state.nodes.iter().map(|node| node.restarts).sum();
        for (number, (node, site)) in state.nodes.iter().zip(SITE).enumerate() {
            let current = node.applied == state.links[site].committed;
            offer(self.may_get_ticket(state, site), Action::Ticket(number));
            offer(site == MIDDLE && current && self.may_cut(state, END), Action::CutMiddle(number));
            offer(!current, Action::Apply(number));
            offer(restarts < self.max_restarts, Action::Restart(number));
            for proof in &state.network {
                offer(self.accepts(state, number, proof.ticket), Action::Deliver(*proof, number));
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Tick => state.now += 1,
            Action::Append => state.acked.push(state.now),
            Action::Ticket(node) => {
                let Node { boot, restarts, .. } = state.nodes[node];
                let ticket = Ticket { node, restarts, time: state.now - boot };
                state.links[SITE[node]].ticket = Some(ticket);
            }
            Action::CutOrigin => {
                state.links[MIDDLE].cut = Some(Cut { records: state.acked.len(), age: 0 });
            }
            Action::CutMiddle(node) => {
                // A cut of unknown age proves nothing.
                let age = self.age(last, node)?;
                let age = if self.mistake == Mistake::ChainDropsAge { 0 } else { age };
                state.links[END].cut = Some(Cut { records: state.nodes[node].applied, age });
            }
            Action::Copy(link) => {
                let link = &mut state.links[link];
                let (ticket, cut) = (link.ticket.take()?, link.cut.take()?);
                link.committed = link.committed.max(cut.records);
                link.proofs += 1;
                state.network.insert(Proof { ticket, source_age: cut.age, index: link.committed });
            }
            Action::Deliver(Proof { ticket, source_age, index }, node) => {
                let (node, moment) = (&mut state.nodes[node], ticket.time - source_age);
                if node.proven.is_some_and(|(known, _)| known >= moment) {
                    return None;
                }
                node.proven = Some((moment, index));
            }
            Action::Apply(node) => state.nodes[node].applied += 1,
            Action::Restart(node) => {
                let node = &mut state.nodes[node];
                (node.boot, node.proven) = (state.now, None);
                node.restarts += 1;
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a stated age is never too young", |model: &Self, state: &State| {
                state.nodes.iter().enumerate().all(|(number, node)| {
                    let Some(age) = model.age(state, number) else { return true };
                    state.acked.iter().filter(|at| **at < state.now - age).count() <= node.applied
                })
            }),
            Property::sometimes(
                "an age at the end needs a record",
                |model: &Self, state: &State| {
                    let needs = |age: i8| state.acked.iter().any(|at| *at < state.now - age);
                    model.age(state, SITE.len() - 1).is_some_and(needs)
                },
            ),
        ]
    }
}
