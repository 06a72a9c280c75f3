//! Operations: nodes.

use super::Operation;

pub(super) const ALL: &[Operation] = &[];
