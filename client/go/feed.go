package quorate

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"

	pb "quorate/internal/quoratev1"
)

// How long to wait for the end of a stream after its last message. Nodes send both together.
const endOfStream = 100 * time.Millisecond

// Opens a stream of read responses: Read, Tail or ScanTable.
type streamRequest func(context.Context, pb.LogServiceClient) (grpc.ServerStreamingClient[pb.ReadResponse], error)

func readRequest(request *pb.ReadRequest) streamRequest {
	return func(ctx context.Context, stub pb.LogServiceClient) (grpc.ServerStreamingClient[pb.ReadResponse], error) {
		return stub.Read(ctx, request, withBatchCodec)
	}
}

func tailRequest(request *pb.TailRequest) streamRequest {
	return func(ctx context.Context, stub pb.LogServiceClient) (grpc.ServerStreamingClient[pb.ReadResponse], error) {
		return stub.Tail(ctx, request, withBatchCodec)
	}
}

// One stream. A goroutine receives its messages, so that a caller can stop waiting without losing one.
type readStream struct {
	messages chan readMessage
	cancel   context.CancelFunc
}

// A message, or the end of the stream: with an error, or without one (both nil).
type readMessage struct {
	response *pb.ReadResponse
	err      *Error
}

func (c *Client) openReadStream(to endpoint, request streamRequest) *readStream {
	ctx, cancel := context.WithCancel(c.root)
	s := &readStream{make(chan readMessage, 1), cancel}
	running := c.spawn(func() {
		defer cancel()
		s.deliver(ctx, readMessage{err: s.receive(ctx, c, to, request)})
	})
	if !running {
		cancel()
		s.messages <- readMessage{err: closedError()}
	}
	return s
}

// Passes on all messages. Returns why the stream has ended, or nil if all is sent.
func (s *readStream) receive(ctx context.Context, c *Client, to endpoint, request streamRequest) *Error {
	node, shown, err := c.siteOf(to).connections.reach(ctx, to, false)
	if err != nil {
		return err
	}
	stream, failure := request(shown.onto(ctx), node.stub)
	for failure == nil {
		var response *pb.ReadResponse
		if response, failure = stream.Recv(); failure == nil {
			s.deliver(ctx, readMessage{response: response})
		}
	}
	if errors.Is(failure, io.EOF) {
		return nil
	}
	return shown.checkRefusal(fromStatus(failure, false, to))
}

func (s *readStream) deliver(ctx context.Context, message readMessage) {
	select {
	case s.messages <- message:
	case <-ctx.Done():
	}
}

// A stream of read responses that is opened again, at another node, when it breaks. The owner (a reader or a tailer)
// decides what to request then; the feed decides when to stop retrying.
type feed struct {
	client   *Client
	log      string
	endpoint endpoint
	// nil: it is not open.
	stream *readStream
	// A stream that is silent for longer counts as broken.
	idle      time.Duration
	requested Consistency
	// How long to try to open it again.
	resumeTimeout time.Duration
	// Why the stream is not open. Taken when the next attempt begins.
	failure *Error
	// The newest failure, and the time of the first one, since the owner made progress.
	reason       *Error
	failingSince time.Time
	attempt      int
	hints        hints
}

// Opens the stream and waits for its first message, which has a header.
func (c *Client) openFeed(
	ctx context.Context, log string, requested Consistency, request streamRequest, idle, resumeTimeout time.Duration,
) (*feed, *pb.ReadResponse, *Error) {
	type begun struct {
		stream *readStream
		first  *pb.ReadResponse
	}
	began, at, err := perform(ctx, c, readCall(log, requested),
		func(ctx context.Context, to endpoint) (begun, *Error) {
			stream, first, err := c.begin(ctx, to, request)
			return begun{stream, first}, err
		})
	if err != nil {
		return nil, nil, err
	}
	c.learn(log, at, requested, began.first.Header)
	return &feed{
		client:        c,
		log:           log,
		endpoint:      at,
		stream:        began.stream,
		idle:          idle,
		requested:     c.routed(log, requested),
		resumeTimeout: resumeTimeout,
	}, began.first, nil
}

func (c *Client) begin(ctx context.Context, to endpoint, request streamRequest) (*readStream, *pb.ReadResponse, *Error) {
	stream := c.openReadStream(to, request)
	var err *Error
	select {
	case first := <-stream.messages:
		switch {
		case first.err != nil:
			err = first.err
		case first.response == nil:
			err = broken(EffectNone, "the stream ended before its header").at(to)
		case first.response.Header == nil:
			err = incomplete("header", to).withEffect(EffectNone)
		default:
			return stream, first.response, nil
		}
	case <-ctx.Done():
		err = newError(ErrDeadline, "no answer in time").at(to)
	}
	stream.cancel()
	return nil, nil, err
}

