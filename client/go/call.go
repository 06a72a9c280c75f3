package quorate

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"
	"unicode/utf8"

	pb "quorate/internal/quoratev1"
)

const (
	// How long one attempt of a repeatable call may take. Longer than an election, but short enough that there is
	// time for another attempt if a node does not answer.
	attemptTimeout = 3 * time.Second
	// Minimum time for another attempt. With less, it would only time out and hide the reason why the attempt before
	// it failed.
	worthATry = 20 * time.Millisecond
	// A replica that was given less time than this is not to blame if it does not answer. Also how long the first
	// replica may take to catch up with a requested position; each further one has twice as long.
	fairWait = 500 * time.Millisecond
	// How long an ejected replica may take to answer a probe.
	probeTimeout = time.Second
)

// What is called, and whether it may be repeated.
type call struct {
	log        string
	repeatable bool
	// The requested consistency. nil for writes, which go to the leader.
	requested *Consistency
	// The call has a producer sequence.
	producer bool
	// Its work grows with a topic, so one attempt may take all the time.
	long bool
	// When the node answers. Waiting for more than a quorum may take longer than an election, so no attempt is cut
	// short.
	ack Ack
	// log is a prefix, and the call is for this site alone.
	listing bool
	site    int
	// The listing may leave out groups and the first site.
	allowPartial bool
}

func writeCall(log string, repeatable bool) call { return call{log: log, repeatable: repeatable} }

func readCall(log string, requested Consistency) call {
	return call{log: log, repeatable: true, requested: &requested}
}

func listCall(site int, prefix string, requested Consistency) call {
	return call{log: prefix, repeatable: true, requested: &requested, listing: true, site: site}
}

// Calls an RPC with one answer. write: the call would change something, so its effect is unknown if the answer is
// lost.
func unary[T any](
	c *Client, write bool, invoke func(context.Context, pb.LogServiceClient) (T, error),
) func(context.Context, endpoint) (T, *Error) {
	return unaryAt(c, write, func(ctx context.Context, node *connection) (T, error) { return invoke(ctx, node.stub) })
}

// The same for any service.
func unaryAt[T any](
	c *Client, write bool, invoke func(context.Context, *connection) (T, error),
) func(context.Context, endpoint) (T, *Error) {
	return func(ctx context.Context, to endpoint) (T, *Error) {
		node, shown, err := c.siteOf(to).connections.reach(ctx, to, write)
		if err != nil {
			var none T
			return none, err
		}
		answer, failure := invoke(shown.onto(ctx), node)
		if failure != nil {
			return answer, shown.checkRefusal(fromStatus(failure, write, to))
		}
		return answer, nil
	}
}

// Repeats attempt until it succeeds, until its error is final, or until the time is up. Returns the answer and the
// node that sent it.
func perform[T any](
	ctx context.Context, c *Client, call call, attempt func(context.Context, endpoint) (T, *Error),
) (T, endpoint, *Error) {
	var none T
	if !utf8.ValidString(call.log) {
		return none, endpoint{}, newError(ErrInvalid, "the name of the log, %q, is not UTF-8", call.log)
	}
	ctx, cancel := c.limited(ctx)
	defer cancel()
	deadline, hasDeadline := ctx.Deadline()
	lastMoment := min(time.Until(deadline)/4, time.Second)
	write := call.requested == nil
	var to endpoint
	if call.requested != nil {
		routed := c.routed(call.log, *call.requested)
		call.requested = &routed
	}
	first := time.Now()
	c.awaitSites(ctx)
	var hints hints
	var reason *Error
	earlierUnknown := false
	for number := 0; ; number++ {
		err := c.steer(call, &to)
		if err != nil && call.listing {
			// The caller chooses the sites again.
			return none, to, err
		}
		began := time.Now()
		timeout := deadline.Sub(began)
		if !hasDeadline {
			// Only a worker's calls have none. Each attempt is still limited.
			timeout = max(c.timeout, attemptTimeout)
		}
		if call.repeatable && call.ack == AckQuorum {
			timeout = min(timeout, c.attemptLimit(call, to, number))
		}
		var answer T
		if err == nil {
			answer, err = tryOnce(ctx, c, call, to, timeout, attempt)
		}
		err = c.review(call.log, first, err)
		if err == nil || !err.Retryable && err.fromNode {
			c.outage.answered(write)
		}
		if err == nil {
			return answer, to, nil
		}
		err = err.afterUnknown(earlierUnknown, call.producer)
		earlierUnknown = earlierUnknown || err.Effect == EffectUnknown
		if c.root.Err() != nil {
			return none, to, closedError().withEffect(err.Effect)
		}
		if ctx.Err() != nil && !err.fromNode {
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				c.gaveUp(call.log, to, err)
			}
			return none, to, explained(ctx, err, reason)
		}
		pause := pauseAfter(number, hints.isNewLeader(err), err, rand.Float64())
		isFinal := call.requested != nil && call.requested.prefers(err)
		// A wrong address rarely recovers in the last moment, and an attempt that is cut short has an unknown effect.
		isFinal = isFinal || err.wrongCluster && hasDeadline && time.Until(deadline) < lastMoment
		if isFinal || !mayRepeat(err, call.repeatable) || hasDeadline && pause >= time.Until(deadline)-worthATry {
			c.gaveUp(call.log, to, err)
			return none, to, betterReason(reason, err).withEffect(err.Effect)
		}
		if closed := c.outage.failed(err, write, began); closed != nil {
			return none, to, closed
		}
		reason = betterReason(reason, err)
		if call.requested != nil {
			to = c.nextReader(call.log, *call.requested, to, err)
		} else {
			to = c.next(call.log, to, err)
		}
		if !c.sleep(ctx, pause) {
			if c.root.Err() != nil {
				return none, to, closedError().withEffect(err.Effect)
			}
			return none, to, explained(ctx, err, reason)
		}
	}
}

