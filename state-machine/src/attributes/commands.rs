//! The command that changes a log's attributes.

use super::{Attributes, Versioned, describe, load, store};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session, or_refuse},
    codec::{Input, Malformed, Output, put_option, put_text},
    command::{Kinds, Replicated, answer},
    level::FormatLevel,
    logs,
    outcome::{LogDescription, Refused},
    retention::{AT_ONCE, apply::set_due},
    schedule,
    types::{Incarnation, LogName},
    view::View,
};

const SET_ATTRIBUTES: u8 = 39;

/// Replaces all attributes of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAttributes {
    pub name: LogName,
    pub attributes: Attributes,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
    /// Refuse a change if they have another version.
    pub expected_version: Option<u64>,
}

answer!(SetAttributes => AttributesSet(log: LogDescription));

impl Replicated for SetAttributes {
    const KINDS: Kinds = &[(SET_ATTRIBUTES, FormatLevel::V0_8)];

    fn encode(&self, out: &mut impl Output) {
        out.push(SET_ATTRIBUTES);
        put_text(out, self.name.as_str());
        self.attributes.encode(out);
        put_option(out, self.incarnation.map(|i| i.0));
        put_option(out, self.expected_version);
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            attributes: Attributes::read(input)?,
            incarnation: input.option()?.map(Incarnation),
            expected_version: input.option()?,
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = &self.name;
        let mut log = or_refuse!(logs::find(session, name.as_str(), self.incarnation)?);
        if log.is_schedule()
            && let Some(refused) = schedule::rules::refuses_attributes(name, &self.attributes)
        {
            return Ok(Done::refused(Some(&log), refused));
        }
        let before = load(session, &log)?.map(|found| found.attributes).unwrap_or_default();
        // A repetition finds its own attributes under the next version, and succeeds.
        if before != self.attributes {
            let actual = log.attributes_version;
            if let Some(expected) = self.expected_version.filter(|expected| *expected != actual) {
                let refused = Refused::AttributesChanged { log: name.clone(), expected, actual };
                return Ok(Done::refused(Some(&log), refused));
            }
            // A copy can be given any version.
            let Some(version) = actual.checked_add(1) else {
                let refused =
                    Refused::Overflow { log: name.clone(), what: "the attributes' version" };
                return Ok(Done::refused(Some(&log), refused));
            };
            let new = Versioned { version, attributes: self.attributes.clone() };
            let counted_bytes = log.counted_bytes();
            store(session, &mut log, Some(&new))?;
            if log.counted_bytes() > counted_bytes {
                set_due(session, &mut log, Some(AT_ONCE));
            }
            session.set_log(name.as_str(), Some(log.clone()));
        }
        Ok(Done::accepted(Some(&log), describe(session, name, &log)?))
    }
}
