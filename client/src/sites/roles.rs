//! Which site writes a log, according to what the sites have reported about their links. No I/O.
//!
//! A site writes a log if it is the source of all its links that cover the log, and no other site
//! has a later term of one of them. A switch opens the new site only after everything was copied,
//! so a client that moves at that moment finds all its records, sequences and claims there.

use std::time::Duration;

use bytes::Bytes;
use quorate_proto::{
    admin::v1::{LinkRole, LinkStatus},
    patterns,
};

use crate::runtime::Instant;

/// A link counts as deleted when none of a site's nodes has reported it for this long. One node may
/// omit it because it is behind, or runs an earlier release.
const DELETED_AFTER: Duration = Duration::from_secs(3);

/// The latest state of a link at one site.
#[derive(Debug)]
struct Row {
    site: usize,
    link: LinkStatus,
    reported: Instant,
    /// The site keeps the logs that it wrote when the link ended.
    is_deleted: bool,
    /// Calls went to this site while it was the writer.
    was_used: bool,
    /// The site was promoted by force after the client had used the other one.
    may_hide_loss: bool,
}

impl Row {
    fn covers(&self, log: &str) -> bool {
        self.link.patterns.iter().any(|pattern| patterns::matches(pattern, log))
    }
}

/// Where a log is written. Sites are given by their index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// No known link covers the log.
    Unlinked,
    Writer(usize),
    /// No site is known to write it. This one has a copy.
    Paused {
        site: usize,
        link: String,
    },
    /// This site writes it, but may lack records that the client has written or read.
    Promoted {
        site: usize,
        link: String,
    },
}

#[derive(Debug, Default)]
pub(super) struct Roles(Vec<Row>);

impl Roles {
    /// Adds the answer of one node of `site`. Answers may arrive in any order.
    pub(super) fn learn(&mut self, site: usize, links: Vec<LinkStatus>, now: Instant) {
        for link in links {
            self.learn_link(site, link, now);
        }
        for at in (0..self.0.len()).rev() {
            let row = &self.0[at];
            if row.site != site || now.duration_since(row.reported) < DELETED_AFTER {
                continue;
            }
            if self.is_source(row) {
                self.0[at].is_deleted = true;
            } else {
                self.0.remove(at);
            }
        }
    }

    fn learn_link(&mut self, site: usize, link: LinkStatus, reported: Instant) {
        let is_used_peer = |row: &Row| row.link.id == link.id && row.site != site && row.was_used;
        let may_hide_loss = link.forced && self.0.iter().any(is_used_peer);
        match self.0.iter_mut().find(|row| row.site == site && row.link.id == link.id) {
            Some(row) => {
                row.reported = reported;
                row.is_deleted = false;
                row.may_hide_loss |= may_hide_loss && link.term > row.link.term;
                if link.term >= row.link.term {
                    row.link = link;
                }
            }
            None => self.0.push(Row {
                site,
                link,
                reported,
                is_deleted: false,
                was_used: false,
                may_hide_loss,
            }),
        }
    }

    /// Forgets the links from further sites to clusters that the client doesn't use. They say nothing
    /// about the first site's logs of the same names.
    pub(super) fn keep_among(&mut self, cluster_ids: &[Bytes]) {
        self.0.retain(|row| row.site == 0 || cluster_ids.contains(&row.link.peer_cluster_id));
    }

    pub(super) fn patterns(&self) -> Vec<String> {
        self.0.iter().flat_map(|row| row.link.patterns.clone()).collect()
    }

    fn is_source(&self, row: &Row) -> bool {
        let is_later =
            |other: &Row| other.link.id == row.link.id && other.link.term > row.link.term;
        row.link.role() == LinkRole::Source && !self.0.iter().any(is_later)
    }

    /// Where a call about `log` goes. Remembers that the client relies on that site's history.
    pub(super) fn choose(&mut self, log: &str) -> Place {
        let rows = || self.0.iter().filter(|row| row.covers(log));
        let writes = |site| rows().filter(|row| row.site == site).all(|row| self.is_source(row));
        let writers = rows().filter(|row| writes(row.site));
        let Some(writer) = writers.min_by_key(|row| (row.is_deleted, row.site)) else {
            // The site that was sealed last has the most records.
            return rows().max_by_key(|row| row.link.term).map_or(Place::Unlinked, |row| {
                Place::Paused { site: row.site, link: row.link.name.clone() }
            });
        };
        let site = writer.site;
        if let Some(row) = rows().find(|row| row.may_hide_loss) {
            return Place::Promoted { site, link: row.link.name.clone() };
        }
        for row in self.0.iter_mut().filter(|row| row.site == site && row.covers(log)) {
            row.was_used = true;
        }
        Place::Writer(site)
    }
}

#[cfg(test)]
mod tests {
    use LinkRole::{Copy, Source};

    use super::*;
    use crate::runtime::now;

    fn link(role: LinkRole, term: u64) -> LinkStatus {
        let patterns = vec!["a/*".to_owned()];
        LinkStatus { name: "dr".into(), patterns, role: role.into(), term, ..Default::default() }
    }

    fn linked() -> Roles {
        let mut roles = Roles::default();
        roles.learn(0, vec![link(Source, 1)], now());
        roles.learn(1, vec![link(Copy, 1)], now());
        roles
    }

    #[test]
    fn calls_move_only_when_the_new_site_is_open_and_a_late_answer_changes_nothing() {
        let mut roles = linked();
        assert_eq!(roles.choose("a/1"), Place::Writer(0));
        assert_eq!(roles.choose("b"), Place::Unlinked);
        roles.learn(0, vec![link(Copy, 2), link(Source, 1)], now());
        assert_eq!(roles.choose("a/1"), Place::Paused { site: 0, link: "dr".into() });
        roles.learn(1, vec![link(Source, 2)], now());
        roles.learn(0, vec![link(Source, 1)], now());
        roles.learn(1, vec![link(Copy, 1)], now());
        assert_eq!(roles.choose("a/1"), Place::Writer(1));
    }

    #[test]
    fn only_a_client_that_has_not_used_the_old_site_follows_a_promotion() {
        let promoted = Place::Promoted { site: 1, link: "dr".into() };
        for (was_used, expected) in [(false, Place::Writer(1)), (true, promoted)] {
            let mut roles = linked();
            if was_used {
                roles.choose("a/1");
            }
            roles.learn(1, vec![LinkStatus { forced: true, ..link(Source, 2) }], now());
            assert_eq!(roles.choose("a/1"), expected);
            roles.learn(1, vec![link(Source, 2)], now());
            assert_eq!(roles.choose("a/1"), expected, "a rejoin brings no record back");
        }
    }

    #[test]
    fn the_last_writer_keeps_the_logs_of_a_deleted_link() {
        let mut roles = linked();
        roles.learn(1, vec![link(Source, 2)], now());
        for site in [1, 0] {
            roles.learn(site, Vec::new(), now() + DELETED_AFTER);
            assert_eq!(roles.choose("a/1"), Place::Writer(1));
        }
    }

    #[test]
    fn a_copy_that_feeds_a_third_site_does_not_write() {
        let mut roles = linked();
        roles.learn(0, vec![link(Copy, 2), LinkStatus { id: 7, ..link(Source, 1) }], now());
        roles.learn(1, vec![link(Source, 2)], now());
        assert_eq!(roles.choose("a/1"), Place::Writer(1));
    }
}
