package quorate

import (
	"context"
	"errors"
	"io"
	"time"

	pb "quorate/internal/quoratev1"
)

// An append stream from a producer to the leader. Requests can be sent before it is open.
type appendStream struct {
	to endpoint
	// As long as the most requests that can be unanswered, so that nobody waits for the network here. Closed when there
	// are no more.
	requests chan *appendMessage
	events   chan streamEvent
	// Ends the stream.
	cancel context.CancelFunc
	// Set if this is a branch of a stream that other producers use too.
	trunk *trunk
}

// What happens on a stream: an answer, or its end.
type streamEvent struct {
	tag uint64
	// The batch was appended.
	appended *pb.AppendResponse
	// The batch was refused.
	refused *Error
	// The stream has ended. There are no more events.
	broke *Error
}

func newAppendStream(to endpoint, cancel context.CancelFunc) *appendStream {
	return &appendStream{
		to:       to,
		requests: make(chan *appendMessage, MaxBatchesInFlight),
		events:   make(chan streamEvent, MaxBatchesInFlight+1),
		cancel:   cancel,
	}
}

func (c *Client) openStream(to endpoint) *appendStream {
	ctx, cancel := context.WithCancel(c.root)
	s := newAppendStream(to, cancel)
	c.appendStreams.Add(1)
	running := c.spawn(func() {
		defer c.appendStreams.Add(-1)
		defer cancel()
		s.report(ctx, streamEvent{broke: s.run(ctx, c)})
	})
	if !running {
		c.appendStreams.Add(-1)
		cancel()
		s.events <- streamEvent{broke: closedError()}
	}
	return s
}

// Ends a stream on which everything is answered. The node gets a moment to end it, too: a stream that is cancelled is
// reset, and nodes close a connection with too many resets.
func (s *appendStream) finish() {
	close(s.requests)
	time.AfterFunc(time.Second, s.cancel)
}

func (s *appendStream) report(ctx context.Context, event streamEvent) {
	select {
	case s.events <- event:
	case <-ctx.Done():
	}
}

// Receives answers until the stream ends. Returns why it did.
func (s *appendStream) run(ctx context.Context, c *Client) *Error {
	node, shown, err := c.siteOf(s.to).connections.reach(ctx, s.to, true)
	if err != nil {
		return err
	}
	// Each request asks for itself, because the stream may outlast this choice.
	shown.wantsRedirects = false
	stream, failure := node.stub.AppendStream(shown.onto(ctx), withBatchCodec)
	if failure != nil {
		return shown.checkRefusal(fromStatus(failure, true, s.to))
	}
	packer := packer{disabled: c.siteOf(s.to).connections.disablePacking}
	balancer := &c.siteOf(s.to).connections.guard.balancer
	if !c.spawn(func() { s.send(ctx, stream, packer, balancer) }) {
		return closedError()
	}
	for {
		answer, failure := stream.Recv()
		if errors.Is(failure, io.EOF) {
			// The end is neither an acknowledgement nor a refusal of what is unanswered.
			return broken(EffectUnknown, "the node ended the stream").at(s.to)
		}
		if failure != nil {
			return shown.checkRefusal(fromStatus(failure, true, s.to))
		}
		event := streamEvent{tag: answer.Tag}
		switch result := answer.Result.(type) {
		case *pb.AppendStreamResponse_Ok:
			event.appended = result.Ok
		case *pb.AppendStreamResponse_Error:
			event.refused = shown.checkRefusal(fromDetail(result.Error).at(s.to))
		default:
			return broken(EffectUnknown, "an answer without a result").at(s.to)
		}
		s.report(ctx, event)
	}
}

func (s *appendStream) send(ctx context.Context, stream pb.LogService_AppendStreamClient, packer packer, balancer *balancer) {
	for {
		select {
		case request, more := <-s.requests:
			// If this fails, the stream has ended. The receiving goroutine learns why.
			if !more {
				_ = stream.CloseSend()
				return
			}
			request.stream.Redirect = !balancer.needsForwarding()
			if stream.SendMsg(packer.forStream(request)) != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}
