//! The groups of one log: how much memory they take, and which ones have to be stored.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kafka_protocol::ResponseError as Error;

use super::{Answer, access::User, group::Group, idleness::Idleness, stored::StoredGroup};

pub const MAX_GROUP_BYTES: usize = 8 << 20;
/// For all groups of a log.
pub const MAX_LOG_BYTES: usize = 16 << 20;
/// The longest string of Kafka's older message versions.
pub const MAX_NAME_BYTES: usize = i16::MAX as usize;

#[derive(Clone, Copy, Debug, Default)]
pub struct Time {
    /// For sessions, rebalances and expiry.
    pub running: Duration,
    /// Only for [`Group::used_ms`].
    pub unix_ms: u64,
}

#[derive(Default)]
pub struct Registry {
    /// Each with the bytes that `bytes` counts for it.
    groups: BTreeMap<String, (Group, usize)>,
    bytes: usize,
    unstored: BTreeSet<String>,
    /// Counts the changes that have to be stored.
    revision: u64,
}

impl Registry {
    pub fn restore(stored: BTreeMap<String, StoredGroup>, time: Time) -> Self {
        let mut registry = Self::default();
        for (name, group) in stored {
            registry.groups.insert(name.clone(), (Group::restore(group, time.running), 0));
            registry.settle(&name, time);
        }
        registry
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, &Group)> {
        self.groups.iter().map(|(name, (group, _))| (name, group))
    }

    /// For the gateway itself.
    pub fn get(&self, name: &str) -> Option<&Group> {
        self.groups.get(name).map(|(group, _)| group)
    }

    pub fn view(&self, name: &str, user: User<'_>) -> Answer<Option<&Group>> {
        match self.get(name) {
            Some(group) if !user.may_view(name, group) => Err(Error::GroupAuthorizationFailed),
            found => Ok(found),
        }
    }

    /// For everything that neither has to be stored nor changes the group's size.
    pub fn find(&mut self, name: &str, user: User<'_>) -> Answer<Option<&mut Group>> {
        match self.groups.get_mut(name) {
            Some((group, _)) if !user.may_enter(name, group) => {
                Err(Error::GroupAuthorizationFailed)
            }
            found => Ok(found.map(|(group, _)| group)),
        }
    }

    /// Changes a group, which is empty if it didn't exist. `change` also gets the bytes by which it may grow.
    pub fn change<T>(
        &mut self,
        name: &str,
        user: User<'_>,
        time: Time,
        change: impl FnOnce(&mut Group, usize) -> Answer<T>,
    ) -> Answer<T> {
        if name.len() > MAX_NAME_BYTES {
            return Err(Error::InvalidGroupId);
        }
        self.find(name, user)?;
        let (group, counted) = self.groups.entry(name.to_owned()).or_default();
        let own = if *counted == 0 { name.len() + group.bytes() } else { *counted };
        let limit = MAX_GROUP_BYTES.min(MAX_LOG_BYTES.saturating_sub(self.bytes - *counted));
        let answer = change(group, limit.saturating_sub(own));
        self.settle(name, time);
        answer
    }

    /// Keeps a group from expiring.
    pub fn note_use(&mut self, name: &str, time: Time) {
        if let Some((group, _)) = self.groups.get_mut(name) {
            group.note_use(time);
            self.settle(name, time);
        }
    }

    pub fn delete(&mut self, name: &str) {
        if let Some((_, counted)) = self.groups.remove(name) {
            self.bytes -= counted;
            self.mark(name);
        }
    }

    pub fn tick(&mut self, time: Time) {
        let mut touched = Vec::new();
        let mut idle = Vec::new();
        for (name, (group, _)) in &mut self.groups {
            let pending = group.pending.len();
            group.tick(time.running);
            if group.changed || group.pending.len() != pending {
                touched.push(name.clone());
            } else if group.count_idleness(time) {
                idle.push(name.clone());
            }
        }
        for name in idle {
            self.mark(&name);
        }
        for name in touched {
            self.settle(&name, time);
        }
    }

    /// Takes the groups that have changed, and with `all` also the others. `None`: the group was deleted.
    pub fn take_unstored(&mut self, all: bool) -> Vec<(String, Option<StoredGroup>)> {
        let mut names = std::mem::take(&mut self.unstored);
        if all {
            names.extend(self.groups.keys().cloned());
        }
        let store = |name: String| {
            let stored = self.groups.get(&name).map(|(group, _)| group.store());
            (name, stored)
        };
        names.into_iter().map(store).collect()
    }

    fn settle(&mut self, name: &str, time: Time) {
        let Some((group, counted)) = self.groups.get_mut(name) else { return };
        let (vacant, changed) = (group.is_vacant(), std::mem::take(&mut group.changed));
        let bytes = if vacant { 0 } else { name.len() + group.bytes() };
        self.bytes = self.bytes - std::mem::replace(counted, bytes) + bytes;
        if changed {
            group.used_ms = time.unix_ms;
            group.idleness = Idleness::beginning_at(time);
            self.mark(name);
        }
        if vacant {
            self.groups.remove(name);
        }
    }

    fn mark(&mut self, name: &str) {
        self.unstored.insert(name.to_owned());
        self.revision += 1;
    }
}
