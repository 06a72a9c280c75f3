package quorate

import "fmt"

// Kind says what went wrong. The manual lists for each kind what to do about it (docs/reference/errors.md).
//
// A Kind is itself an error, so that errors.Is finds it:
//
//	if errors.Is(err, quorate.ErrFenced) { … }
type Kind int

const (
	// ErrInvalid: the request is malformed or exceeds a limit, which [Error.Limit] names.
	ErrInvalid Kind = iota + 1
	// ErrLogNotFound: no log has this name.
	ErrLogNotFound
	// ErrLogExists: a log with this name exists.
	ErrLogExists
	// ErrLogRecreated: the log was deleted, and another one was created under its name.
	ErrLogRecreated
	// ErrOffsetMismatch: the log does not end at the expected offset. [Error.NextOffset] is where it ends.
	ErrOffsetMismatch
	// ErrFenced: the writer epoch is lower than the log's, or is missing although the log was fenced. Another
	// writer has taken over.
	ErrFenced
	// ErrEpochNotGranted: the writer epoch is higher than any that was granted, or the log was never fenced.
	ErrEpochNotGranted
	// ErrSequenceGap: the producer skipped a sequence. [Error.NextSequence] is the one that the log expects.
	ErrSequenceGap
	// ErrSequenceStale: the batch is in the log, but it was appended so long ago that the log has forgotten its
	// offsets. [Error.NextSequence] is the first sequence that the log does not have.
	ErrSequenceStale
	// ErrSequenceReused: the producer used this sequence before, for a batch with other bytes.
	ErrSequenceReused
	// ErrProducerUnknown: the log does not know the producer, and the sequence is above 0. Either the producer
	// is new, or the log has forgotten it.
	ErrProducerUnknown
	// ErrTooManyProducers is never sent: a log remembers any number of producers.
	ErrTooManyProducers
	// ErrTrimmed: the offset was trimmed. [Error.StartOffset] is the first one that can be read.
	ErrTrimmed
	// ErrOutOfRange: the offset is beyond the end of the log, which is [Error.NextOffset].
	ErrOutOfRange
	// ErrCrossGroup: the logs of an atomic append are not all in the same group.
	ErrCrossGroup
	// ErrNotLeader: the node does not lead the log's group. [Error.Leader] is the node that does, if known.
	ErrNotLeader
	// ErrUnavailable: there is no quorum, no node can be reached, or the answer was lost.
	ErrUnavailable
	// ErrResourceExhausted: the node has reached a limit on memory or on concurrent requests.
	ErrResourceExhausted
	// ErrTooStale: the replica can't meet the requested staleness bound. [Error.Age] is the age that it could
	// offer.
	ErrTooStale
	// ErrBadPosition: a position is malformed, or belongs to another cluster, to a deleted log or to a lost
	// history.
	ErrBadPosition
	// ErrDeadline: the deadline passed before the call was finished. If it was the context's, the error is
	// also a context.DeadlineExceeded.
	ErrDeadline
	// ErrShuttingDown: the node is stopping or has taken itself out of service.
	ErrShuttingDown
	// ErrCorrupt: a node or this client found damaged data and did not return it.
	ErrCorrupt
	// ErrUnsupported: the node does not support this, or the cluster's upgrade is not finished.
	ErrUnsupported
	// ErrInternal: an internal error of a node or of this client.
	ErrInternal
	// ErrNotAuthenticated: the cluster requires authentication, and this client has presented neither a valid
	// certificate nor a valid token.
	ErrNotAuthenticated
	// ErrNotAllowed: no rule allows the caller to do this. `quorate access explain` shows why.
	ErrNotAllowed
	// ErrConflict: something else changed the same setting concurrently.
	ErrConflict
	// ErrLogFull: the log holds as much as its [Retention] allows, and is set to refuse appends when full.
	ErrLogFull
	// ErrCursorNotFound: the log has no cursor of this name.
	ErrCursorNotFound
	// ErrClaimLost: another worker has taken over, or the claim has ended.
	ErrClaimLost
	// ErrAlreadyAcknowledged: what an append acknowledges was acknowledged before, so it appended nothing.
	ErrAlreadyAcknowledged
	// ErrQuotaExceeded: the principal that created the log has reached its storage quota.
	ErrQuotaExceeded
	// ErrStorageFull: the disks of the leader or of too many nodes are nearly full.
	ErrStorageFull
	// ErrReadOnly: the log is a mirror's copy, or it is being restored.
	ErrReadOnly
	// ErrMirrorBehind: the log's mirror is further behind than its link's bound on loss allows. Appends resume when it
	// has caught up.
	ErrMirrorBehind
	// ErrKeyMismatch: the row of a key is not the expected one. [Error.Key] and [Error.KeyOffset] say which key, and
	// what it has.
	ErrKeyMismatch
	// ErrTableFull: the table has reached its limit of keys or bytes. Writes that don't make it grow still succeed.
	ErrTableFull
	// ErrProducerFenced: a producer that counts records has appended with a higher epoch. This package has no such
	// producers.
	ErrProducerFenced
)

