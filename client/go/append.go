package quorate

import (
	"context"
	"time"

	pb "quorate/internal/quoratev1"
)

// Appended is the result of an append: where the records are.
type Appended struct {
	// FirstOffset is the offset of the first record.
	FirstOffset uint64
	// NextOffset is one more than the offset of the last record.
	NextOffset uint64
	// Time is the leader's time for the batch.
	Time time.Time
	// Deduplicated: the log already had this batch, from the same producer with the same sequence. The offsets are
	// the original ones. It may have been this very call that appended it, because the client sends a batch again
	// when an answer is lost.
	Deduplicated bool
	Incarnation  uint64
	// Position is for a read that has to include this append ([Consistency.AtLeast]).
	Position Position
	// Stamp is the position of the append in the history of the log's group.
	Stamp Stamp
}

// Receipt lists the nodes that stored an append.
type Receipt struct {
	// DurableOn are the ids of the voters that had the records on disk when the leader answered, in ascending order.
	DurableOn []uint64
}

// Ack says how many copies an append waits for. Every acknowledged append is on the disks of a quorum.
type Ack int

const (
	// AckQuorum: a majority of the voters has it on disk.
	AckQuorum Ack = iota
	// AckAll: every voter has it on disk.
	AckAll
	// AckAllApplied: the same, and every member shows it to readers, read replicas included.
	AckAllApplied
)

// On the wire, 0 is "unspecified".
func (a Ack) toWire() pb.Ack { return pb.Ack(a + 1) }

func appendedFromWire(part *pb.AppendedPart, position []byte, stamp *pb.Stamp, at endpoint) (Appended, *Error) {
	if part == nil {
		return Appended{}, incomplete("offsets", at)
	}
	appended := Appended{
		FirstOffset:  part.FirstOffset,
		NextOffset:   part.NextOffset,
		Time:         unixTime(part.TimestampMs),
		Deduplicated: part.Deduplicated,
		Incarnation:  part.Incarnation,
		Position:     positionFromWire(position),
	}
	if stamp != nil {
		appended.Stamp = *stampFromWire(stamp)
	}
	return appended, nil
}

// AppendOptions are conditions of an append, and when it is acknowledged. The conditions are checked at the moment the
// append takes effect. If one of them does not hold, nothing is appended. The zero value has none.
type AppendOptions struct {
	// ExpectedOffset: the log must end here, else [ErrOffsetMismatch]. nil: anywhere.
	ExpectedOffset *uint64
	// WriterEpoch must be the log's current one, as returned by [Client.Fence], else [ErrFenced] or
	// [ErrEpochNotGranted]. 0: the log must not have been fenced.
	WriterEpoch uint64
	// Producer and Sequence identify the batch, so that the log recognises a retry, even by another process.
	// The sequence is 0 for the producer's first batch in the log, and one more for each further batch. If Producer
	// is zero, the client chooses an id for this call.
	Producer ProducerID
	Sequence uint64
	// Incarnation must be the log's, else [ErrLogRecreated]. Guards against a log that was deleted and created
	// again. 0: any.
	Incarnation uint64
	// Ack says how many copies to wait for. If they aren't confirmed in time, the append fails with [ErrDeadline] and
	// EffectApplied, and the message names the nodes that are missing: the records are in the log, as durable as with
	// AckQuorum. Of the parts of an atomic append, the strongest one counts.
	Ack Ack
}

func (o AppendOptions) toWire() *pb.AppendConditions {
	conditions := &pb.AppendConditions{
		ExpectedOffset: o.ExpectedOffset,
		WriterEpoch:    optional(o.WriterEpoch),
		Incarnation:    optional(o.Incarnation),
	}
	if o.Producer != (ProducerID{}) {
		conditions.Producer = &pb.Producer{Id: o.Producer[:], Sequence: o.Sequence}
	}
	return conditions
}

