//! From one generation to the next: joining, assigning, leaving and expiring.
//!
//! Cooperative rebalancing needs nothing of its own. A member that has given up partitions joins again with other
//! metadata, which starts the second round.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use kafka_protocol::ResponseError as Error;
use tokio::sync::oneshot;

use super::{
    Answer, assignment,
    group::{Group, Identity, Joined, Member, Phase, Synced, pending_bytes, reply},
    stored::Profile,
};

/// The first generation waits this long for each further member, so that members which start together rebalance once.
pub const INITIAL_DELAY: Duration = Duration::from_millis(500);
const MAX_INITIAL_DELAY: Duration = Duration::from_secs(3);
/// Each join and each commit looks at all members.
pub const MAX_MEMBERS: usize = 2000;

pub struct Join {
    /// Empty if the member has no id yet.
    pub member: String,
    /// The id that it gets in that case.
    pub fresh_id: String,
    /// The client understands `MEMBER_ID_REQUIRED`.
    pub id_first: bool,
    /// As a leader, it can be told not to assign.
    pub can_skip_assignment: bool,
    pub protocol_type: String,
    pub profile: Profile,
}

impl Group {
    /// The group may grow by `capacity` bytes.
    pub fn join(
        &mut self,
        join: Join,
        capacity: usize,
        now: Duration,
    ) -> Answer<oneshot::Receiver<Answer<Joined>>> {
        let Join {
            member: given,
            fresh_id,
            id_first,
            can_skip_assignment,
            protocol_type,
            mut profile,
        } = join;
        if !self.consumers.is_empty() {
            return Err(Error::InconsistentGroupProtocol);
        }
        let former = self.former_id(&given, profile.instance.as_deref())?;
        let before = former.as_ref().and_then(|id| self.members.get(id));
        if let Some(before) = before {
            profile.instance.clone_from(&before.profile.instance);
        }
        self.check_protocols(former.as_deref(), &protocol_type, &profile)?;
        let id = if given.is_empty() { &fresh_id } else { &given }.clone();
        let reserved = if self.pending.contains_key(&id) { pending_bytes(&id) } else { 0 };
        let freed = before.map_or(reserved, |before| before.profile.bytes(&id));
        if profile.bytes(&id) > capacity.saturating_add(freed)
            || (before.is_none() && self.members.len() >= MAX_MEMBERS)
        {
            return Err(Error::GroupMaxSizeReached);
        }
        if given.is_empty() && profile.instance.is_none() && id_first {
            return Err(self.reserve(id, now + profile.session()));
        }
        self.pending.remove(&id);
        if self.members.is_empty() {
            self.epochs.clear();
            self.uses_consumer_protocol = false;
        }

        let restarted = given.is_empty() && former.is_some();
        let continues = protocol_type == self.protocol_type
            && before.is_some_and(|before| self.continues(&id, before, &profile, restarted));
        let known_leader = self.leader.clone();
        let mut member = match &former {
            Some(former) if restarted => self.remove(former, Error::FencedInstanceId),
            Some(former) => self.members.remove(former),
            None => None,
        }
        .unwrap_or(Member { newcomer: true, ..Member::default() });
        if former.as_ref() == Some(&self.leader) {
            self.leader.clone_from(&id);
        }
        member.refuse(Error::RebalanceInProgress);
        (member.profile, member.seen) = (profile, now);
        self.protocol_type = protocol_type;

        let (sender, receiver) = oneshot::channel();
        if continues {
            self.insert(id.clone(), member);
            // A restarted leader must not assign, because nobody would get the result. An older client is kept from
            // that by not finding its own id as the leader's.
            let skip_assignment = restarted && can_skip_assignment && id == self.leader;
            let leader = if skip_assignment { &id } else { &known_leader };
            reply(&mut Some(sender), Ok(Joined { skip_assignment, ..self.joined(&id, leader) }));
        } else {
            self.insert(id, Member { joining: Some(sender), ..member });
            self.begin_rebalance(now);
            self.advance(now);
        }
        Ok(receiver)
    }

    /// The id under which the sender of a join is a member already.
    fn former_id(&mut self, given: &str, instance: Option<&str>) -> Answer<Option<String>> {
        if given.is_empty() {
            return Ok(instance.and_then(|instance| self.instances.get(instance)).cloned());
        }
        if instance.is_none() && self.pending.contains_key(given) {
            return Ok(None);
        }
        self.member(given, instance).map(|_| Some(given.to_owned()))
    }

    fn reserve(&mut self, id: String, until: Duration) -> Error {
        if self.pending.len() >= MAX_MEMBERS {
            return Error::CoordinatorLoadInProgress;
        }
        self.pending.insert(id, until);
        Error::MemberIdRequired
    }

