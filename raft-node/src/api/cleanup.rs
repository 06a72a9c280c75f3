//! The cleanup policies of topics on the wire.

use quorate_proto::v1::{self as wire, CleanupPolicy};
use quorate_state_machine::{
    table::{Cleanup, Policy},
    types::Offset,
};

use super::errors::ApiError;

pub(super) fn from_wire(asked: wire::Cleanup) -> Result<Cleanup, ApiError> {
    let wire::Cleanup { max_age_ms, max_bytes, .. } = asked;
    let policy = match asked.policy() {
        CleanupPolicy::Unspecified => {
            let why = format!("this release has no cleanup policy {}", asked.policy);
            return Err(ApiError::invalid(why));
        }
        CleanupPolicy::CompactAndDelete => Policy::CompactAndDelete { max_age_ms, max_bytes },
        _ if max_age_ms.or(max_bytes).is_some() => {
            let why = "only CLEANUP_POLICY_COMPACT_AND_DELETE has max_age_ms and max_bytes";
            return Err(ApiError::invalid(why));
        }
        CleanupPolicy::Compact => Policy::Compact,
        CleanupPolicy::Delete => Policy::Delete,
    };
    Ok(Cleanup { policy, first_offset: Offset(asked.first_offset) })
}

pub(super) fn to_wire(cleanup: Cleanup) -> wire::Cleanup {
    let first_offset = cleanup.first_offset.0;
    let with = |policy: CleanupPolicy| wire::Cleanup {
        policy: policy.into(),
        first_offset,
        ..Default::default()
    };
    match cleanup.policy {
        Policy::Compact => with(CleanupPolicy::Compact),
        Policy::CompactAndDelete { max_age_ms, max_bytes } => {
            wire::Cleanup { max_age_ms, max_bytes, ..with(CleanupPolicy::CompactAndDelete) }
        }
        Policy::Delete => with(CleanupPolicy::Delete),
    }
}