func (b batch) toPart(log string, conditions *pb.AppendConditions) *pb.AppendPart {
	sum := checksum(b.bytes)
	return &pb.AppendPart{Log: log, Batch: b.bytes, BatchCrc32C: &sum, Conditions: conditions}
}

// AppendWith appends one batch exactly once if the conditions hold. For many appends, a [Producer] is cheaper.
func (c *Client) AppendWith(
	ctx context.Context, log string, records []Record, options AppendOptions,
) (Appended, error) {
	return c.appendWith(ctx, log, records, options, nil)
}

// AppendWithReceipt appends like [Client.AppendWith], and reports which nodes have the records on disk.
func (c *Client) AppendWithReceipt(
	ctx context.Context, log string, records []Record, options AppendOptions,
) (Appended, Receipt, error) {
	var receipt Receipt
	appended, err := c.appendWith(ctx, log, records, options, &receipt)
	return appended, receipt, err
}

// Asks for a receipt unless that is nil.
func (c *Client) appendWith(
	ctx context.Context, log string, records []Record, options AppendOptions, receipt *Receipt,
) (Appended, error) {
	batch, err := encode(records)
	if err != nil {
		return Appended{}, err
	}
	own := options.Producer == (ProducerID{})
	if own {
		if options.Sequence != 0 {
			return Appended{}, newError(ErrInvalid, "a sequence needs a producer id")
		}
		options.Producer = NewProducerID()
	}
	request := &pb.AppendRequest{
		Part: batch.toPart(log, c.conditions(options)), Ack: options.Ack.toWire(), Receipt: receipt != nil,
	}
	copies := 0
	call := writeCall(log, true)
	call.producer, call.ack = true, options.Ack
	answer, at, err := perform(ctx, c, call, unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.AppendResponse, error) {
			copies++
			return stub.Append(ctx, request)
		}))
	if err != nil {
		return Appended{}, err
	}
	c.siteOf(at).routing.confirm(log, at, answer.Stamp)
	appended, err := appendedFromWire(answer.Part, answer.Position, answer.Stamp, at)
	if err != nil {
		return Appended{}, err
	}
	if receipt != nil {
		receipt.DurableOn = answer.DurableOn
	}
	if own {
		c.release(log, options.Producer, &appended, copies)
	}
	return appended, nil
}

// Finishes with a producer that the client has chosen for one append, which it has sent this many times.
func (c *Client) release(log string, id ProducerID, appended *Appended, copies int) {
	appended.Deduplicated = false
	if copies == 1 {
		// No other copy is on its way, which the log would append again.
		c.endInBackground(log, id, appended.Incarnation)
	}
}

// AppendPart is what [Client.AppendMulti] appends to one of the logs.
type AppendPart struct {
	Log     string
	Records []Record
	// Options are the conditions of this part. The client does not choose producer ids here.
	Options AppendOptions
	// If are conditions on rows, at most 64. The log must then be a table, and the caller must be allowed to read it.
	// A part with conditions may have no records, if another part has some. Its result has an empty range of offsets.
	If []KeyCondition

	// The log must be a table.
	table bool
	// The log must not be partition 0 of several.
	solePartition bool
	// The client has chosen the producer for this call.
	ownProducer bool
}

func (p AppendPart) onlyChecks() bool { return len(p.Records) == 0 && len(p.If) > 0 }

func (p AppendPart) conditions(client *Client) *pb.AppendConditions {
	conditions := client.conditions(p.Options)
	// The writes of a [Table] have chosen their partitions.
	conditions.MeansTopic = conditions.MeansTopic && !p.table
	conditions.Table = p.table || len(p.If) > 0
	// The row of a condition may be in another partition.
	conditions.SolePartition = p.solePartition || conditions.MeansTopic && len(p.If) > 0
	for _, condition := range p.If {
		conditions.Keys = append(conditions.Keys, &pb.KeyCondition{Key: []byte(condition.Key), Offset: condition.Offset})
	}
	return conditions
}

