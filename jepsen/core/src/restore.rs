//! What a history records for the checks of restores (G16).

use serde::{Deserialize, Serialize};

use crate::ids::{Moment, OpId};

/// What a node has stored with an acknowledged append. A copy has to keep it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub op: OpId,
    /// The leader's timestamp.
    pub timestamp_ms: u64,
    /// The producer's id and sequence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub producer: Option<([u8; 16], u64)>,
}

/// The logs were restored into a new site, and were compared with the history there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    pub at: Moment,
    /// The number of the new site.
    pub site: usize,
    /// The new site may lack what was acknowledged since this moment.
    pub may_lack_since: Moment,
    /// The disks of the original site were destroyed, so no replica can be read back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_original_lost: bool,
}
