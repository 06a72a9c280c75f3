//! Which source supplies a group after a majority is lost, and what that source may lack.
//!
//! Committed entries form one history. A source that contains the highest entry that any source knows
//! to be committed therefore contains everything that any of them can prove.

use std::cmp::Reverse;

use quorate_proto::copy::v1::Voters;

/// What a survivor has of a group.
#[derive(Clone, Debug, Default)]
pub(super) struct Offer {
    pub node: u64,
    /// Its last entry.
    pub term: u64,
    pub log_index: u64,
    /// The last entry that it knows to be committed. It has everything that was acknowledged before
    /// that entry's time.
    pub committed_index: u64,
    pub committed_ms: u64,
    pub voters: Vec<Voters>,
    /// The term of its entry at the archive's index.
    pub term_at_archive: Option<u64>,
    /// The term of its entry at the highest `committed_index` of all offers.
    pub term_at_committed: Option<u64>,
}

/// The last entry that a source has of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Source {
    /// `None`: the archive.
    pub node: Option<u64>,
    pub term: u64,
    pub log_index: u64,
    /// Records that were acknowledged after this time may be missing.
    pub missing_after_ms: u64,
}

impl Offer {
    fn contains(&self, archive: &Source) -> bool {
        self.term_at_archive == Some(archive.term)
    }

    /// Whether it has committed another entry than the archive's, and so is of another history.
    pub fn contradicts(&self, archive: &Source) -> bool {
        self.committed_index >= archive.log_index && !self.contains(archive)
    }
}

/// The source with the highest term and index among those that contain all committed entries. No offer
/// may contradict the archive.
pub(super) fn choose(offers: &[Offer], archive: Option<Source>) -> Option<Source> {
    let proofs = offers.iter().map(|offer| offer.committed_ms);
    let missing_after_ms = proofs.chain(archive.map(|archive| archive.missing_after_ms)).max()?;
    let surest = offers.iter().max_by_key(|offer| offer.committed_index);
    let complete = |offer: &&Offer| {
        archive.is_none_or(|archive| offer.contains(&archive))
            && surest.is_some_and(|surest| {
                offer.log_index >= surest.committed_index
                    && offer.term_at_committed == surest.term_at_committed
            })
    };
    let rank = |o: &&Offer| (o.term, o.log_index, o.committed_index, Reverse(o.node));
    match offers.iter().filter(complete).max_by_key(rank) {
        Some(&Offer { node, term, log_index, .. }) => {
            Some(Source { node: Some(node), term, log_index, missing_after_ms })
        }
        None => archive.map(|archive| Source { missing_after_ms, ..archive }),
    }
}

/// Whether these survivors could elect a leader.
pub(super) fn are_a_majority(offers: &[Offer]) -> bool {
    let enough = |voters: &Voters| {
        2 * offers.iter().filter(|offer| voters.ids.contains(&offer.node)).count()
            > voters.ids.len()
    };
    let newest = offers.iter().max_by_key(|offer| (offer.term, offer.log_index));
    newest.is_some_and(|offer| !offer.voters.is_empty() && offer.voters.iter().all(enough))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each survivor has the terms of its entries from index 1 on, and how many of them it knows to be
    /// committed. An entry's time is ten times its index. The archive has the term and index of its last.
    fn chosen(survivors: &[(&[u64], u64)], archive: Option<(u64, u64)>) -> Option<(u64, u64)> {
        let highest = survivors.iter().map(|(_, committed)| *committed).max().unwrap_or(0);
        let offer = |(node, &(terms, committed)): (u64, &(&[u64], u64))| {
            let term_at = |index: u64| terms.get((index as usize).checked_sub(1)?).copied();
            Offer {
                node,
                term: terms[terms.len() - 1],
                log_index: terms.len() as u64,
                committed_index: committed,
                committed_ms: 10 * committed,
                voters: Vec::new(),
                term_at_archive: archive.and_then(|(_, index)| term_at(index)),
                term_at_committed: term_at(highest),
            }
        };
        let offers: Vec<Offer> = (1..).zip(survivors).map(offer).collect();
        let archive = archive.map(|(term, log_index)| Source {
            node: None,
            term,
            log_index,
            missing_after_ms: 10 * log_index,
        });
        choose(&offers, archive).map(|source| (source.node.unwrap_or(0), source.missing_after_ms))
    }

    #[test]
    fn the_highest_source_with_all_committed_entries_is_chosen() {
        // The result is the node, or 0 for the archive, and the time after which records may be missing.
        let table: [(&[(&[u64], u64)], _, _); 10] = [
            (&[], None, None),
            (&[], Some((1, 2)), Some((0, 20))),
            (&[(&[1, 1, 1], 2)], None, Some((1, 20))),
            // The higher term wins, and inherits the other's proof.
            (&[(&[1, 1, 1, 1], 2), (&[1, 1, 2], 1)], None, Some((2, 20))),
            (&[(&[1, 1], 1), (&[1, 1], 2), (&[1, 1], 2)], None, Some((2, 20))),
            // Figure 8 of the Raft paper: the entry of term 2 was committed after that of term 3 was written.
            (&[(&[1, 2], 2), (&[1, 3], 1)], None, Some((1, 20))),
            (&[(&[1, 1, 1, 1], 1)], Some((1, 3)), Some((1, 30))),
            (&[(&[1, 1], 2)], Some((1, 3)), Some((0, 30))),
            // A longer log that a later leader has overwritten.
            (&[(&[1, 1, 1, 1, 1], 1)], Some((2, 3)), Some((0, 30))),
            (&[(&[1, 3], 1), (&[1, 2, 2], 1)], Some((2, 2)), Some((2, 20))),
        ];
        for (survivors, archive, want) in table {
            assert_eq!(chosen(survivors, archive), want, "{survivors:?} {archive:?}");
        }
    }

    #[test]
    fn only_a_committed_entry_contradicts_the_archive() {
        let archive = Source { node: None, term: 2, log_index: 5, missing_after_ms: 0 };
        for (committed_index, term_at_archive, want) in
            [(4, Some(1), false), (4, None, false), (5, Some(2), false), (5, Some(1), true)]
        {
            let offer = Offer { committed_index, term_at_archive, ..Offer::default() };
            assert_eq!(offer.contradicts(&archive), want, "{offer:?}");
        }
    }

    #[test]
    fn a_majority_is_one_of_every_set_of_voters() {
        let table: [(&[u64], &[&[u64]], bool); 7] = [
            (&[1], &[&[1, 2, 3]], false),
            (&[1, 3], &[&[1, 2, 3]], true),
            (&[1], &[&[1]], true),
            (&[1, 2], &[&[1, 2, 3, 4]], false),
            (&[1, 4], &[&[1, 2, 3]], false),
            (&[1, 2], &[&[1, 2, 3], &[2, 3, 4]], false),
            (&[1], &[], false),
        ];
        for (nodes, sets, want) in table {
            let voters: Vec<Voters> = sets.iter().map(|ids| Voters { ids: ids.to_vec() }).collect();
            let offer = |&node: &u64| Offer { node, voters: voters.clone(), ..Offer::default() };
            let offers: Vec<Offer> = nodes.iter().map(offer).collect();
            assert_eq!(are_a_majority(&offers), want, "{nodes:?} of {sets:?}");
        }
    }
}
