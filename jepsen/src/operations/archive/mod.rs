//! Operations: archive.

use super::Operation;

pub(super) const ALL: &[Operation] = &[];
