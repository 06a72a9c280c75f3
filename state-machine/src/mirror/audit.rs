//! The record of a change of a link, for the audit log.
//!
//! Every group gets each change, and the group that has the audit log records it in the same step.
//! A repeated command changes nothing, so it leaves no second record.

use bytes::Bytes;

use super::{ENDING_TERM, Link, Role};
use crate::{
    access::{self, AUDIT_LOG},
    apply::{Context, Session},
    batch::{self, RecordRef},
    codec::Input,
    command::PartView,
    outcome::Appended,
    types::Batch,
    view::{View, ViewError},
};

fn event(before: Option<&Link>, after: Option<&Link>) -> Option<&'static str> {
    let Some(before) = before else { return Some("created") };
    let Some(after) = after else { return Some("deleted") };
    if before.term != after.term {
        return Some(match after.role {
            _ if before.peer != after.peer => "redirected",
            Role::Copy => "sealed",
            Role::Source if after.term == ENDING_TERM => "copies_kept",
            Role::Source if after.forced => "promoted",
            Role::Source if before.role == Role::Source => "redirected",
            Role::Source => "switched",
        });
    }
    let differences = [
        (before.peer != after.peer, "redirected"),
        (before.forced != after.forced, "rejoined"),
        (before.key != after.key, "extended"),
        (before.limits != after.limits, "limits_set"),
    ];
    differences.into_iter().find_map(|(differs, event)| differs.then_some(event))
}

/// Names and patterns have no characters that JSON escapes.
fn text(context: Context<'_>, event: &str, link: &Link) -> String {
    let mut peer = format!("{:032x}", u128::from_be_bytes(link.peer));
    [8, 13, 18, 23].into_iter().for_each(|at| peer.insert(at, '-'));
    format!(
        "{{\"time_ms\":{},\"by\":\"{}\",\"changes\":[],\"link\":\"{}\",\"event\":\"{event}\",\
         \"role\":\"{}\",\"term\":{},\"peer_cluster_id\":\"{peer}\",\"patterns\":[\"{}\"],\
         \"max_loss_ms\":{},\"max_age_ms\":{}}}",
        context.timestamp.0,
        context.principal.unwrap_or("an anonymous caller"),
        link.key.name.as_str(),
        if link.role == Role::Copy { "copy" } else { "source" },
        link.term,
        link.key.patterns.join("\",\""),
        link.limits.max_loss_ms,
        link.limits.max_age_ms,
    )
}

/// Records an accepted change. A cluster has no audit log until it has principals.
pub(super) fn record<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    before: Option<&Link>,
    after: Option<&Link>,
) -> Result<Vec<Appended>, ViewError> {
    let text = after.or(before).and_then(|link| Some(text(context, event(before, after)?, link)));
    let Some(text) = text else { return Ok(Vec::new()) };
    // A fenced log of this name is from before the name was reserved.
    if !session.group.owns(AUDIT_LOG)
        || session.log(AUDIT_LOG)?.is_none_or(|log| log.writer_epoch.is_some())
    {
        return Ok(Vec::new());
    }
    let record = RecordRef { value: text.as_bytes(), ..RecordRef::default() };
    let batch = Batch::validate(batch::encode([record]), None).expect("one record is valid");
    let mut encoded: Vec<u8> = Vec::new();
    access::commands::audit_part(batch).encode(&mut encoded);
    let encoded = Bytes::from(encoded);
    let part = PartView::decode(&encoded, &mut Input(&encoded)).expect("an encoded part decodes");
    access::commands::record(session, context, &part)
}
