//! Which site writes a log, according to what the sites have reported about their links. No I/O.
//!
//! A site writes a log if it is the source of all its links that cover the log, and no other site
//! has a later term of one of them. A switch opens the new site only after everything was copied,
//! so a client that moves at that moment finds all its records, sequences and claims there.
//!
//! The logs of a deleted link stay with the site that wrote them last. Sites report such links, so
//! that new clients make the same choice as those that saw the deletion.

use std::time::Duration;

use bytes::Bytes;
use quorate_proto::{
    admin::v1::{LinkRole, LinkStatus},
    patterns,
};

use crate::runtime::Instant;

/// A link counts as deleted when none of a site's nodes has reported it for this long. One node may
/// omit it because it is behind.
const DELETED_AFTER: Duration = Duration::from_secs(3);

/// The latest state of a link at one site.
#[derive(Debug)]
struct Row {
    site: usize,
    link: LinkStatus,
    reported: Instant,
    /// For a deleted link, how many of the site's links have ended after it.
    ended: Option<usize>,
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
pub(super) struct Roles {
    rows: Vec<Row>,
    /// Every site has answered at least once.
    is_complete: bool,
}

impl Roles {
    /// Adds the answer of one node of `site`. Answers may arrive in any order.
    pub(super) fn learn(&mut self, site: usize, links: Vec<LinkStatus>, now: Instant) {
        for link in links {
            self.learn_link(site, link, None, now);
        }
        for at in (0..self.rows.len()).rev() {
            let row = &self.rows[at];
            if row.site != site || now.duration_since(row.reported) < DELETED_AFTER {
                continue;
            }
            if self.is_source(row) {
                self.rows[at].ended = Some(usize::MAX);
            } else {
                self.rows.remove(at);
            }
        }
    }

    /// Adds the deleted links in such an answer, of which the latest is first.
    pub(super) fn learn_ended(&mut self, site: usize, links: Vec<LinkStatus>, now: Instant) {
        for (rank, link) in links.into_iter().enumerate() {
            self.learn_link(site, link, Some(rank), now);
        }
    }

    fn learn_link(
        &mut self,
        site: usize,
        link: LinkStatus,
        ended: Option<usize>,
        reported: Instant,
    ) {
        let is_used_peer = |row: &Row| row.link.id == link.id && row.site != site && row.was_used;
        let may_hide_loss = link.forced && self.rows.iter().any(is_used_peer);
        match self.rows.iter_mut().find(|row| row.site == site && row.link.id == link.id) {
            Some(row) => {
                row.reported = reported;
                row.ended = ended;
                row.may_hide_loss |= may_hide_loss && link.term > row.link.term;
                if link.term >= row.link.term {
                    row.link = link;
                }
            }
            None => {
                self.rows.push(Row { site, link, reported, ended, was_used: false, may_hide_loss })
            }
        }
    }

    /// Forgets the links from further sites to clusters that the client doesn't use. They say nothing
    /// about the first site's logs of the same names. Neither does a deleted link to such a cluster.
    pub(super) fn keep_among(&mut self, cluster_ids: &[Bytes]) {
        let restricts_first_site = |row: &Row| row.site == 0 && row.ended.is_none();
        self.rows.retain(|row| {
            restricts_first_site(row) || cluster_ids.contains(&row.link.peer_cluster_id)
        });
        self.is_complete = true;
    }

    pub(super) fn patterns(&self) -> Vec<String> {
        self.rows.iter().flat_map(|row| row.link.patterns.clone()).collect()
    }

    fn is_source(&self, row: &Row) -> bool {
        let is_later =
            |other: &Row| other.link.id == row.link.id && other.link.term > row.link.term;
        row.link.role() == LinkRole::Source && !self.rows.iter().any(is_later)
    }

    /// The rows that decide about `log`: each site's links that cover it, or else the last that did.
    fn deciding(&self, log: &str) -> Vec<&Row> {
        let covering = || self.rows.iter().filter(|row| row.covers(log));
        let is_outdated =
            |row: &Row| covering().any(|other| other.site == row.site && other.ended < row.ended);
        covering().filter(|row| !is_outdated(row)).collect()
    }

    /// Where a call about `log` goes. Remembers that the client relies on that site's history.
    pub(super) fn choose(&mut self, log: &str) -> Place {
        let deciding = self.deciding(log);
        let rows = || deciding.iter().copied();
        let writes = |site| rows().filter(|row| row.site == site).all(|row| self.is_source(row));
        let writers = rows().filter(|row| writes(row.site));
        let Some(writer) = writers.min_by_key(|row| (row.ended.is_some(), row.site)) else {
            // A silent site may be the last writer of a deleted link.
            let awaiting = rows().filter(|row| row.ended.is_none() || !self.is_complete);
            // The site that was sealed last has the most records.
            return awaiting.max_by_key(|row| row.link.term).map_or(Place::Unlinked, |row| {
                Place::Paused { site: row.site, link: row.link.name.clone() }
            });
        };
        let site = writer.site;
        if let Some(row) = rows().find(|row| row.may_hide_loss) {
            return Place::Promoted { site, link: row.link.name.clone() };
        }
        for row in self.rows.iter_mut().filter(|row| row.site == site && row.covers(log)) {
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
    fn a_new_client_waits_for_the_last_writer_of_a_deleted_link() {
        let mut roles = Roles::default();
        roles.learn_ended(0, vec![link(Copy, 2)], now());
        assert_eq!(roles.choose("a/1"), Place::Paused { site: 0, link: "dr".into() });
        roles.learn_ended(1, vec![link(Source, 2)], now());
        assert_eq!(roles.choose("a/1"), Place::Writer(1));
        assert_eq!(roles.choose("b"), Place::Unlinked);
    }

    #[test]
    fn a_deleted_link_overrules_an_old_site_but_not_a_later_link() {
        let mut roles = Roles::default();
        roles.learn(0, vec![link(Source, 1)], now());
        roles.learn_ended(1, vec![link(Source, 2)], now());
        assert_eq!(roles.choose("a/1"), Place::Writer(1));

        let later = |role| LinkStatus { id: 7, ..link(role, 1) };
        roles.learn_ended(0, vec![later(Source), link(Copy, 2)], now());
        roles.learn_ended(1, vec![later(Copy), link(Source, 2)], now());
        assert_eq!(roles.choose("a/1"), Place::Writer(0));
    }

    #[test]
    fn a_deleted_link_to_another_cluster_restricts_nothing() {
        let mut roles = Roles::default();
        roles.learn_ended(0, vec![link(Copy, 1)], now());
        roles.keep_among(&[Bytes::from_static(b"first")]);
        assert_eq!(roles.choose("a/1"), Place::Unlinked);
    }

    #[test]
    fn a_copy_that_feeds_a_third_site_does_not_write() {
        let mut roles = linked();
        roles.learn(0, vec![link(Copy, 2), LinkStatus { id: 7, ..link(Source, 1) }], now());
        roles.learn(1, vec![link(Source, 2)], now());
        assert_eq!(roles.choose("a/1"), Place::Writer(1));
    }
}
