package quorate

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	// The header with a cluster's mark, in calls and in answers. A mark begins with the cluster's id.
	markHeader = "quorate-cluster"
	// The header of an answer that refuses a call because of its mark.
	wrongClusterHeader = "quorate-wrong-cluster"
)

func clusterIDIn(mark string) string {
	id, _, _ := strings.Cut(mark, "/")
	return id
}

// What an answer shows about its node's cluster.
type foundCluster struct {
	// Empty if the node does not name its cluster.
	mark string
	// It is not the cluster that the call was meant for.
	other bool
	// Why there was no answer.
	err *Error
}

// The headers of an answer without a message arrive as its trailer.
func clusterOf(header, trailer metadata.MD) foundCluster {
	if len(header[markHeader]) == 0 {
		header = trailer
	}
	return foundCluster{mark: strings.Join(header[markHeader], ""), other: len(header[wrongClusterHeader]) > 0}
}

// Another cluster's refusal says nothing about the client's, so it counts as a failure on the way.
func wrongCluster(expected, found string) *Error {
	which := clusterIDIn(found) + " instead of " + clusterIDIn(expected)
	if clusterIDIn(found) == clusterIDIn(expected) {
		which = "which was configured with the same cluster id, " + clusterIDIn(found)
	}
	err := broken(EffectNone, "this address leads to another cluster, %s; nothing was done there. List all nodes "+
		"of the right cluster as endpoints, or have them advertise addresses that lead to them from here "+
		"(listen.advertise_client)", which)
	err.unreached = true
	err.wrongCluster = true
	return err
}

// The failure that best explains why a call takes long. A redirect, a timeout or a node that is down does not show why
// no other node has served the call.
func betterReason(earlier, latest *Error) *Error {
	if earlier == nil || latest.wrongCluster || !latest.Retryable {
		return latest
	}
	isSilence := !latest.fromNode && (latest.Kind == ErrUnavailable || latest.Kind == ErrDeadline)
	if earlier.wrongCluster && (isSilence || latest.Kind == ErrNotLeader) {
		return earlier
	}
	if earlier.fromNode && earlier.Kind == ErrUnavailable && isSilence {
		return earlier
	}
	return latest
}

// Marks the guard's own calls, whose answers it reads itself.
type unobserved struct{ grpc.EmptyCallOption }

// Intercepts the calls to one node, and shows their answers to the guard.
type markObserver struct {
	guard *guard
	node  endpoint
}

func (o markObserver) unary(
	ctx context.Context, method string, request, reply any, channel *grpc.ClientConn, invoke grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	if slices.Contains(options, grpc.CallOption(unobserved{})) {
		return invoke(ctx, method, request, reply, channel, options...)
	}
	var header, trailer metadata.MD
	options = append(slices.Clip(options), grpc.Header(&header), grpc.Trailer(&trailer))
	failure := invoke(ctx, method, request, reply, channel, options...)
	return o.answered(ctx, header, trailer, failure)
}

func (o markObserver) stream(
	ctx context.Context, description *grpc.StreamDesc, channel *grpc.ClientConn, method string, open grpc.Streamer,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, failure := open(ctx, description, channel, method, options...)
	if failure != nil {
		return nil, failure
	}
	return &observedStream{ClientStream: stream, observer: o}, nil
}

// Returns the call's error.
func (o markObserver) answered(ctx context.Context, header, trailer metadata.MD, failure error) error {
	if len(header) == 0 && len(trailer) == 0 {
		return failure
	}
	request, _ := metadata.FromOutgoingContext(ctx)
	sent := clusterOf(request, nil).mark
	found := clusterOf(header, trailer)
	o.guard.observe(o.node, sent, found)
	if found.other {
		return statusError{wrongCluster(sent, found.mark), status.Convert(failure)}
	}
	o.guard.balancer.answered(o.node, header[forwardedHeader])
	return failure
}

type observedStream struct {
	grpc.ClientStream
	observer markObserver
	observed bool
}

func (s *observedStream) RecvMsg(message any) error {
	failure := s.ClientStream.RecvMsg(message)
	if s.observed {
		return failure
	}
	s.observed = true
	// If there is no header, failure says why.
	header, _ := s.Header()
	var trailer metadata.MD
	if failure != nil {
		trailer = s.Trailer()
	}
	return s.observer.answered(s.Context(), header, trailer, failure)
}
