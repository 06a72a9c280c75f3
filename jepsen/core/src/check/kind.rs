//! The anomalies, by name: what each means and which property it breaks.

use crate::named;

named! {
    /// What can be wrong with a history.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Kind {
        /// An acknowledged record is not in the log.
        LostAppend = "lost-append",
        /// An acknowledged record is at another offset than was acknowledged.
        MovedAppend = "moved-append",
        /// A record is in the log more than once.
        DuplicateRecord = "duplicate-record",
        /// A record is in the log that nobody appended.
        PhantomRecord = "phantom-record",
        /// A record's bytes are damaged, or not of this test.
        DamagedRecord = "damaged-record",
        /// A record is in the log although its append was refused with effect NONE.
        RefusedButPresent = "refused-but-present",
        /// A batch is stored in part, in another order, or not in one piece.
        TornBatch = "torn-batch",
        /// An acknowledgement names more or fewer offsets than records were appended.
        WrongCount = "wrong-count",
        /// There are offsets without a record.
        OffsetGap = "offset-gap",
        /// One replica has two records at one offset.
        OffsetOverlap = "offset-overlap",
        /// Timestamps of a log run backwards.
        TimestampBackwards = "timestamp-backwards",
        /// A producer's records are not in the order in which it sent them.
        ProducerReordered = "producer-reordered",
        /// A record of a producer is missing although a later one is stored.
        ProducerHole = "producer-hole",
        /// Stored sequences of a producer do not go up by one.
        SequenceBroken = "sequence-broken",
        /// Two replicas serve different bytes.
        ReplicasDiffer = "replicas-differ",
        /// Two replicas have different digests at one log index.
        DigestsDiffer = "digests-differ",
        /// A record of a lower epoch is stored after one of a higher epoch.
        StaleEpoch = "stale-epoch",
        /// A record of a lower epoch is stored after the fence that raised the epoch.
        FencedAppend = "fenced-append",
        /// A record of an epoch is stored before the fence that granted that epoch.
        EpochBeforeGrant = "epoch-before-grant",
        /// One epoch was granted twice.
        EpochGrantedTwice = "epoch-granted-twice",
        /// A later fence was granted a lower epoch.
        EpochBackwards = "epoch-backwards",
        /// A record is stored under another epoch than its append named.
        WrongEpoch = "wrong-epoch",
        /// An append with an expected offset is stored at another one.
        ExpectedOffsetIgnored = "expected-offset-ignored",
        /// An append was refused for an expected offset that was right.
        ExpectedOffsetMisjudged = "expected-offset-misjudged",
        /// An append that was sent after another had been acknowledged is stored before it.
        RealTimeOrder = "real-time-order",
        /// Positions go back: along a log, or from one answer to the answer of a later call.
        PositionBackwards = "position-backwards",
        /// A log index has two terms, or a lower term than an earlier index.
        TermRewritten = "term-rewritten",
        /// A read showed another record at an offset than the final log has.
        ReadRewritten = "read-rewritten",
        /// A read left out offsets between the first and the last that it showed.
        ReadGap = "read-gap",
        /// A log begins before the offset up to which it was trimmed.
        TrimUndone = "trim-undone",
        /// A log begins after the offsets of all trims.
        TrimUnasked = "trim-unasked",
        /// A linearizable read shows records that had been trimmed.
        TrimmedShown = "trimmed-shown",
        /// A new log has the incarnation of an earlier one.
        IncarnationReused = "incarnation-reused",
        /// A new log does not begin at offset 0.
        CreatedNotEmpty = "created-not-empty",
        /// A record is in two logs that had the same name one after the other.
        DeletedRecordBack = "deleted-record-back",
        /// A log answered after it had been deleted, or after another had its name.
        DeletedLogAnswers = "deleted-log-answers",
        /// By its position, an answer is from before its log was created, or from after it was deleted.
        IncarnationsMixed = "incarnations-mixed",
        /// A call for one log was answered by another one of the same name.
        WrongIncarnation = "wrong-incarnation",
        /// A log was reported as missing while it existed.
        LogMissing = "log-missing",
        /// A linearizable read lacks something acknowledged before it was sent.
        StaleRead = "stale-read",
        /// A read shows something that was sent only after its answer.
        FutureRead = "future-read",
        /// A read lacks something older than its bound, or than the age that it stated.
        StaleBeyondBound = "stale-beyond-bound",
        /// A read shows less than its client had already seen and demanded to see.
        SessionBroken = "session-broken",
        /// Records went although the log was within its limits without them.
        GoneTooEarly = "gone-too-early",
        /// Records went although a cursor kept them.
        HoldIgnored = "hold-ignored",
        /// A reader or a worker was told that records are gone, and they are still there.
        MissedButThere = "missed-but-there",
        /// A worker was told of too few or too many records that went before it got them.
        MissedMiscounted = "missed-miscounted",
        /// A cursor moved past a record that nobody had acknowledged, and did not report it as missed.
        RecordSkipped = "record-skipped",
        /// A record was handed out again after it had been acknowledged.
        DeliveredAgain = "delivered-again",
        /// A worker acknowledged records although another one had taken them over.
        LostClaimAcknowledged = "lost-claim-acknowledged",
        /// A worker was replaced before its lease was over.
        LeaseCutShort = "lease-cut-short",
        /// A record was acknowledged together with its result, and the result is not there.
        ResultMissing = "result-missing",
        /// A record has two results.
        ResultDoubled = "result-doubled",
        /// The results of an ordered cursor are in another order than their records.
        ResultReordered = "result-reordered",
        /// A voter lacks an append that was acknowledged as stored by all voters.
        CopyMissing = "copy-missing",
        /// A get shows other rows than the log gives up to the offset in its header.
        GetDiffers = "get-differs",
        /// A scan shows other rows than the log gives up to the offset in its header.
        ScanDiffers = "scan-differs",
        /// A follower has other rows than the log gives up to the offset that it states.
        FollowerDiffers = "follower-differs",
        /// A follower went back to an older state of the table.
        FollowerBackwards = "follower-backwards",
        /// An append is stored although a key had another row than it required.
        KeyConditionIgnored = "key-condition-ignored",
        /// An append was refused for a row that the key did not have, or that met its condition.
        KeyConditionMisjudged = "key-condition-misjudged",
    }
}

