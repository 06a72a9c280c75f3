//! Operations: scale.

use super::Operation;

pub(super) const ALL: &[Operation] = &[];
