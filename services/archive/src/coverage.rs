//! Whether an archive's patterns select what its operator expects.

use quorate_proto::patterns;

use crate::store_args::printable;

/// Names the patterns that match none of these logs. `*` can't be a typing error.
pub fn unmatched(patterns: &[String], logs: &[&str]) -> Option<String> {
    let is_unmatched =
        |pattern: &&str| *pattern != "*" && !logs.iter().any(|log| patterns::matches(pattern, log));
    let found: Vec<&str> = patterns.iter().map(String::as_str).filter(is_unmatched).collect();
    (!found.is_empty()).then(|| printable(&found.join(", ")))
}