impl Kind {
    /// The property that it breaks, as `jepsen/README.md` numbers them.
    #[must_use]
    pub fn property(self) -> &'static str {
        match self {
            Self::ReplicasDiffer | Self::DigestsDiffer | Self::ReadRewritten => "P1",
            Self::OffsetGap | Self::OffsetOverlap | Self::ReadGap => "P2",
            Self::LostAppend | Self::MovedAppend | Self::TornBatch | Self::WrongCount => "P3",
            Self::DuplicateRecord | Self::SequenceBroken => "P4",
            Self::PhantomRecord | Self::RefusedButPresent => "P5",
            Self::RealTimeOrder
            | Self::StaleRead
            | Self::FutureRead
            | Self::PositionBackwards
            | Self::TimestampBackwards => "P6",
            Self::ExpectedOffsetIgnored | Self::ExpectedOffsetMisjudged => "P7",
            Self::StaleEpoch
            | Self::FencedAppend
            | Self::EpochBeforeGrant
            | Self::EpochGrantedTwice
            | Self::EpochBackwards
            | Self::WrongEpoch => "P8",
            Self::ProducerReordered | Self::ProducerHole => "P9",
            Self::StaleBeyondBound => "P10",
            Self::SessionBroken => "P11",
            Self::TermRewritten => "P12",
            Self::TrimUndone
            | Self::TrimUnasked
            | Self::TrimmedShown
            | Self::IncarnationReused
            | Self::CreatedNotEmpty
            | Self::DeletedRecordBack
            | Self::DeletedLogAnswers
            | Self::IncarnationsMixed
            | Self::WrongIncarnation
            | Self::LogMissing => "P13",
            Self::DamagedRecord => "P14",
            Self::GoneTooEarly
            | Self::HoldIgnored
            | Self::MissedButThere
            | Self::MissedMiscounted => "P17",
            Self::RecordSkipped
            | Self::DeliveredAgain
            | Self::LostClaimAcknowledged
            | Self::LeaseCutShort => "P18",
            Self::ResultMissing | Self::ResultDoubled | Self::ResultReordered => "P19",
            Self::CopyMissing => "P20",
            Self::GetDiffers
            | Self::ScanDiffers
            | Self::FollowerDiffers
            | Self::FollowerBackwards => "P21",
            Self::KeyConditionIgnored | Self::KeyConditionMisjudged => "P22",
        }
    }
}
