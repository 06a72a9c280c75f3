package quorate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "quorate/internal/quoratev1"
)

// Effect says what a failed call has done.
type Effect int

const (
	// EffectNone: it changed nothing and never will.
	EffectNone Effect = iota
	// EffectApplied: it, or an earlier attempt of it, took effect.
	EffectApplied
	// EffectUnknown: it may have taken effect, or may still.
	EffectUnknown
)

// String returns the effect's name in the protocol.
func (e Effect) String() string {
	switch e {
	case EffectNone:
		return "NONE"
	case EffectApplied:
		return "APPLIED"
	default:
		return "UNKNOWN"
	}
}

func effectFromWire(effect pb.Effect) Effect {
	switch effect {
	case pb.Effect_EFFECT_NONE:
		return EffectNone
	case pb.Effect_EFFECT_APPLIED:
		return EffectApplied
	default:
		// If the node does not say, the call may have taken effect.
		return EffectUnknown
	}
}

// Leader is the leader of a group, according to a node.
type Leader struct {
	NodeID uint64
	// Address is HOST:PORT.
	Address string
	// Term is the term in which it leads.
	Term uint64
}

// Stamp is the position of a decision in the history of a group. Within a group, a higher log index means a later
// decision.
type Stamp struct {
	Group    uint32
	Term     uint64
	LogIndex uint64
	// NextOffset and WriterEpoch are the log's, right after the decision. 0 if there is no such log.
	NextOffset  uint64
	WriterEpoch uint64
}

func stampFromWire(stamp *pb.Stamp) *Stamp {
	if stamp == nil {
		return nil
	}
	return &Stamp{stamp.Group, stamp.Term, stamp.LogIndex, stamp.NextOffset, stamp.WriterEpoch}
}

// Error says why a call failed, whether it took effect, and whether to try again. Every error of this package
// is one, except for io.EOF at the end of a read; get it with errors.As. To ask only for the kind, use errors.Is with a
// [Kind].
//
// The client has already retried everything that is safe to retry.
type Error struct {
	// Kind says what went wrong.
	Kind Kind
	// Effect says what the call has done.
	Effect Effect
	// Retryable: the same call may succeed later or at another node. Look at Effect before you repeat a write:
	// with EffectUnknown it may take effect twice, unless it has a producer or an expected offset.
	Retryable bool
	// Message is a human-readable description of what went wrong and what to do about it.
	Message string
	// Leader is the log's leader, if the node that refused the call knows it.
	Leader *Leader
	// Endpoint is the node that was called last. Empty if the error comes from this client.
	Endpoint string
	// RetryAfter is the shortest pause before another attempt that the node asks for.
	RetryAfter time.Duration
	// Limit and LimitValue are the name and the value of the limit that was exceeded.
	Limit      string
	LimitValue uint64
	// StartOffset, NextOffset and WriterEpoch describe the log, and NextSequence is what it expects from the
	// producer. They are nil if they don't matter for this kind of error.
	StartOffset  *uint64
	NextOffset   *uint64
	WriterEpoch  *uint64
	NextSequence *uint64
	// Key and KeyOffset come with [ErrKeyMismatch]: the first key whose condition failed, and the offset of its row.
	// KeyOffset is nil if the key has no row.
	Key       string
	KeyOffset *uint64
	// Age is the age that a replica could have offered, or that of the state that led to the refusal. It is nil
	// if it is unknown.
	Age *time.Duration
	// Stamp is the position of the refusal in the history of the log's group, if it is part of that history.
	Stamp *Stamp
	// Partitioned comes with [ErrInvalid]: the name is that of a topic with several partitions, and the call can't cover
	// them all. Use the call for topics, or [Client.AsLogs] if you mean partition 0.
	Partitioned bool

	// The state that led to the refusal of a read.
	header *pb.ReadHeader
	// The error of the context that ended the call.
	cause error
	// The error comes from a node, and not from this client or from something in between.
	fromNode bool
	// No connection could be made, so the request can't have arrived.
	unreached bool
	// The address leads to another cluster.
	wrongCluster bool
	// The topic exists, but the log of one of its partitions does not.
	lostPartition bool
	// The call failed only because another one did.
	secondary bool
}

// Error returns the message, the node that sent it, and whether the effect is unknown.
func (e *Error) Error() string {
	text := "quorate: " + e.Message
	if e.Endpoint != "" {
		text += " (from " + e.Endpoint + ")"
	}
	if e.Effect == EffectUnknown {
		text += " [effect unknown]"
	}
	return text
}

// Is reports whether target is the error's [Kind].
func (e *Error) Is(target error) bool {
	kind, ok := target.(Kind)
	return ok && kind == e.Kind
}

// Unwrap returns the error of the context, if that ended the call.
func (e *Error) Unwrap() error { return e.cause }

// An error of the client itself, with the same meaning as if a node had sent it.
func newError(kind Kind, format string, args ...any) *Error {
	usual := meanings[kind]
	return &Error{
		Kind:      kind,
		Effect:    usual.effect,
		Retryable: usual.retryable,
		Message:   fmt.Sprintf(format, args...),
	}
}

func overLimit(limit string, value int, format string, args ...any) *Error {
	err := newError(ErrInvalid, format, args...)
	err.Limit, err.LimitValue = limit, uint64(value)
	return err
}

// The connection was lost. The effect is unknown if a write may have reached the node.
func broken(effect Effect, format string, args ...any) *Error {
	return newError(ErrUnavailable, format, args...).withEffect(effect)
}

