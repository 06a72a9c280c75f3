package quorate

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// Connection returns a connection to one node, with the client's certificates and token. It is for the stubs in
// quorate/quorateadminv1 and quorate/quoratev1, or for your own:
//
//	connection, err := client.Connection("127.0.0.1:7101")
//	…
//	admin := quorateadminv1.NewAdminServiceClient(connection)
//	status, err := admin.Status(ctx, &quorateadminv1.StatusRequest{})
//
// Calls are not retried or redirected. Their errors contain an [Error], and a gRPC status if there is one. After
// [ErrNotLeader], pass the address in [Error.Leader] to this method. [Options.Timeout] limits calls without a deadline,
// but not streams. The connection is made when a call needs it, and is closed with the client.
//
// It fails with [ErrInvalid] if the address is not valid, or if the token would be sent there in plaintext.
func (c *Client) Connection(address string) (grpc.ClientConnInterface, error) {
	to, err := parseEndpoint(address, c.sites[0].routing.secure)
	if err == nil {
		err = c.siteOf(to).connections.security.check(to)
	}
	if err != nil {
		return nil, err
	}
	return nodeConnection{c, to}, nil
}

// Looks up the gRPC channel for each call, because the client replaces channels that have failed. Any method may be
// a read, so none counts as a write for [connections.reach].
type nodeConnection struct {
	client *Client
	to     endpoint
}

func (n nodeConnection) Invoke(ctx context.Context, method string, request, reply any, options ...grpc.CallOption) error {
	ctx, cancel := n.client.limited(ctx)
	defer cancel()
	node, shown, err := n.client.siteOf(n.to).connections.reach(ctx, n.to, false)
	if err != nil {
		return err
	}
	return n.explain(ctx, shown, node.channel.Invoke(shown.onto(ctx), method, request, reply, options...))
}

func (n nodeConnection) NewStream(
	ctx context.Context, description *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	node, shown, err := n.client.siteOf(n.to).connections.reach(ctx, n.to, false)
	if err != nil {
		return nil, err
	}
	stream, failure := node.channel.NewStream(shown.onto(ctx), description, method, options...)
	if failure != nil {
		return nil, n.explain(ctx, shown, failure)
	}
	return nodeStream{stream, func(failure error) error { return n.explain(ctx, shown, failure) }}, nil
}

// Adds an [Error] to the error of a gRPC call.
func (n nodeConnection) explain(ctx context.Context, shown shown, failure error) error {
	if failure == nil || errors.Is(failure, io.EOF) {
		return failure
	}
	// Any method may be a write.
	err := shown.checkRefusal(fromStatus(failure, true, n.to))
	if ctx.Err() != nil && !err.fromNode {
		err = explained(ctx, err, nil)
	}
	return statusError{err, status.Convert(failure)}
}

type nodeStream struct {
	grpc.ClientStream
	explain func(error) error
}

func (s nodeStream) SendMsg(message any) error { return s.explain(s.ClientStream.SendMsg(message)) }

func (s nodeStream) RecvMsg(message any) error { return s.explain(s.ClientStream.RecvMsg(message)) }

// An error for both errors.As and status.FromError.
type statusError struct {
	err    *Error
	status *status.Status
}

func (e statusError) Error() string { return e.err.Error() }

func (e statusError) Unwrap() error { return e.err }

func (e statusError) GRPCStatus() *status.Status { return e.status }
