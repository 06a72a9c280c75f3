package quorate

import (
	"context"
	"io"
	"iter"

	"google.golang.org/grpc"

	pb "quorate/internal/quoratev1"
)

// ScanOptions say which rows to return. All that are set apply; the zero value is the whole table.
type ScanOptions struct {
	Prefix string
	// FromKey is the first key.
	FromKey string
	// ToKey: stop before this key. Empty: no limit.
	ToKey string
	// FromOffset selects the rows from this offset on, sorted by offset, with the deletions that the table remembers.
	// It can't be combined with Prefix, FromKey or ToKey.
	FromOffset *uint64
	// MaxRows: stop after this many rows. 0: no limit.
	MaxRows uint64
	// Consistency says how fresh the answer must be. Default: the log's own level.
	Consistency Consistency
	// Reverse returns the same range of keys, from the highest one down. It can't be combined with FromOffset.
	Reverse bool
	// KeysOnly leaves out values and headers.
	KeysOnly bool
	// Deletions instead of rows.
	deletions bool
}

// Scanner is a scan in progress. All rows are from one state, which only one node holds, for at most five minutes. So
// a broken stream is not resumed: it ends the scan with a retryable error.
//
// Use it from one goroutine at a time.
type Scanner struct {
	feed    *feed
	request streamRequest
	header  *pb.ReadHeader
	// Received and not yet returned.
	ready []*pb.Row
	// The node has sent all rows.
	complete bool
	ended    *Error
}

// Scan returns rows sorted by the bytes of their keys. It returns when the first part of the answer arrives. The
// context is for the start only.
//
//	scanner, err := users.Scan(ctx, quorate.ScanOptions{Prefix: "a"})
//	…
//	for row, err := range scanner.All(ctx) { … }
func (t *Table) Scan(ctx context.Context, options ScanOptions) (*Scanner, error) {
	s, err := t.scan(ctx, options)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (t *Table) scan(ctx context.Context, options ScanOptions) (*Scanner, *Error) {
	ctx, cancel := t.client.limited(ctx)
	defer cancel()
	return withinSession(ctx, t.session, t.name, t.withDefaults(options.Consistency),
		func(required Consistency) (*Scanner, *pb.ReadHeader, *Error) {
			request := scanRequest(&pb.ScanTableRequest{
				Log:         t.name,
				Prefix:      []byte(options.Prefix),
				FromKey:     []byte(options.FromKey),
				ToKey:       nilIfEmpty([]byte(options.ToKey)),
				FromOffset:  options.FromOffset,
				MaxRows:     options.MaxRows,
				Reverse:     options.Reverse,
				KeysOnly:    options.KeysOnly,
				Deletions:   options.deletions,
				Consistency: required.toWire(),
				Incarnation: optional(t.incarnation),
			})
			// Without time to resume, the feed's first failure is final.
			feed, first, err := t.client.openFeed(ctx, t.name, required, request, idleRead, 0)
			if err != nil {
				return nil, nil, err
			}
			if err := t.client.checkWhole(t.name, first.Header, "Client.ScanTopic or Table.Partition"); err != nil {
				feed.close()
				return nil, nil, err
			}
			return &Scanner{feed: feed, request: request, header: first.Header, ready: first.Rows}, first.Header, nil
		})
}

func scanRequest(request *pb.ScanTableRequest) streamRequest {
	return func(ctx context.Context, stub pb.LogServiceClient) (grpc.ServerStreamingClient[pb.ReadResponse], error) {
		stream, err := stub.ScanTable(ctx, request)
		return scanStream{stream}, err
	}
}

// Presents a scan to a feed as a read that has rows.
type scanStream struct {
	grpc.ServerStreamingClient[pb.ScanTableResponse]
}

func (s scanStream) Recv() (*pb.ReadResponse, error) {
	response, err := s.ServerStreamingClient.Recv()
	if err != nil {
		return nil, err
	}
	return &pb.ReadResponse{Header: response.Header, Rows: response.Rows}, nil
}

// Header returns which state the rows are from. A tail continues at its NextOffset.
func (s *Scanner) Header() ReadHeader { return headerFromWire(s.header) }

// All returns the rows. An error is the last element. When the loop ends, also by a break, the scanner is closed.
func (s *Scanner) All(ctx context.Context) iter.Seq2[Row, error] {
	return all(ctx, func(ctx context.Context) (*Row, error) {
		row, err := s.Next(ctx)
		return &row, err
	}, s.Close)
}

// Next returns the next row, or io.EOF at the end. If the context ends, no row is lost: the next call continues. All
// other errors are final. Close the scanner if you stop earlier.
func (s *Scanner) Next(ctx context.Context) (Row, error) {
	if err := s.fill(ctx); err != nil {
		return Row{}, err
	}
	if len(s.ready) == 0 {
		return Row{}, io.EOF
	}
	row := rowFromWire(s.ready[0])
	s.ready = s.ready[1:]
	return row, nil
}

// Waits until rows are ready, or until the scan is complete.
func (s *Scanner) fill(ctx context.Context) *Error {
	for len(s.ready) == 0 && !s.complete {
		if s.ended != nil {
			return s.ended
		}
		response, err := s.feed.next(ctx, func() streamRequest { return s.request })
		if err != nil {
			if err.cause == nil {
				s.ended = err
			}
			return err
		}
		s.ready, s.complete = response.GetRows(), response == nil
	}
	return nil
}

// Close ends the scan. It does no harm to close a scanner twice, or after its end.
func (s *Scanner) Close() {
	s.feed.close()
	s.ready = nil
	if s.ended == nil {
		s.ended = newError(ErrClosed, "the scanner was closed")
	}
}