// The error of a call whose context has ended. The client's own message would say only that the time is up, so it
// is completed with the reason of the last failure.
func explained(ctx context.Context, err, reason *Error) *Error {
	message := "the call was not finished in time"
	if errors.Is(ctx.Err(), context.Canceled) {
		message = "the caller cancelled the call"
	}
	if reason != nil {
		message += "; before that: " + reason.Message
		if reason.Endpoint != "" {
			message += " (from " + reason.Endpoint + ")"
		}
	}
	all := ended(ctx, err.Effect, "%s", message)
	all.Endpoint = err.Endpoint
	return all
}

func tryOnce[T any](
	ctx context.Context, c *Client, call call, to endpoint, timeout time.Duration,
	attempt func(context.Context, endpoint) (T, *Error),
) (T, *Error) {
	began := time.Now()
	limited, cancel := c.limitAttempt(ctx, to, timeout)
	defer cancel()
	answer, err := attempt(limited, to)
	if call.requested == nil {
		return answer, err
	}
	if err != nil {
		if ctx.Err() == nil {
			c.blame(to, *call.requested, err, timeout)
		}
		return answer, err
	}
	roundTrip := time.Duration(0)
	if call.requested.isPlain() {
		// Only an answer that the replica did not have to wait for shows the round trip.
		roundTrip = max(time.Since(began), 1)
	}
	c.siteOf(to).routing.answered(to, roundTrip)
	return answer, nil
}

// How long an attempt of a repeatable call may take.
func (c *Client) attemptLimit(call call, to endpoint, number int) time.Duration {
	elsewhere := call.requested != nil && call.requested.hasPositions() &&
		c.routeOf(c.siteOf(to).routing, call.log, *call.requested) != RouteLeader
	if elsewhere {
		return min(attemptTimeout, fairWait<<min(number, 8))
	}
	if call.long {
		return c.timeout
	}
	return attemptTimeout
}

// Whether the caller prefers this error to a later answer or one from another replica.
func (c Consistency) prefers(err *Error) bool {
	return c.OnUnmet == OnUnmetFail && err.Kind == ErrTooStale
}

// Why the replica should be ejected after this error, if it should.
func faultOf(err *Error, requested Consistency) (fault, bool) {
	switch err.Kind {
	case ErrTooStale:
		bound, _ := requested.bound()
		return fault{missed: bound}, true
	case ErrDeadline, ErrShuttingDown, ErrCorrupt, ErrInternal:
		return fault{down: true}, true
	case ErrUnavailable:
		// If the node itself reports this, it has no quorum, and the others may have none either.
		return fault{down: true}, !err.fromNode
	default:
		return fault{}, false
	}
}

// Ejects a replica that failed, if the replica is to blame.
func (c *Client) blame(at endpoint, requested Consistency, err *Error, timeout time.Duration) {
	why, guilty := faultOf(err, requested)
	if guilty && (err.Kind != ErrDeadline || timeout >= fairWait) {
		c.siteOf(at).routing.failed(at, why, requested)
	}
}

