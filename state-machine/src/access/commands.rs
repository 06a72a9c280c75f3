//! The command that changes the table of principals.

use std::{collections::BTreeMap, ops::ControlFlow};

use bytes::Bytes;

use super::{
    AUDIT_LOG, Accounts, Action, Permission, Principal, PrincipalName, Violation, read_name,
};
use crate::{
    append,
    apply::{Applied, Context, Done, Session},
    codec::{Input, Malformed, Output, owned, put_option, put_text},
    command::{AppendPart, Command, CreateLog, Kinds, PartView, Replicated, answer},
    keys,
    level::FormatLevel,
    limits::MAX_PRINCIPALS,
    outcome::{Appended, Refused},
    types::{AccessRevision, Batch},
    view::View,
    view::ViewError,
};

const SET_ACCESS: u8 = 11;
/// [`SET_ACCESS`], with storage quotas.
const SET_ACCESS_STORED: u8 = 15;
/// [`SET_ACCESS_STORED`], with the action `replicate`.
const SET_ACCESS_REPLICATE: u8 = 32;
/// [`SET_ACCESS_REPLICATE`], with the action `delegate`.
const SET_ACCESS_DELEGATE: u8 = 42;
/// [`SET_ACCESS_DELEGATE`], with rules about topics, the action `view`, revoked certificates and tokens' times of issue.
const SET_ACCESS_SAFEGUARDS: u8 = 62;
/// [`SET_ACCESS_SAFEGUARDS`], with sponsors, logins, the action `own`, and prefixes that end with '-' or '_'.
const SET_ACCESS_SERVICE: u8 = 73;
/// [`SET_ACCESS_SERVICE`], with certificates that are revoked under any name.
const SET_ACCESS_ANY_NAME: u8 = 88;

/// A change of the table of principals.
///
/// Changes are made in group 0, which gives each the revision of its own log index. The leaders of the
/// other groups copy them, with the revision that they had there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessChange {
    /// The table that the change was made for. Refused if it has another revision meanwhile.
    pub expected: AccessRevision,
    /// The revision of the copied table, at least `expected`; `None` for a new one.
    pub revision: Option<AccessRevision>,
    /// Whether commands without a principal are refused from then on.
    pub enforced: bool,
    /// Random bytes, which become [`crate::access::AccessMeta::node_secret`] if there is none.
    pub node_secret: [u8; 32],
    /// New rows; `None` removes a principal.
    pub changes: Vec<(PrincipalName, Option<Principal>)>,
    /// Appended to [`crate::access::AUDIT_LOG`] in the same step.
    pub audit: Option<Batch>,
}

answer!(AccessChange => AccessSet(revision: AccessRevision, audited: Vec<Appended>));

impl From<AccessChange> for Command {
    fn from(change: AccessChange) -> Self {
        Self::SetAccess(change)
    }
}

impl AccessChange {
    pub(crate) const KINDS: Kinds = &[
        (SET_ACCESS, FormatLevel::V0_7),
        (SET_ACCESS_STORED, FormatLevel::V0_7),
        (SET_ACCESS_REPLICATE, FormatLevel::V0_8),
        (SET_ACCESS_DELEGATE, FormatLevel::V0_8),
        (SET_ACCESS_SAFEGUARDS, FormatLevel::V0_9),
        (SET_ACCESS_SERVICE, FormatLevel::V0_10),
        (SET_ACCESS_ANY_NAME, FormatLevel::V0_11),
    ];

    fn kind(&self) -> u8 {
        let mut principals = self.changes.iter().filter_map(|(_, new)| new.as_ref());
        if principals.clone().any(Principal::revokes_any_name) {
            SET_ACCESS_ANY_NAME
        } else if principals.clone().any(Principal::needs_service) {
            SET_ACCESS_SERVICE
        } else if principals.clone().any(Principal::needs_safeguards) {
            SET_ACCESS_SAFEGUARDS
        } else if principals.clone().any(|new| new.names(Action::Delegate)) {
            SET_ACCESS_DELEGATE
        } else if principals.clone().any(|new| new.names(Action::Replicate)) {
            SET_ACCESS_REPLICATE
        } else if principals.any(|new| new.quotas.stored_bytes.is_some()) {
            SET_ACCESS_STORED
        } else {
            SET_ACCESS
        }
    }

