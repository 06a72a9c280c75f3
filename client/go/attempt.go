package quorate

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// A smaller request crosses a line of 20 kB/s within a second.
const largeRequestBytes = 16 << 10

// The context of one attempt. Its deadline tells the node when to answer, but it stays alive past that deadline while
// a slow transfer advances. It never outlives the caller's context.
type attemptContext struct {
	context.Context
	// Zero if there is no deadline.
	answerBy time.Time
}

// The key under which an attempt has the caller's context.
type callerKey struct{}

func (a attemptContext) Deadline() (time.Time, bool) { return a.answerBy, !a.answerBy.IsZero() }

// Limits an attempt to a timeout that counts from the last progress on the line to the node.
func (c *Client) limitAttempt(caller context.Context, to endpoint, timeout time.Duration) (context.Context, func()) {
	answerBy := time.Now().Add(timeout)
	if deadline, limited := caller.Deadline(); limited && !deadline.After(answerBy) {
		return context.WithCancel(caller)
	}
	ctx, cancel := context.WithCancelCause(context.WithValue(caller, callerKey{}, caller))
	timer := time.AfterFunc(timeout, func() {
		for {
			if left := c.extension(to, timeout); left == 0 || !c.sleep(ctx, left) {
				cancel(context.DeadlineExceeded)
				return
			}
		}
	})
	return attemptContext{ctx, answerBy}, func() {
		timer.Stop()
		cancel(nil)
	}
}

// Sends a large request with the caller's deadline, because the node counts the upload against the deadline.
func interceptAttempt(
	ctx context.Context, method string, request, answer any, channel *grpc.ClientConn, invoke grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	if caller, ok := ctx.Value(callerKey{}).(context.Context); ok && isLargeRequest(request) {
		deadline, _ := caller.Deadline()
		ctx = attemptContext{ctx, deadline}
	}
	err := invoke(ctx, method, request, answer, channel, options...)
	if status.Code(err) == codes.Canceled && errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		return status.FromContextError(context.DeadlineExceeded).Err()
	}
	return err
}

func isLargeRequest(request any) bool {
	switch request := request.(type) {
	case *appendMessage:
		return request.batch.Len() >= largeRequestBytes
	case proto.Message:
		return proto.Size(request) >= largeRequestBytes
	default:
		return false
	}
}