// The requested consistency with the log's own level filled in, if it is known. Only the choice of a replica
// depends on it.
func (c *Client) routed(log string, requested Consistency) Consistency {
	if requested.Level == OfLog {
		if level, known := c.sites[0].routing.level(log); known {
			return requested.withLevel(level)
		}
	}
	return requested
}

func (c *Client) routeOf(routing *routing, log string, requested Consistency) Route {
	switch {
	case c.route != RouteDefault:
		return c.route
	case requested.Level == Linearizable:
		// The leader answers linearizable reads fastest.
		return RouteLeader
	case requested.Level == OfLog && routing.knowsLeader(log):
		// It may be linearizable, too. If the leader is not known either, any replica is as good a guess.
		return RouteLeader
	default:
		return RouteAny
	}
}

// Where a read goes. Also probes ejected replicas in the background.
func (c *Client) reader(routing *routing, log string, requested Consistency, failed *endpoint) endpoint {
	route := c.routeOf(routing, log, requested)
	chosen, due := routing.reader(route, requested, failed)
	for _, probe := range due {
		c.spawn(func() { c.probe(log, probe) })
	}
	if route == RouteLeader {
		return routing.writer(log)
	}
	return chosen
}

// Sends a probe and records the result.
func (c *Client) probe(log string, probe probe) {
	ctx, cancel := context.WithTimeout(c.root, probeTimeout)
	defer cancel()
	required := probe.required
	// The replica may have been ejected in a read of another log.
	required.OnUnmet, required.Bookmark = OnUnmetFail, Bookmark{}
	request := &pb.DescribeLogRequest{Name: log, Consistency: required.toWire()}
	began := time.Now()
	answer, err := unary(c, false, func(ctx context.Context, stub pb.LogServiceClient) (*pb.DescribeLogResponse, error) {
		return stub.DescribeLog(ctx, request)
	})(ctx, probe.endpoint)
	roundTrip := max(time.Since(began), 1)
	if err != nil {
		// A refusal is an answer, too, unless it concerns the replica itself.
		if _, guilty := faultOf(err, required); guilty || err.Kind == ErrUnavailable {
			roundTrip = 0
		}
	}
	if roundTrip > 0 {
		c.siteOf(probe.endpoint).routing.setDrained(probe.endpoint, answer.GetHeader().GetDrained())
	}
	c.siteOf(probe.endpoint).routing.probed(probe.endpoint, roundTrip, answer.GetHeader().GetZone())
}

// Where to send a read after an error.
func (c *Client) nextReader(log string, requested Consistency, failed endpoint, err *Error) endpoint {
	_, guilty := faultOf(err, requested)
	if targetOf(err) == targetNext && guilty && c.routeOf(c.siteOf(failed).routing, log, requested) != RouteLeader {
		c.siteOf(failed).routing.forget(log, failed)
		return c.reader(c.siteOf(failed).routing, log, requested, &failed)
	}
	return c.next(log, failed, err)
}

// Where to send a write after an error. Remembers what the error shows about the leader.
func (c *Client) next(log string, failed endpoint, err *Error) endpoint {
	if err.wrongCluster {
		c.siteOf(failed).routing.foundForeign(failed)
	}
	switch targetOf(err) {
	case targetSame:
		return failed
	case targetLeader:
		// Don't follow an outdated hint, or one back to the node that has just failed.
		if leader, ok := c.siteOf(failed).routing.learn(log, err.Leader); ok && leader != failed {
			return leader
		}
	default:
		c.siteOf(failed).routing.forget(log, failed)
	}
	return c.siteOf(failed).routing.after(failed)
}

// Learns from the last failure of a call, so that the next call does not begin at a node that is silent or has lost the
// lead. A short deadline leaves no time for a second attempt.
func (c *Client) gaveUp(log string, failed endpoint, err *Error) {
	if err.Retryable && err.Effect != EffectApplied {
		c.siteOf(failed).routing.resume(c.next(log, failed, err))
	}
}

// Remembers what a read header shows: the leader, a drained node, and the log's own level if the read used it.
func (c *Client) learn(log string, from endpoint, requested Consistency, header *pb.ReadHeader) {
	if header.Drained {
		// Only a probe ends that: the header of a forwarded read is the leader's.
		c.siteOf(from).routing.setDrained(from, true)
	}
	c.siteOf(from).routing.learn(log, leaderFromWire(header.Leader))
	if requested.Level == OfLog && header.Given != nil {
		c.sites[0].routing.learnLevel(log, readLevelFromWire(header.Given))
	}
}
