//! What a request does to each limit of a retention, a table or a hold.

use quorate_proto::v1::{LimitKind, UnsetLimits};
use quorate_state_machine::{edit::Edit, level::FormatLevel, types::GroupId};

use super::{context::Context, errors::ApiError};

/// The limits that a request removes.
pub(super) struct Unset(Vec<LimitKind>);

impl Unset {
    /// `known` are the limits that `owner` can have.
    ///
    /// # Errors
    /// The request names another limit.
    pub(super) fn new(
        wire: Option<UnsetLimits>,
        owner: &str,
        known: &[LimitKind],
    ) -> Result<Self, ApiError> {
        let check = |number: i32| {
            let kind = LimitKind::try_from(number).ok().filter(|kind| known.contains(kind));
            kind.ok_or_else(|| {
                let names: Vec<String> = known.iter().copied().map(name).collect();
                ApiError::invalid(format!("{owner} has only these limits: {}", names.join(", ")))
            })
        };
        wire.unwrap_or_default().limits.into_iter().map(check).collect::<Result<_, _>>().map(Self)
    }

    /// What happens to a limit for which the request has `value`.
    ///
    /// # Errors
    /// The request both sets and removes the limit.
    pub(super) fn edit(&self, kind: LimitKind, value: Option<u64>) -> Result<Edit, ApiError> {
        match (value, self.0.contains(&kind)) {
            (None, false) => Ok(Edit::Keep),
            (None, true) => Ok(Edit::Unset),
            (Some(value), false) => Ok(Edit::Set(value)),
            (Some(_), true) => Err(set_and_unset(kind)),
        }
    }

    /// [`Self::edit`] for a limit that is on or off. `None` keeps it.
    pub(super) fn switch(&self, kind: LimitKind, is_set: bool) -> Result<Option<bool>, ApiError> {
        match (is_set, self.0.contains(&kind)) {
            (false, false) => Ok(None),
            (true, true) => Err(set_and_unset(kind)),
            (is_set, _) => Ok(Some(is_set)),
        }
    }
}

fn name(kind: LimitKind) -> String {
    kind.as_str_name().trim_start_matches("LIMIT_KIND_").to_ascii_lowercase()
}

fn set_and_unset(kind: LimitKind) -> ApiError {
    ApiError::invalid(format!("the limit {} is both set and unset", name(kind)))
}

/// Whether a request without `unset` keeps the limits that it leaves out. At the previous level it
/// replaces them all, as it does on that release's nodes.
pub(super) fn are_merged(context: &Context, group: GroupId) -> Result<bool, ApiError> {
    let own = context.replicas.get(group)?.group().state().level();
    Ok(own.max(context.levels.of_cluster()) >= FormatLevel::V0_11)
}
