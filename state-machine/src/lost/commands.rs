//! The command that gives lost records up.

use super::Placeholders;
use crate::{
    access::{self, Action, Permission},
    apply::{Applied, Context, Done, Session, or_refuse},
    codec::{Input, Malformed, Output, put_option, put_text},
    command::{Kinds, Replicated, answer},
    keys,
    level::FormatLevel,
    logs,
    outcome::Refused,
    types::{Incarnation, LogName, Offset},
    values::LogMeta,
    view::View,
};

const GIVE_UP: u8 = 69;

/// Replaces whole batches by one batch of placeholders.
///
/// Damage differs between replicas, so apply reads nothing of those batches. The leader has asked
/// every replica where they begin and end, and whether it has a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GiveUpRecords {
    pub name: LogName,
    pub placeholders: Placeholders,
    /// Also makes a table's log begin at this offset, and keeps all rows. Archives, mirrors and
    /// watchers derive rows from records, and would miss the lost changes. Below the log's start,
    /// they read the rows instead.
    pub compact_before: Option<Offset>,
}

answer!(GiveUpRecords => GivenUp(incarnation: Incarnation));

impl GiveUpRecords {
    fn obstacle(&self, log: &LogMeta) -> Option<&'static str> {
        let offsets = self.placeholders.offsets();
        let key = &self.placeholders.key;
        let is_stored = key.incarnation == log.incarnation
            && log.start_offset <= offsets.start
            && offsets.end <= log.next_offset
            && key.bytes_before <= log.total_bytes
            && key.saved_before <= log.savings.total_bytes;
        if !is_stored {
            return Some("the log doesn't have all of them. It may just have been trimmed");
        }
        let table = log.table.as_deref();
        let Some(before) = self.compact_before else {
            return table.is_some_and(|table| table.may_have_rows_in(&offsets)).then_some(
                "it is a table, and its copies would get wrong rows from placeholders. Add \
                 `--compact`, which keeps all rows, but also removes the earlier records from its log",
            );
        };
        let Some(table) = table.filter(|table| table.compacts()) else {
            return Some(
                "`--compact` needs a table, or a topic whose cleanup.policy includes compact",
            );
        };
        if !(offsets.end..=log.next_offset).contains(&before) {
            return Some("`--before` must be between the end of the batch and the end of the log");
        }
        let intact_before = if before == offsets.end { offsets.start } else { before };
        table.lacks_rows_before(intact_before).then_some(
            "`--compact` would remove intact records that have no rows yet, because the topic's \
             cleanup.policy has changed",
        )
    }
}

impl Replicated for GiveUpRecords {
    const KINDS: Kinds = &[(GIVE_UP, FormatLevel::V0_10)];

    fn encode(&self, out: &mut impl Output) {
        out.push(GIVE_UP);
        put_text(out, self.name.as_str());
        self.placeholders.encode(out);
        put_option(out, self.compact_before.map(|before| before.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            placeholders: Placeholders::read(input)?,
            compact_before: input.option()?.map(Offset),
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::all([(Action::Operate, None), (Action::Trim, Some(self.name.as_str()))])
            .on_audit_log_since(FormatLevel::V0_10)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let placeholders = self.placeholders;
        let name = self.name.as_str();
        let mut log = or_refuse!(logs::find(session, name, Some(placeholders.shown))?);
        if let Some(why) = self.obstacle(&log) {
            let refused = Refused::NotGivenUp { log: self.name.clone(), why };
            return Ok(Done::refused(Some(&log), refused));
        }
        if let Some(before) = self.compact_before
            && let Some(refused) = access::check_trim(session, name, before)?
        {
            return Ok(Done::refused(Some(&log), refused));
        }
        let mut listed = super::decode(session.row(&keys::placeholders())?.as_deref())?;
        listed.retain(|other| *other != placeholders);
        listed.push(placeholders);
        session.set_row(keys::placeholders(), Some(super::encode(&listed)));
        session.put_placeholders(placeholders);
        if let Some(before) = self.compact_before {
            logs::commands::raise_start(session, name, &mut log, before)?;
        }
        Ok(Done::accepted(Some(&log), log.incarnation))
    }
}