// AppendMulti appends to several logs in one atomic step: to all of them, or to none. It returns one result for each
// part, in the same order.
//
// All logs must be in one group, else [ErrCrossGroup]. To make sure of that, put the same {tag} into their names, such
// as "{tenant-7}/orders" and "{tenant-7}/payments". After a lost answer, the call is repeated only if every part has a
// producer.
func (c *Client) AppendMulti(ctx context.Context, parts ...AppendPart) ([]Appended, error) {
	return c.AppendAndAcknowledge(ctx, nil, parts...)
}

// AppendMultiWithReceipt appends like [Client.AppendMulti], and reports which nodes have the records on disk.
func (c *Client) AppendMultiWithReceipt(ctx context.Context, parts ...AppendPart) ([]Appended, Receipt, error) {
	var receipt Receipt
	appended, err := c.appendStep(ctx, nil, parts, &receipt)
	if err != nil {
		return nil, Receipt{}, err
	}
	return appended, receipt, nil
}

// AppendAndAcknowledge appends like [Client.AppendMulti] and acknowledges records in the same atomic step, so a worker
// that has lost its claim appends nothing. The logs with the cursors must be in the same group, too. Give every part a
// producer: the call is then repeated after a lost answer, and a duplicate has no effect. [Delivery.Append] does all
// that for you.
//
// It also fails with [ErrClaimLost] if another worker has taken over, and with [ErrAlreadyAcknowledged] if the records
// were acknowledged before, probably by an earlier attempt.
func (c *Client) AppendAndAcknowledge(
	ctx context.Context, acknowledgements []Acknowledgement, parts ...AppendPart,
) ([]Appended, error) {
	appended, err := c.appendStep(ctx, acknowledgements, parts, nil)
	if err != nil {
		return nil, err
	}
	return appended, nil
}

// Asks for a receipt unless that is nil.
func (c *Client) appendStep(
	ctx context.Context, acknowledgements []Acknowledgement, parts []AppendPart, receipt *Receipt,
) ([]Appended, *Error) {
	if len(parts) == 0 {
		return nil, newError(ErrInvalid, "an atomic append needs at least one part")
	}
	request := &pb.AppendMultiRequest{Receipt: receipt != nil}
	for _, acknowledgement := range acknowledgements {
		request.Acknowledgements = append(request.Acknowledgements, acknowledgement.toWire())
	}
	repeatable, ack := true, AckQuorum
	for _, part := range parts {
		ack = max(ack, part.Options.Ack)
		if part.onlyChecks() {
			request.Parts = append(request.Parts, &pb.AppendPart{Log: part.Log, Conditions: part.conditions(c)})
			continue
		}
		batch, err := encode(part.Records)
		if err != nil {
			return nil, err
		}
		request.Parts = append(request.Parts, batch.toPart(part.Log, part.conditions(c)))
		repeatable = repeatable && part.Options.Producer != ProducerID{}
	}
	ctx, cancel := c.limited(ctx)
	defer cancel()
	request.Ack = ack.toWire()
	copies := 0
	call := writeCall(parts[0].Log, repeatable)
	call.producer, call.ack = repeatable, ack
	answer, at, err := perform(ctx, c, call, unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.AppendMultiResponse, error) {
			copies++
			return stub.AppendMulti(ctx, request)
		}))
	if err != nil {
		return nil, err
	}
	if len(answer.Parts) != len(parts) {
		return nil, incomplete("answer to every part", at)
	}
	c.siteOf(at).routing.confirm(parts[0].Log, at, answer.Stamp)
	all := make([]Appended, len(parts))
	for n, part := range answer.Parts {
		if all[n], err = appendedFromWire(part, answer.Position, answer.Stamp, at); err != nil {
			return nil, err
		}
		if parts[n].ownProducer {
			c.release(parts[n].Log, parts[n].Options.Producer, &all[n], copies)
		}
	}
	if receipt != nil {
		receipt.DurableOn = answer.DurableOn
	}
	return all, nil
}