// The caller's context has ended.
func ended(ctx context.Context, effect Effect, format string, args ...any) *Error {
	kind, cause := ErrDeadline, ctx.Err()
	if errors.Is(cause, context.Canceled) {
		kind, format = ErrCanceled, strings.Replace(format, " in time", " before the context was canceled", 1)
	}
	err := newError(kind, format, args...).withEffect(effect)
	err.cause = cause
	return err
}

func (e *Error) withEffect(effect Effect) *Error {
	changed := *e
	changed.Effect = effect
	return &changed
}

// The same error, with a message that begins with its context.
func (e *Error) within(format string, args ...any) *Error {
	changed := *e
	changed.Message = fmt.Sprintf(format, args...) + ": " + e.Message
	return &changed
}

// The same error with the name of a partition, or nil. That of a lost partition has the name already.
func (e *Error) inPartition(topic string, index int) *Error {
	if e == nil || e.lostPartition {
		return e
	}
	return e.within("partition %d of %q", index, topic)
}

// The error of an exported call of this package, or nil.
func asError(failure error) *Error {
	var err *Error
	if failure != nil && !errors.As(failure, &err) {
		return newError(ErrInternal, "%v", failure)
	}
	return err
}

func (e *Error) at(to endpoint) *Error {
	changed := *e
	changed.Endpoint = to.String()
	return &changed
}

// The error for an append that failed only because an earlier one of the same producer did.
func (e *Error) toSecondary(effect Effect) *Error {
	changed := *e
	changed.Effect, changed.Stamp, changed.secondary = effect, nil, true
	if e.Kind != ErrClosed {
		changed.Message = "an earlier append of this producer failed: " + e.Message
	}
	return &changed
}

// The error of the whole call, if an earlier attempt may have taken effect. Usually the effect then becomes
// unknown. The exception is a producer's append that is refused with FENCED: the log looks for a duplicate
// before it compares writer epochs, and epochs only rise, so the append neither took effect before nor can it
// later.
func (e *Error) afterUnknown(earlierUnknown, producer bool) *Error {
	cleared := producer && e.Kind == ErrFenced && e.Stamp != nil
	if e.Effect == EffectNone && earlierUnknown && !cleared {
		return e.withEffect(EffectUnknown)
	}
	return e
}

func fromDetail(detail *pb.ErrorDetail) *Error {
	kind := Kind(detail.Kind)
	if _, known := meanings[kind]; !known {
		// A newer release may add kinds. The other fields still say what to do.
		kind = ErrInternal
	}
	err := &Error{
		Kind:          kind,
		Effect:        effectFromWire(detail.Effect),
		Retryable:     detail.Retryable,
		Message:       detail.Message,
		Leader:        leaderFromWire(detail.Leader),
		RetryAfter:    milliseconds(detail.RetryAfterMs),
		Limit:         detail.Limit,
		LimitValue:    detail.LimitValue,
		StartOffset:   detail.StartOffset,
		NextOffset:    detail.NextOffset,
		WriterEpoch:   detail.WriterEpoch,
		NextSequence:  detail.NextSequence,
		Key:           string(detail.Key),
		KeyOffset:     detail.KeyOffset,
		Stamp:         stampFromWire(detail.Stamp),
		header:        detail.Header,
		fromNode:      true,
		lostPartition: detail.Reason == pb.ErrorReason_ERROR_REASON_LOST_PARTITION,
		Partitioned:   detail.Reason == pb.ErrorReason_ERROR_REASON_PARTITIONED,
	}
	age := detail.AgeMs
	if age == nil && detail.Header != nil {
		age = detail.Header.AgeMs
	}
	if age != nil {
		known := milliseconds(*age)
		err.Age = &known
	}
	return err
}

// The error of a failed gRPC call. A failure without a detail comes from something in between, such as a broken
// connection or a proxy. write: the call would have changed something.
func fromStatus(failure error, write bool, to endpoint) *Error {
	var known statusError
	if errors.As(failure, &known) {
		return known.err.at(to)
	}
	described := status.Convert(failure)
	// Not Details(): it looks for the type in protobuf's global registry, which the stubs don't use.
	for _, packed := range described.Proto().GetDetails() {
		if detail := new(pb.ErrorDetail); packed.UnmarshalTo(detail) == nil {
			return fromDetail(detail).at(to)
		}
	}
	effect := EffectNone
	if write {
		effect = EffectUnknown
	}
	message := described.Message()
	if message == "" {
		message = described.Code().String()
	}
	switch described.Code() {
	case codes.Unimplemented:
		return newError(ErrUnsupported, "%s", message).at(to)
	case codes.Unauthenticated, codes.PermissionDenied:
		return newError(ErrInvalid, "%s", message).at(to)
	case codes.OutOfRange, codes.ResourceExhausted:
		// A message was larger than its receiver accepts, and would be so again. It may have been the answer to
		// a write.
		return newError(ErrInvalid, "%s", message).withEffect(effect).at(to)
	case codes.DeadlineExceeded, codes.Canceled:
		return newError(ErrDeadline, "%s", message).withEffect(effect).at(to)
	default:
		return broken(effect, "%s", message).at(to)
	}
}

// An answer lacks a field that it must have. Another attempt would get the same answer.
func incomplete(what string, to endpoint) *Error {
	err := newError(ErrInternal, "the answer has no %s; is this a Quorate node of this version?", what)
	err.Retryable = false
	return err.withEffect(EffectUnknown).at(to)
}

func isLogGone(err error) bool {
	return errors.Is(err, ErrLogNotFound) || errors.Is(err, ErrLogRecreated)
}

func milliseconds(ms uint64) time.Duration {
	const longest = uint64(1<<63-1) / uint64(time.Millisecond)
	return time.Duration(min(ms, longest)) * time.Millisecond
}