// The kinds that only this client has. Their numbers leave a gap for those that nodes may add.
const (
	// ErrCanceled: the caller cancelled the context. The error is also a context.Canceled.
	ErrCanceled Kind = iota + 1001
	// ErrClosed: the client or the producer was closed.
	ErrClosed
)

// What an error of a kind usually means. A node can say otherwise for a single error.
type meaning struct {
	name      string
	retryable bool
	effect    Effect
}

// A test compares this with the manual, which takes it from the server.
var meanings = map[Kind]meaning{
	ErrInvalid:             {"INVALID", false, EffectNone},
	ErrLogNotFound:         {"LOG_NOT_FOUND", false, EffectNone},
	ErrLogExists:           {"LOG_EXISTS", false, EffectNone},
	ErrLogRecreated:        {"LOG_RECREATED", false, EffectNone},
	ErrOffsetMismatch:      {"OFFSET_MISMATCH", false, EffectNone},
	ErrFenced:              {"FENCED", false, EffectNone},
	ErrEpochNotGranted:     {"EPOCH_NOT_GRANTED", false, EffectNone},
	ErrSequenceGap:         {"SEQUENCE_GAP", false, EffectNone},
	ErrSequenceStale:       {"SEQUENCE_STALE", false, EffectApplied},
	ErrSequenceReused:      {"SEQUENCE_REUSED", false, EffectNone},
	ErrProducerUnknown:     {"PRODUCER_UNKNOWN", false, EffectUnknown},
	ErrTooManyProducers:    {"TOO_MANY_PRODUCERS", false, EffectNone},
	ErrTrimmed:             {"TRIMMED", false, EffectNone},
	ErrOutOfRange:          {"OUT_OF_RANGE", false, EffectNone},
	ErrCrossGroup:          {"CROSS_GROUP", false, EffectNone},
	ErrNotLeader:           {"NOT_LEADER", true, EffectNone},
	ErrUnavailable:         {"UNAVAILABLE", true, EffectNone},
	ErrResourceExhausted:   {"RESOURCE_EXHAUSTED", true, EffectNone},
	ErrTooStale:            {"TOO_STALE", true, EffectNone},
	ErrBadPosition:         {"BAD_POSITION", false, EffectNone},
	ErrDeadline:            {"DEADLINE", true, EffectNone},
	ErrShuttingDown:        {"SHUTTING_DOWN", true, EffectNone},
	ErrCorrupt:             {"CORRUPT", true, EffectNone},
	ErrUnsupported:         {"UNSUPPORTED", false, EffectNone},
	ErrInternal:            {"INTERNAL", true, EffectNone},
	ErrNotAuthenticated:    {"NOT_AUTHENTICATED", false, EffectNone},
	ErrNotAllowed:          {"NOT_ALLOWED", false, EffectNone},
	ErrConflict:            {"CONFLICT", false, EffectNone},
	ErrLogFull:             {"LOG_FULL", false, EffectNone},
	ErrCursorNotFound:      {"CURSOR_NOT_FOUND", false, EffectNone},
	ErrClaimLost:           {"CLAIM_LOST", false, EffectNone},
	ErrAlreadyAcknowledged: {"ALREADY_ACKNOWLEDGED", false, EffectApplied},
	ErrQuotaExceeded:       {"QUOTA_EXCEEDED", false, EffectNone},
	ErrStorageFull:         {"STORAGE_FULL", false, EffectNone},
	ErrReadOnly:            {"READ_ONLY", false, EffectNone},
	ErrMirrorBehind:        {"MIRROR_BEHIND", true, EffectNone},
	ErrKeyMismatch:         {"KEY_MISMATCH", false, EffectNone},
	ErrTableFull:           {"TABLE_FULL", false, EffectNone},
	ErrProducerFenced:      {"PRODUCER_FENCED", false, EffectUnknown},
	ErrCanceled:            {"CANCELED", false, EffectNone},
	ErrClosed:              {"CLOSED", false, EffectNone},
}

// String returns the kind's name in the protocol, such as NOT_LEADER.
func (k Kind) String() string {
	if known, ok := meanings[k]; ok {
		return known.name
	}
	return fmt.Sprintf("KIND_%d", int(k))
}

// Error makes a Kind usable with errors.Is.
func (k Kind) Error() string { return k.String() }
