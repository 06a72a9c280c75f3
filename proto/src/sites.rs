//! Health checks of a site's links, which nodes and gateways answer alike.

use std::{collections::BTreeMap, time::Duration};

use crate::admin::v1::{LinkRole, LinkStatus};

/// What a load balancer wants to know about a site.
#[derive(Clone, Copy, Debug)]
pub enum Check {
    /// It is the source.
    Writes,
    /// It is the source, or its copies are at most this old.
    Within(Duration),
}

impl Check {
    /// One line for each link that fails. With `only`, that link must exist, and no other counts.
    #[must_use]
    pub fn failures(self, rows: &[LinkStatus], only: Option<&str>) -> Vec<String> {
        if let Some(name) = only.filter(|name| rows.iter().all(|row| row.name != *name)) {
            return vec![format!("there is no link {name:?} at this site")];
        }
        let rows = rows.iter().filter(|row| only.is_none_or(|name| row.name == name));
        let failed: BTreeMap<_, _> =
            rows.filter_map(|row| Some((&row.name, self.failure(row)?))).collect();
        failed.into_iter().map(|(name, why)| format!("link {name}: {why}")).collect()
    }

    fn failure(self, row: &LinkStatus) -> Option<String> {
        match (self, row.age_ms) {
            _ if row.role() == LinkRole::Source => None,
            (Self::Writes, _) => Some("this site is read-only".to_owned()),
            (Self::Within(_), None) => Some("the age of its copies is unknown".to_owned()),
            (Self::Within(bound), Some(ms)) => (Duration::from_millis(ms) > bound).then(|| {
                format!("its copies are up to {ms} ms old; the limit is {} ms", bound.as_millis())
            }),
        }
    }
}