    /// Keeps the invariant that there is a protocol which all members support.
    fn check_protocols(&self, own: Option<&str>, kind: &str, profile: &Profile) -> Answer<()> {
        let others = || self.members.iter().filter(|(id, _)| Some(id.as_str()) != own);
        let shared = |name| others().all(|(_, other)| other.profile.metadata(name).is_some());
        let same_kind = kind == self.protocol_type || others().next().is_none();
        if !kind.is_empty() && same_kind && profile.protocols.iter().any(|p| shared(&p.name)) {
            return Ok(());
        }
        Err(Error::InconsistentGroupProtocol)
    }

    /// Whether a member that joins again can stay in the current generation.
    fn continues(&self, id: &str, before: &Member, profile: &Profile, restarted: bool) -> bool {
        let same = before.profile.protocols == profile.protocols;
        match self.phase {
            // Its metadata differs after a restart, because it lists the partitions that the member holds. A held
            // member joins only because it was told to, and some clients change their metadata with each join.
            Phase::Stable if restarted || before.is_held => {
                let topics = |of: &Profile| of.subscription(&self.protocol_type, &self.protocol);
                profile.names().eq(before.profile.names())
                    && topics(profile) == topics(&before.profile)
            }
            // The leader joins to ask for a rebalance, for example when a topic has grown.
            Phase::Stable => same && id != self.leader,
            // The leader may be assigning to the id from before the restart.
            Phase::Syncing { .. } => same && !restarted,
            Phase::Empty | Phase::Joining { .. } => false,
        }
    }

    fn joined(&self, id: &str, leader: &str) -> Joined {
        let describe = |(id, member): (&String, &Member)| {
            let metadata = member.profile.metadata(&self.protocol).cloned().unwrap_or_default();
            (id.clone(), member.profile.instance.clone(), metadata)
        };
        Joined {
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: leader.to_owned(),
            member: id.to_owned(),
            skip_assignment: false,
            members: if id == leader {
                self.members.iter().map(describe).collect()
            } else {
                vec![]
            },
        }
    }

    /// `assignments` count only from the leader, and only if they take at most `capacity` bytes.
    pub fn sync(
        &mut self,
        who: Identity<'_>,
        (protocol_type, protocol): (Option<&str>, Option<&str>),
        assignments: &BTreeMap<&str, &[u8]>,
        capacity: usize,
        now: Duration,
    ) -> Answer<oneshot::Receiver<Answer<Synced>>> {
        self.heartbeat(who, now)?;
        if protocol_type.is_some_and(|kind| kind != self.protocol_type)
            || protocol.is_some_and(|name| name != self.protocol)
        {
            return Err(Error::InconsistentGroupProtocol);
        }
        if self.phase != Phase::Stable && who.member == self.leader {
            let of = |id: &String| assignments.get(id.as_str()).copied().unwrap_or_default();
            if self.members.keys().map(|id| of(id).len()).sum::<usize>() > capacity {
                self.begin_rebalance(now);
                return Err(Error::GroupMaxSizeReached);
            }
            for (id, member) in &mut self.members {
                member.assignment = Bytes::copy_from_slice(of(id));
            }
            (self.phase, self.changed) = (Phase::Stable, true);
        } else if self.is_outdated_by(who.member, assignments) {
            self.begin_rebalance(now);
            return Err(Error::RebalanceInProgress);
        }
        let (sender, receiver) = oneshot::channel();
        let member = self.member(who.member, None)?;
        member.refuse(Error::RebalanceInProgress);
        member.syncing = Some(sender);
        if self.phase == Phase::Stable {
            for member in self.members.values_mut().filter(|member| member.syncing.is_some()) {
                let synced = Synced {
                    protocol_type: self.protocol_type.clone(),
                    protocol: self.protocol.clone(),
                    assignment: member.assignment.clone(),
                };
                member.seen = now;
                reply(&mut member.syncing, Ok(synced));
            }
        }
        Ok(receiver)
    }

    /// A held leader that joins again assigns again. If topics have changed meanwhile, only its result shows that,
    /// because the leader now believes that it has handled the change.
    fn is_outdated_by(&self, sender: &str, assignments: &BTreeMap<&str, &[u8]>) -> bool {
        let is_held = self.members.get(sender).is_some_and(|member| member.is_held);
        if !is_held || sender != self.leader || assignments.is_empty() {
            return false;
        }
        let current = self.members.values().map(|member| &member.assignment[..]);
        assignment::union(&self.protocol_type, current)
            != assignment::union(&self.protocol_type, assignments.values().copied())
    }