// The next message, or nil if the stream ended without an error. If the stream is broken, opens another one with what
// request returns. If the error has a cause, only the context has ended, and next can be called again.
func (f *feed) next(ctx context.Context, request func() streamRequest) (*pb.ReadResponse, *Error) {
	timer := time.NewTimer(f.idle)
	defer timer.Stop()
	var extension time.Duration
	for {
		if f.client.root.Err() != nil {
			return nil, closedError()
		}
		if ctx.Err() != nil {
			return nil, explained(ctx, newError(ErrDeadline, ""), f.reason)
		}
		if f.stream == nil {
			message, err := f.reopen(ctx, request())
			if err == nil {
				return message, nil
			}
			if ctx.Err() != nil {
				continue
			}
			if err := f.broke(err); err != nil {
				return nil, err
			}
			continue
		}
		timer.Reset(cmp.Or(extension, f.idle))
		extension = 0
		select {
		case message := <-f.stream.messages:
			if message.err == nil {
				if message.response != nil && message.response.Header != nil {
					// A later header shows that the stream works, as a record does. The first message of a reopened
					// stream does not show that much.
					f.client.learn(f.log, f.endpoint, f.requested, message.response.Header)
					f.progressed()
					if f.client.hasLeft(readCall(f.log, f.requested), f.endpoint) {
						f.close()
					} else if message.response.Header.Drained {
						f.moveAway()
					}
				}
				return message.response, nil
			}
			if err := f.broke(message.err); err != nil {
				return nil, err
			}
		case <-timer.C:
			if extension = f.client.extension(f.endpoint, f.idle); extension > 0 {
				continue
			}
			if err := f.broke(broken(EffectNone, "nothing came for %v", f.idle).at(f.endpoint)); err != nil {
				return nil, err
			}
		case <-ctx.Done():
		case <-f.client.root.Done():
		}
	}
}

// Leaves a drained node if there is another one. Only tails have later headers, so a read is finished where it began.
func (f *feed) moveAway() {
	routing := f.client.siteOf(f.endpoint).routing
	if other := f.client.reader(routing, f.log, f.requested, &f.endpoint); other != f.endpoint && routing.isInUse(other) {
		f.close()
		f.endpoint = other
	}
}

// The owner has made progress, so the next failure is a new one.
func (f *feed) progressed() {
	f.attempt, f.reason, f.failingSince = 0, nil, time.Time{}
	f.client.outage.answered(false)
}

// Remembers a failure, or returns it if it is final.
func (f *feed) broke(err *Error) *Error {
	f.close()
	if f.client.root.Err() != nil {
		return closedError()
	}
	if f.failingSince.IsZero() {
		f.failingSince = time.Now()
	}
	// Resuming beyond the end of the log means that this replica is behind the previous one.
	behind := err.Kind == ErrOutOfRange
	repairable := err.Retryable && !f.requested.prefers(err) || behind
	if !repairable || f.client.outage == nil && time.Since(f.failingSince) >= f.resumeTimeout {
		return betterReason(f.reason, err)
	}
	if closed := f.client.outage.failed(err, false, f.failingSince); closed != nil {
		return closed
	}
	f.client.blame(f.endpoint, f.requested, err, f.idle)
	f.failure = err
	f.reason = betterReason(f.reason, err)
	return nil
}

func (f *feed) reopen(ctx context.Context, request streamRequest) (*pb.ReadResponse, *Error) {
	if err := f.failure; err != nil {
		pause := pauseAfter(f.attempt, f.hints.isNewLeader(err), err, rand.Float64())
		if !f.client.sleep(ctx, pause) {
			return nil, err
		}
		// Only after the pause: if the context ends during the pause, the next attempt has to find the failure again.
		f.endpoint = f.client.nextReader(f.log, f.requested, f.endpoint, err)
		f.failure = nil
		f.attempt++
	}
	if err := f.client.steer(readCall(f.log, f.requested), &f.endpoint); err != nil {
		return nil, err
	}
	ctx, cancel := f.client.limitAttempt(ctx, f.endpoint, min(f.client.timeout, f.idle))
	defer cancel()
	stream, first, err := f.client.begin(ctx, f.endpoint, request)
	if err != nil {
		return nil, err
	}
	f.client.learn(f.log, f.endpoint, f.requested, first.Header)
	f.stream = stream
	return first, nil
}

// Ends the stream when the owner needs nothing more from it. Waits for its end first: a stream that is cancelled
// earlier is reset, and nodes close a connection with too many resets.
func (f *feed) finish() {
	if f.stream == nil {
		return
	}
	timer := time.NewTimer(endOfStream)
	defer timer.Stop()
	select {
	case <-f.stream.messages:
	case <-timer.C:
	}
	f.close()
}

func (f *feed) close() {
	if f.stream != nil {
		f.stream.cancel()
		f.stream = nil
	}
}
