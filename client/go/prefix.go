package quorate

import (
	"cmp"
	"context"
	"fmt"

	pb "quorate/internal/quoratev1"
)

// DeletePrefixOptions have the meaning of the [AppendOptions] of the same names.
type DeletePrefixOptions struct {
	WriterEpoch uint64
	Ack         Ack
}

// DeletedRows is the result of [Table.DeletePrefix].
type DeletedRows struct {
	// Rows is their number. It lacks those of a step whose answer was lost.
	Rows uint64
	// Position and Bookmark are for a read that has to reflect the deletions.
	Position Position
	Bookmark Bookmark
}

// DeletePrefix deletes the rows whose keys begin with a prefix; the empty one deletes all. It takes atomic steps of up
// to 1,000 keys. Rows that are written during the call may stay. It needs the permissions append and read.
//
// In a topic, it covers one partition after the other, and the result has the position and the bookmark of the last.
// If it fails after some steps, the effect is unknown: call it again for the other rows.
func (t *Table) DeletePrefix(ctx context.Context, prefix string, options DeletePrefixOptions) (DeletedRows, error) {
	logs, err := t.logs(ctx)
	if err != nil {
		return DeletedRows{}, err
	}
	if len(logs) > 1 && (t.incarnation != 0 || options.WriterEpoch != 0) {
		return DeletedRows{}, newError(ErrInvalid, "each partition of %q has its own incarnation and writer epoch; "+
			"nothing was deleted. Use Table.Partition", t.name)
	}
	var deleted DeletedRows
	for index, log := range logs {
		if err := t.Partition(index).deleteRows(ctx, log, prefix, options, &deleted); err != nil {
			if deleted.Rows > 0 || err.Effect != EffectNone {
				err = err.withEffect(EffectUnknown)
				err.Message += fmt.Sprintf(". At least %d rows were deleted; repeat the call for the others", deleted.Rows)
			}
			return deleted, err
		}
	}
	return deleted, nil
}

// The logs that the table covers, by partition.
func (t *Table) logs(ctx context.Context) ([]*pb.LogInfo, *Error) {
	current := Consistency{Level: Linearizable}
	if t.client.asLogs {
		log, _, err := t.client.describe(ctx, t.name, current)
		return []*pb.LogInfo{log}, err
	}
	_, logs, err := t.client.findPartitions(ctx, t.name, current)
	return logs, err
}

// Deletes the rows of one log, and adds them to the total.
func (t *Table) deleteRows(
	ctx context.Context, log *pb.LogInfo, prefix string, options DeletePrefixOptions, deleted *DeletedRows,
) *Error {
	var fromKey []byte
	for {
		answer, err := t.deleteStep(ctx, options.Ack, &pb.DeleteRowsRequest{
			Log:     t.name,
			Prefix:  []byte(prefix),
			FromKey: fromKey,
			// A late copy of the request must not delete newer rows.
			BeforeOffset: &log.NextOffset,
			Incarnation:  new(cmp.Or(t.incarnation, log.Incarnation)),
			WriterEpoch:  optional(options.WriterEpoch),
			Ack:          options.Ack.toWire(),
		})
		if err != nil {
			return err
		}
		deleted.Rows += answer.Deleted
		deleted.Position = positionFromWire(answer.Position)
		deleted.Bookmark = Bookmark{Incarnation: answer.Incarnation, NextOffset: answer.NextOffset}
		if fromKey = answer.NextKey; fromKey == nil {
			return nil
		}
	}
}

func (t *Table) deleteStep(ctx context.Context, ack Ack, request *pb.DeleteRowsRequest) (*pb.DeleteRowsResponse, *Error) {
	call := writeCall(t.name, true)
	call.ack = ack
	answer, at, err := perform(ctx, t.client, call, unary(t.client, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.DeleteRowsResponse, error) {
			return stub.DeleteRows(ctx, request)
		}))
	if err != nil {
		return nil, err
	}
	t.client.siteOf(at).routing.confirm(t.name, at, answer.Stamp)
	if t.session != nil {
		position := positionFromWire(answer.Position)
		t.session.observe(t.name, seen{answer.Stamp.GetGroup(), answer.Stamp.GetLogIndex(), answer.Incarnation, position})
	}
	return answer, nil
}