    pub(crate) fn encode(&self, out: &mut impl Output) {
        out.push(self.kind());
        out.extend_from_slice(&self.expected.0.to_le_bytes());
        put_option(out, self.revision.map(|r| r.0));
        out.push(u8::from(self.enforced));
        out.extend_from_slice(&self.node_secret);
        let count = u16::try_from(self.changes.len()).expect("limits keep changes below 65,536");
        out.extend_from_slice(&count.to_le_bytes());
        for (name, principal) in &self.changes {
            put_text(out, name.as_str());
            out.push(u8::from(principal.is_some()));
            if let Some(principal) = principal {
                out.put_with(principal.encoded_len(), |out| principal.encode_to(out));
            }
        }
        out.push(u8::from(self.audit.is_some()));
        if let Some(batch) = &self.audit {
            audit_part(batch.clone()).encode(out);
        }
    }

    pub(crate) fn permission() -> Permission<'static> {
        Permission::on_cluster(Action::Access).or_a_node()
    }
}

/// A decoded [`AccessChange`]. Its audit record is an append, and so borrows from the entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessView<'a> {
    /// Without the audit record.
    change: AccessChange,
    audit: Option<PartView<'a>>,
}

impl<'a> AccessView<'a> {
    pub(crate) fn decode(
        kind: u8,
        entry: &Bytes,
        input: &mut Input<'a>,
    ) -> Result<Self, Malformed> {
        let mut change = AccessChange {
            expected: AccessRevision(input.u64()?),
            revision: input.option()?.map(AccessRevision),
            enforced: input.flag()?,
            node_secret: input.array()?,
            changes: Vec::new(),
            audit: None,
        };
        if change.revision.is_some_and(|revision| revision < change.expected) {
            return Err(Malformed("a revision that goes back"));
        }
        for _ in 0..input.u16()? {
            let name = PrincipalName::new(read_name(input)?).expect("it was checked");
            let principal = if input.flag()? { Some(Principal::read(input)?) } else { None };
            change.changes.push((name, principal));
        }
        let audit = if input.flag()? { Some(PartView::decode(entry, input)?) } else { None };
        if audit.as_ref().is_some_and(|part| part.log != AUDIT_LOG) {
            return Err(Malformed("an audit record of another log"));
        }
        if kind != change.kind() {
            return Err(Malformed("a format version this build does not know"));
        }
        Ok(Self { change, audit })
    }

    pub(crate) fn to_change(&self) -> AccessChange {
        AccessChange {
            audit: self.audit.as_ref().map(|part| part.to_part().batch),
            ..self.change.clone()
        }
    }

