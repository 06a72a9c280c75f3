//! Operations: sites.

use super::Operation;

pub(super) const ALL: &[Operation] = &[];
