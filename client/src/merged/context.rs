//! The header that names the versions which a write replaces. It is a stored format.

use std::{collections::BTreeMap, fmt};

use crate::position::ProducerId;

/// Name of the record header that holds a write's context, such as `v1 eu:3:17 us:5:2`.
///
/// Each `SITE:INCARNATION:OFFSET`, sorted by site, is the last version of the key that the writer had seen in that
/// site's log. A [`Draft`](super::Draft) adds `id=HEX`, and a revision also `after=HEX`, the id of the revised draft.
///
/// A record with a key, but without a valid header, is a write that replaces nothing. One without a key is ignored.
pub const CONTEXT_HEADER: &str = "quorate-context";

/// Maximum number of sites of a view.
pub const MAX_SITES: usize = 8;

/// A random number in the same text form as a producer's id.
pub(super) type DraftId = ProducerId;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Context {
    /// By site: the log's incarnation and an offset.
    pub seen: BTreeMap<String, (u64, u64)>,
    pub id: Option<DraftId>,
    pub after: Option<DraftId>,
}

pub(super) fn is_site_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=64).contains(&name.len()) && name.bytes().all(allowed)
}

impl Context {
    /// Accepts only the exact text that `Display` writes, so that all implementations agree on what is malformed.
    pub fn parse(header: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(header).ok()?;
        let mut context = Self::default();
        for word in text.split(' ').skip(1) {
            match word.split_once('=') {
                Some(("id", id)) => context.id = Some(id.parse().ok()?),
                Some(("after", id)) => context.after = Some(id.parse().ok()?),
                _ => {
                    let (site, rest) = word.split_once(':').filter(|(s, _)| is_site_name(s))?;
                    let (incarnation, offset) = rest.split_once(':')?;
                    let version = (incarnation.parse().ok()?, offset.parse().ok()?);
                    context.seen.insert(site.to_owned(), version);
                }
            }
        }
        (context.seen.len() <= MAX_SITES && context.to_string() == text).then_some(context)
    }
}

impl fmt::Display for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("v1")?;
        for (site, (incarnation, offset)) in &self.seen {
            write!(f, " {site}:{incarnation}:{offset}")?;
        }
        self.id.iter().try_for_each(|id| write!(f, " id={id}"))?;
        self.after.iter().try_for_each(|id| write!(f, " after={id}"))
    }
}