    pub(crate) fn apply<V: View>(
        &self,
        session: &mut Session<'_, V>,
        context: Context<'_>,
    ) -> Applied<AccessChange> {
        let (Self { change, audit }, by) = (self, context.principal);
        let mut meta = session.access()?;
        let refuse = |refused| Ok(Done::refused(None, refused));
        if change.expected != meta.revision {
            let (expected, actual) = (change.expected, meta.revision);
            return refuse(Refused::AccessChanged { expected, actual });
        }
        let granter = match by {
            Some(name) => session.principal(name)?.cloned(),
            None => None,
        };
        let only_administrators = || Refused::NotAllowed {
            principal: by.map(str::to_owned),
            action: Action::Admin,
            log: None,
        };
        let limited = granter
            .as_ref()
            .filter(|granter| session.has(FormatLevel::V0_8) && !granter.is_administrator());
        if limited.is_some() && change.enforced != meta.enforced {
            return refuse(only_administrators());
        }
        let covers = match session.has(FormatLevel::V0_10) {
            true => Principal::covers,
            false => Principal::covers_names,
        };
        for (at, (name, new)) in change.changes.iter().enumerate() {
            if change.changes[..at].iter().any(|(earlier, _)| earlier == name) {
                return refuse(Refused::Undecodable(format!("principal {name} appears twice")));
            }
            let old = session.principal(name.as_str())?.cloned();
            // A principal can grant only permissions that it holds, and can't edit a principal that has more.
            let covered = |p: &Option<Principal>| {
                by.is_none()
                    || p.as_ref().is_none_or(|p| granter.as_ref().is_some_and(|g| covers(g, p)))
            };
            let exceeds = |granter: &Principal| {
                granter.limit_exceeded_by(old.as_ref(), new.as_ref()).is_some()
            };
            let gains_a_login = new.as_ref().is_some_and(|new| new.gains_a_login(old.as_ref()));
            let is_too_much = limited.is_some_and(|granter| gains_a_login || exceeds(granter));
            if !covered(&old) || !covered(new) || is_too_much {
                return refuse(only_administrators());
            }
            let count = |p: &Option<Principal>| {
                (
                    u64::from(p.is_some()),
                    u64::from(p.as_ref().is_some_and(Principal::is_administrator)),
                )
            };
            let ((before, admins_before), (after, admins_after)) = (count(&old), count(new));
            let changed = |total: u64, before: u64, after: u64| {
                (total + after).checked_sub(before).ok_or_else(|| {
                    ViewError::corrupt("the table of principals", "it counts fewer than there are")
                })
            };
            meta.principals = changed(meta.principals, before, after)?;
            meta.administrators = changed(meta.administrators, admins_before, admins_after)?;
        }
        if meta.principals > MAX_PRINCIPALS as u64 {
            return refuse(Refused::TooManyPrincipals { limit: MAX_PRINCIPALS as u64 });
        }
        // Copies of the table come in parts, and no part may be refused for what comes with the next.
        if change.revision.is_none() && change.enforced && meta.administrators == 0 {
            return refuse(Refused::LastAdministrator);
        }
        assert!(
            change.revision.is_none_or(|revision| revision >= meta.revision),
            "a copy of the table never goes back to an earlier revision"
        );
        let is_copy = change.revision.is_some() && by.is_none();
        let mut rows = change.changes.clone();
        if session.has(FormatLevel::V0_10) && !is_copy {
            let table = session.all_principals()?;
            rows = match Accounts::of(&table).settle(|name| table.get(name), by, rows) {
                Ok(rows) => rows,
                Err(Violation::NeedsAdministrator(_)) => return refuse(only_administrators()),
                Err(Violation::Invalid(why)) => return refuse(Refused::Undecodable(why)),
            };
        }
        meta.enforced = change.enforced;
        if meta.node_secret == [0; 32] {
            meta.node_secret = change.node_secret;
        }
        meta.revision = change.revision.unwrap_or(AccessRevision(context.at.index.0));
        for (name, new) in rows {
            session.set_principal(name.as_str(), new);
        }
        session.set_access(meta);
        let audited = match audit {
            Some(part) => record(session, context, part)?,
            None => Vec::new(),
        };
        Ok(Done::accepted(None, (meta.revision, audited)))
    }
}

impl<V: View> Session<'_, V> {
    /// The whole table, with this session's changes.
    fn all_principals(&self) -> Result<BTreeMap<PrincipalName, Principal>, ViewError> {
        let from = keys::principal("");
        let to = keys::after_principals();
        let mut rows = BTreeMap::new();
        self.view.scan(&from, &to, &mut |key, row| {
            rows.insert(key[from.len()..].to_vec(), Some(Bytes::copy_from_slice(row)));
            ControlFlow::Continue(())
        })?;
        let changed = self.rows.range(from.clone()..to);
        rows.extend(changed.map(|(key, row)| (key[from.len()..].to_vec(), row.clone())));
        let mut table = BTreeMap::new();
        // The empty name is that of the row about the table.
        for (name, row) in rows.into_iter().filter(|(name, _)| !name.is_empty()) {
            let Some(row) = row else { continue };
            let name = str::from_utf8(&name).ok().and_then(|name| PrincipalName::new(name).ok());
            let name = name.ok_or_else(|| ViewError::corrupt("a principal's row", "no name"))?;
            let principal = Principal::decode(&row);
            table.insert(name, principal.map_err(ViewError::damaged("a principal's row"))?);
        }
        Ok(table)
    }
}

pub(crate) fn audit_part(batch: Batch) -> AppendPart {
    AppendPart {
        log: owned(AUDIT_LOG),
        expected_offset: None,
        writer_epoch: None,
        producer: None,
        incarnation: None,
        batch,
        keys: None,
        counting: None,
        sole_partition: false,
    }
}

/// Appends to the audit log, which is created on first use and has no owner.
pub(crate) fn record<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    part: &PartView<'_>,
) -> Result<Vec<Appended>, ViewError> {
    let damaged = |refused: Refused| ViewError::corrupt("the audit log", refused.to_string());
    let create = CreateLog {
        name: owned(AUDIT_LOG),
        if_absent: true,
        read_level: None,
        retention: None,
        table: None,
        attributes: None,
        inherited: crate::command::Inherited::NOTHING,
    };
    create.apply(session, Context { principal: None, ..context })?.result.map_err(damaged)?;
    append::apply(session, context, std::slice::from_ref(part), &[])?.result.map_err(damaged)
}
