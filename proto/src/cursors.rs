//! The reserved names among the cursors of a copy.

/// Whether this name is that of a page of a cursor's waiting retries, which copies carry next to their cursors.
#[must_use]
pub fn is_retry_page(name: &str) -> bool {
    name.starts_with('!')
}
