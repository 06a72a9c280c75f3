package quorate_test

import (
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"quorate"
	"quorate/quoratev1"
)

func TestConnectionServesExportedStubs(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		stub := func(address string) quoratev1.LogServiceClient {
			connection, err := client.Connection(address)
			check(t, err)
			return quoratev1.NewLogServiceClient(connection)
		}
		_, err := stub(address(1)).Fence(t.Context(), &quoratev1.FenceRequest{Log: "l"})
		leader := stub(expectFailure(t, err, quorate.ErrNotLeader, quorate.EffectNone).Leader.Address)
		fenced, err := leader.Fence(t.Context(), &quoratev1.FenceRequest{Log: "l"})
		if check(t, err); fenced.WriterEpoch != 1 {
			t.Errorf("%v", fenced)
		}

		// Returns how the stream ends.
		read := func(log string) error {
			stream, err := leader.Read(t.Context(), &quoratev1.ReadRequest{Log: log, Consistency: &quoratev1.Consistency{}})
			for err == nil {
				_, err = stream.Recv()
			}
			return err
		}
		if err := read("l"); err != io.EOF {
			t.Error(err)
		}
		if err := read("none"); !errors.Is(err, quorate.ErrLogNotFound) || status.Code(err) != codes.NotFound {
			t.Error(err)
		}

		_, err = client.Connection("no port")
		expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
		check(t, client.Close())
		expectFailure(t, read("l"), quorate.ErrClosed, quorate.EffectNone)
	})
}
