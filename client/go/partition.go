package quorate

import (
	"cmp"
	"context"
	"errors"
	"time"

	pb "quorate/internal/quoratev1"
)

// A leader forgets a worker that has missed this many of its calls.
const missedAssignments = 5

// The part of a [TopicConsumer] that looks after one partition. It keeps asking the partition's leader whether this
// worker should have it. That is only advice: the claim on the cursor keeps other workers out.
type partitionWorker struct {
	*TopicConsumer
	topic topic
	index int
}

func (p *partitionWorker) run() {
	persistent := p.client.AsLogs()
	persistent.outage = &outage{report: p.outageReporter()}
	if !p.prepare(p.root) {
		return
	}
	// Holds at most the context of the latest assignment, which ends when the partition is revoked.
	assignments := make(chan context.Context, 1)
	p.tasks.Go(func() {
		for assigned := range assignments {
			p.work(assigned)
		}
		ctx, cancel := context.WithTimeout(p.client.root, time.Second)
		defer cancel()
		// If this fails, the leader forgets the worker a few seconds later.
		_, _ = p.ask(ctx, p.client, true)
	})
	defer close(assignments)
	for p.waitUntil(persistent, true) {
		assigned, revoke := context.WithCancel(p.root)
		select {
		case <-assignments:
		default:
		}
		assignments <- assigned
		p.waitUntil(persistent, false)
		revoke()
	}
}

// Waits until the partition and its cursor exist. Returns false if the context ends first.
func (p *partitionWorker) prepare(ctx context.Context) bool {
	report := p.outageReporter()
	defer report(nil)
	for {
		err := p.ensureCursor(ctx, p.client, p.topic, p.index, AtOldest())
		switch {
		case err == nil || ctx.Err() != nil:
			return err == nil
		case err.Retryable || err.lostPartition:
			report(err)
		default:
			p.offer(ctx, offer{err: err})
		}
		if !p.client.sleep(ctx, p.interval()) {
			return false
		}
	}
}

// Passes an error to the program, unless the partition's log is gone. In that case it waits for a restore.
func (p *partitionWorker) failed(ctx context.Context, err error) {
	if isLogGone(err) {
		p.prepare(ctx)
	} else {
		p.offer(ctx, offer{err: err})
	}
}

// Asks until the leader gives this answer. Returns false if the consumer is closed first.
func (p *partitionWorker) waitUntil(client *Client, wanted bool) bool {
	for {
		assigned, err := p.ask(p.root, client, false)
		if err != nil {
			p.failed(p.root, err)
		} else if assigned == wanted {
			return true
		}
		if !client.sleep(p.root, p.interval()) {
			return false
		}
	}
}

// The time between two calls to the leader. It grows with the topic, so that a worker makes about 100 a second at most.
func (p *partitionWorker) interval() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(p.options.Lease/3, max(time.Second, time.Duration(p.partitions)*10*time.Millisecond))
}

func (p *partitionWorker) ask(ctx context.Context, client *Client, leave bool) (bool, *Error) {
	request := &pb.AssignPartitionRequest{
		Log: p.topic.logName(p.index), Cursor: p.cursor, Member: p.member[:], Partition: uint32(p.index),
		TtlMs: wholeMilliseconds(min(p.options.Lease, missedAssignments*p.interval())), Leave: leave,
	}
	answer, _, err := perform(ctx, client, writeCall(request.Log, true), unary(client, false,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.AssignPartitionResponse, error) {
			return stub.AssignPartition(ctx, request)
		}))
	return answer.GetAssigned(), err
}

// Waits until the program takes an offer. Returns false if the context ends first.
func (p *partitionWorker) offer(ctx context.Context, next offer) bool {
	if ctx.Err() != nil {
		return false
	}
	select {
	case p.offers <- next:
		return true
	case <-ctx.Done():
		return false
	}
}

// Delivers the partition's records while it is assigned, and then hands it over.
func (p *partitionWorker) work(assigned context.Context) {
	options := p.options
	options.OnOutage = p.outageReporter()
	options.OnDeadLetter = oneAtATime(&p.reporting, options.OnDeadLetter)
	options.OnMissed = oneAtATime(&p.reporting, options.OnMissed)
	consumer := p.client.newConsumer(p.topic.logName(p.index), p.cursor, options, p.jobs)
	consumer.opened = true
	consumer.partition = &p.index
	consumer.turns = p.turns
	p.tasks.Go(consumer.run)
	p.mu.Lock()
	p.consumers[p.index] = consumer
	p.mu.Unlock()

	size := newClaimSize()
	for assigned.Err() == nil {
		delivery, err := consumer.Next(assigned)
		switch {
		case err == nil:
			p.deliver(assigned, delivery, &size)
			continue
		case errors.Is(err, ErrClaimLost):
			continue
		case consumer.isStuck():
			// The error is about the dead-letter log.
			p.offer(assigned, offer{err: err})
		default:
			p.failed(assigned, err)
		}
		p.client.sleep(assigned, p.interval())
	}

	// Unlike closing, this waits out an outage. If the claim is lost, the next worker repeats the records.
	_ = consumer.Flush(p.root)
	err := consumer.Close(context.Background())
	options.OnOutage(nil)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.consumers, p.index)
	if p.root.Err() != nil {
		p.failure = cmp.Or(p.failure, err)
	}
}

// Hands records to the program in parts, so that neither the other partitions nor a handover wait for long.
func (p *partitionWorker) deliver(assigned context.Context, all *Delivery, size *claimSize) {
	all.Untried()
	for from := 0; from < len(all.Records) && all.Err() == nil; {
		records := min(cmp.Or(max(p.options.MaxRecords, 0), size.next), len(all.Records)-from)
		if !p.offer(assigned, offer{delivery: all.Part(from, from+records)}) {
			return
		}
		from += records
		began := time.Now()
		all.consumer.keeper.waitUntilSettled(p.root, all.claim, all.Records[from-1].Offset)
		size.finished(records, time.Since(began))
	}
}
