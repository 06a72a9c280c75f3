//! The assignors.

use std::collections::BTreeSet;

use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

use super::topic;
use crate::groups::consumers::{
    Partitions, Topic,
    assignors::{Assignor, Candidate},
};

/// Each member has a subscription of its own.
fn assign(assignor: Assignor, wanted: &[Vec<Topic>], previous: &[Partitions]) -> Vec<Partitions> {
    let nothing = Partitions::new();
    let subscriptions: Vec<&[Topic]> = wanted.iter().map(Vec::as_slice).collect();
    let members = (0..wanted.len()).map(|member| Candidate {
        name: "",
        subscription: member,
        previous: previous.get(member).unwrap_or(&nothing),
    });
    assignor.assign(&subscriptions, &members.collect::<Vec<_>>())
}

/// For each mask, the topics whose bits it has.
fn subscriptions(sizes: &[i32], masks: &[u8]) -> Vec<Vec<Topic>> {
    let topics = || ('a'..).zip(sizes).map(|(letter, size)| topic(letter, *size)).enumerate();
    let selected = |mask: &u8| {
        topics().filter(|(bit, _)| mask >> bit & 1 == 1).map(|(_, topic)| topic).collect()
    };
    masks.iter().map(selected).collect()
}

fn moved(before: &[Partitions], after: &[Partitions]) -> usize {
    before.iter().zip(after).map(|(before, after)| before.difference(after).count()).sum()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn each_partition_goes_to_one_subscriber_and_uniform_leaves_no_better_move(
        sizes in vec(1..20, 4), earlier in vec(0..16_u8, 1..8), masks in vec(0..16_u8, 1..8),
    ) {
        let previous = assign(Assignor::Range, &subscriptions(&[9; 4], &earlier), &[]);
        let wanted = subscriptions(&sizes, &masks);
        let all = wanted.iter().flatten().flat_map(|t| (0..t.partitions).map(|index| (t.id, index)));
        let all = Vec::from_iter(all.collect::<Partitions>());
        let wants = |member: usize, id| wanted[member].iter().any(|topic| topic.id == id);
        for assignor in [Assignor::Range, Assignor::Uniform] {
            let targets = assign(assignor, &wanted, &previous);
            let mut given: Vec<_> = targets.iter().flatten().copied().collect();
            given.sort();
            prop_assert_eq!(&given, &all);
            for (member, target) in targets.iter().enumerate() {
                for (id, _) in target {
                    prop_assert!(wants(member, *id));
                    let is_better = |other: usize| wants(other, *id) && targets[other].len() + 2 <= target.len();
                    prop_assert!(assignor == Assignor::Range || !(0..targets.len()).any(is_better));
                }
            }
            prop_assert_eq!(&assign(assignor, &wanted, &targets), &targets, "nothing moves without a reason");
        }
    }

    #[test]
    fn uniform_moves_only_what_a_new_member_gets_or_a_former_one_had(
        sizes in vec(1..40, 4), members in 1..12_usize,
    ) {
        let of = |members| subscriptions(&sizes, &vec![15; members]);
        let before = assign(Assignor::Uniform, &of(members), &[]);
        let grown = assign(Assignor::Uniform, &of(members + 1), &before);
        prop_assert_eq!(moved(&before, &grown), sizes.iter().sum::<i32>() as usize / (members + 1));
        let shrunk = assign(Assignor::Uniform, &of(members), &grown[1..]);
        prop_assert_eq!(moved(&grown[1..], &shrunk), 0);
    }

    #[test]
    fn range_gives_a_member_the_same_partitions_of_equal_topics(size in 1..30, members in 1..8_usize) {
        let targets = assign(Assignor::Range, &subscriptions(&[size, size], &vec![3; members]), &[]);
        for target in targets {
            let indexes: BTreeSet<i32> = target.iter().map(|(_, index)| *index).collect();
            prop_assert_eq!(2 * indexes.len(), target.len());
            prop_assert!(indexes.len().abs_diff(size as usize / members) <= 1);
        }
    }
}
