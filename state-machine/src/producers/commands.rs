//! The command that ends a producer.

use super::apply::forget;
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session, or_refuse},
    codec::{Input, Malformed, Output, put_option, put_text},
    command::{Kinds, Replicated, answer},
    level::FormatLevel,
    logs,
    types::{Incarnation, LogName, ProducerId},
    view::View,
};

const END_PRODUCER: u8 = 9;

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
        let bucket = session.producer(log.incarnation, self.producer)?.map(|head| head.bucket);
        if let Some(bucket) = bucket {
            forget(session, &mut log, bucket, self.producer)?;
            session.set_log(name, Some(log.clone()));
        }
        let known = bucket.is_some_and(|bucket| bucket >= live);
        Ok(Done::accepted(Some(&log), (log.incarnation, known)))
    }
}