    /// Removes members, given by member id and instance id. An instance id alone is enough.
    pub fn leave(&mut self, leaving: &[(&str, Option<&str>)], now: Duration) -> Vec<Answer<()>> {
        if !self.consumers.is_empty() {
            return self.evict_consumers(leaving);
        }
        let before = self.members.len();
        let leave =
            |&(given, instance): &(&str, Option<&str>)| match self.former_id(given, instance)? {
                Some(id) => {
                    self.remove(&id, Error::UnknownMemberId).map(drop).ok_or(Error::UnknownMemberId)
                }
                None => self.pending.remove(given).map(drop).ok_or(Error::UnknownMemberId),
            };
        let answers = leaving.iter().map(leave).collect();
        if self.members.len() < before {
            self.begin_rebalance(now);
            self.advance(now);
        }
        answers
    }

    /// Lets sessions, delays and rebalances time out.
    pub fn tick(&mut self, now: Duration) {
        self.expire_consumers(now);
        self.pending.retain(|_, until| now < *until);
        let unassigned =
            matches!(self.phase, Phase::Syncing { since } if self.is_overdue(since, now));
        if self.evict(|member| member.expired(now) || (unassigned && member.syncing.is_none())) {
            self.begin_rebalance(now);
        }
        self.advance(now);
    }

    /// Removes all members. They join again, and continue at the committed offsets.
    pub fn dismiss_members(&mut self, now: Duration) {
        self.dismiss_principals(|_| true, now);
    }

    /// Removes the members of some principals.
    pub fn dismiss_principals(&mut self, which: impl Fn(&str) -> bool, now: Duration) {
        self.remove_consumers(|_, member| which(&member.subscription.principal));
        if self.evict(|member| which(&member.profile.principal)) {
            self.begin_rebalance(now);
            self.advance(now);
        }
    }

    fn is_overdue(&self, since: Duration, now: Duration) -> bool {
        self.members.values().all(|member| now >= since + member.profile.rebalance())
    }

    /// Returns whether any member was removed.
    fn evict(&mut self, which: impl Fn(&Member) -> bool) -> bool {
        let ids = self.members.iter().filter(|(_, member)| which(member));
        let ids: Vec<String> = ids.map(|(id, _)| id.clone()).collect();
        for id in &ids {
            self.remove(id, Error::UnknownMemberId);
        }
        !ids.is_empty()
    }

    fn begin_rebalance(&mut self, now: Duration) {
        let (since, not_before) = match self.phase {
            Phase::Empty => (now, now + INITIAL_DELAY),
            Phase::Joining { since, not_before } if now < not_before => {
                (since, (now + INITIAL_DELAY).min(since + MAX_INITIAL_DELAY))
            }
            Phase::Joining { .. } => return,
            Phase::Syncing { .. } | Phase::Stable => (now, now),
        };
        self.phase = Phase::Joining { since, not_before };
        for member in self.members.values_mut().filter(|member| member.syncing.is_some()) {
            member.seen = now;
            member.refuse(Error::RebalanceInProgress);
        }
    }

    /// Begins the next generation if all members have joined, or if the time for that is over.
    fn advance(&mut self, now: Duration) {
        let Phase::Joining { since, not_before } = self.phase else { return };
        let joined = self.members.values().filter(|member| member.joining.is_some()).count();
        if joined > 0 && now < not_before {
            return;
        }
        if joined < self.members.len() {
            if !self.is_overdue(since, now) {
                return;
            }
            // A static member keeps its place until its session expires.
            self.evict(|member| member.joining.is_none() && member.profile.instance.is_none());
            if joined == 0 && !self.members.is_empty() {
                self.phase = Phase::Joining { since: now, not_before: now };
                return;
            }
        }
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.changed = true;
        self.phase = if joined == 0 { Phase::Empty } else { Phase::Syncing { since: now } };
        self.protocol = self.vote().unwrap_or_default();
        let present = self.members.iter().filter(|(_, member)| member.joining.is_some());
        let present: Vec<String> = present.map(|(id, _)| id.clone()).collect();
        if !present.contains(&self.leader) {
            self.leader = present.first().cloned().unwrap_or_default();
        }
        let answers: Vec<Joined> = present.iter().map(|id| self.joined(id, &self.leader)).collect();
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
            member.newcomer = false;
            member.is_held = false;
        }
        for answer in answers {
            if let Some(member) = self.members.get_mut(&answer.member) {
                member.seen = now;
                reply(&mut member.joining, Ok(answer));
            }
        }
    }

    /// Each member votes for its favourite among the protocols that all support.
    fn vote(&self) -> Option<String> {
        let profiles = || self.members.values().map(|member| &member.profile);
        let shared = |name: &&str| profiles().all(|profile| profile.metadata(name).is_some());
        let candidates: Vec<&str> = profiles().next()?.names().filter(shared).collect();
        let votes: Vec<&str> =
            profiles().filter_map(|p| p.names().find(|name| candidates.contains(name))).collect();
        let count = |name: &&&str| votes.iter().filter(|vote| vote == name).count();
        candidates.iter().rev().max_by_key(count).map(|name| (*name).to_owned())
    }
}
