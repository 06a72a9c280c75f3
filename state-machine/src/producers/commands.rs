//! The commands that remove producers.

use super::{
    Listing,
    apply::{forget, forget_if_stored},
};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session, or_refuse},
    codec::{Input, Malformed, Output, list, put_option, put_text, put_varint},
    command::{Kinds, Replicated, answer},
    level::FormatLevel,
    limits::EXPIRED_PRODUCERS,
    logs,
    types::{Incarnation, LogName, ProducerId},
    view::View,
};

const END_PRODUCER: u8 = 9;
const EXPIRE_PRODUCERS: u8 = 84;

/// Forgets a producer that has finished appending.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndProducer {
    pub name: LogName,
    pub producer: ProducerId,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(EndProducer => ProducerEnded(incarnation: Incarnation, known: bool));

impl Replicated for EndProducer {
    const KINDS: Kinds = &[(END_PRODUCER, FormatLevel::V0_7)];

    fn encode(&self, out: &mut impl Output) {
        out.push(END_PRODUCER);
        put_text(out, self.name.as_str());
        out.extend_from_slice(&self.producer.0);
        put_option(out, self.incarnation.map(|i| i.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            producer: ProducerId(input.array()?),
            incarnation: input.option()?.map(Incarnation),
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Append, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(logs::find(session, name, self.incarnation)?);
        let live = session.first_live_bucket();
        let listing = forget_if_stored(session, &mut log, self.producer)?;
        if listing.is_some() {
            session.set_log(name, Some(log.clone()));
        }
        let known = listing.is_some_and(|listing| listing.bucket >= live);
        Ok(Done::accepted(Some(&log), (log.incarnation, known)))
    }
}

/// Deletes the rows of those of these producers that have expired. The leader proposes this, also for copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpireProducers {
    pub name: LogName,
    /// At most [`EXPIRED_PRODUCERS`]. An entry that the log doesn't have is ignored: its producer has appended since.
    pub listings: Vec<Listing>,
}

answer!(ExpireProducers => ProducersExpired(count: u64));

impl Replicated for ExpireProducers {
    const KINDS: Kinds = &[(EXPIRE_PRODUCERS, FormatLevel::V0_11)];

    fn encode(&self, out: &mut impl Output) {
        out.push(EXPIRE_PRODUCERS);
        put_text(out, self.name.as_str());
        put_varint(out, self.listings.len() as u64);
        self.listings.iter().for_each(|listing| listing.encode(out));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let name = input.log_name()?;
        let listings = list(input, Listing::read)?;
        if listings.len() > EXPIRED_PRODUCERS {
            return Err(Malformed("too many producers to remove in one step"));
        }
        Ok(Self { name, listings })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Trim, &self.name).or_a_node()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(logs::find_any(session, name, None)?);
        let live = session.first_live_bucket();
        let before = log.producers;
        for listing in &self.listings {
            if listing.bucket < live && session.is_listed(log.incarnation, listing)? {
                forget(session, &mut log, listing)?;
            }
        }
        let count = before - log.producers;
        if count > 0 {
            session.set_log(name, Some(log.clone()));
        }
        Ok(Done::accepted(Some(&log), count))
    }
}
