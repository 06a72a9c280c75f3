//! Copying the rest of a link while a site refuses the runner some of its patterns.
//!
//! Such a cut may have only a part of an atomic step. So it counts as unfinished: its logs are
//! `partial`, its cursors stay behind, and it proves no age and confirms nothing.

use std::time::Duration;

use quorate_client::{ErrorKind, copy::Open};
use quorate_proto::patterns;
use tokio::time::Instant;

use crate::{
    Result,
    site::{Site, overlap},
};

/// How often a lane asks for all patterns again.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// What the source allows one lane.
pub(super) struct Restriction {
    /// The patterns that are copied. Never empty.
    pub patterns: Vec<String>,
    /// Names a missing permission.
    pub refusal: quorate_client::Error,
    pub retry_at: Instant,
}

impl Restriction {
    /// Fails with `refusal` if nothing can be copied.
    pub async fn find(
        source: &Site,
        group: u32,
        patterns: &[String],
        refusal: quorate_client::Error,
    ) -> Result<Self> {
        let mut refused = Vec::new();
        for pattern in patterns {
            let open = Open { group, patterns: vec![pattern.clone()], ..Open::default() };
            match source.client.export(open, Vec::new()).await {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::NotAllowed => {
                    refused.push(pattern.clone())
                }
                Err(error) => return Err(error.into()),
            }
        }
        let allowed = without(patterns, &refused);
        if allowed.is_empty() || refused.is_empty() {
            return Err(refusal.into());
        }
        Ok(Self { patterns: allowed, refusal, retry_at: Instant::now() + RETRY_AFTER })
    }

    pub fn includes(&self, log: &str) -> bool {
        self.patterns.iter().any(|pattern| patterns::matches(pattern, log))
    }
}

/// The patterns that can be copied while others are `refused`.
pub(super) fn without(patterns: &[String], refused: &[String]) -> Vec<String> {
    let allowed = patterns.iter().filter(|pattern| !refused.contains(pattern));
    allowed.filter(|pattern| is_separable(pattern, refused)).cloned().collect()
}

/// An export of a topic reports a known log as deleted if it only has the name of a partition. Such
/// a log may belong to a refused pattern.
fn is_separable(pattern: &str, refused: &[String]) -> bool {
    patterns::topic_in(pattern).is_none() || !refused.iter().any(|other| overlap(pattern, other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_not_exported_without_the_other_patterns_for_its_names() {
        let table = [
            ("t/#", "u/#", true),
            ("t/#", "t/*", false),
            ("t/#", "t/7", false),
            ("t/#", "*", false),
            ("t/*", "*", true),
        ];
        for (pattern, refused, expected) in table {
            assert_eq!(
                is_separable(pattern, &[refused.to_owned()]),
                expected,
                "{pattern} {refused}"
            );
        }
    }
}
