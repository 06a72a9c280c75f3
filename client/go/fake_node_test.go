package quorate_test

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"quorate"
	pb "quorate/internal/quoratev1"
	"quorate/quorateadminv1"
)

// One scripted node: a LogService on the state of its cluster.
type fakeNode struct {
	pb.UnimplementedLogServiceServer
	quorateadminv1.UnimplementedAdminServiceServer
	cluster *fakeCluster
	at      int
}

var errCut = status.Error(codes.Unknown, "scripted: the connection broke")

func plainPart(log string, records ...quorate.Record) *pb.AppendPart {
	wire := &pb.RecordBatch{}
	for _, record := range records {
		wire.Records = append(wire.Records, &pb.Record{Value: record.Value, Key: record.Key})
	}
	bytes, err := proto.Marshal(wire)
	if err != nil {
		panic(err)
	}
	crc := checksum(bytes)
	return &pb.AppendPart{Log: log, Batch: bytes, BatchCrc32C: &crc}
}

// Begins every call of the LogService: the lock is held when it returns without an error.
func (n *fakeNode) begin(ctx context.Context, leader bool) error {
	c := n.cluster
	c.mu.Lock()
	c.calls[n.at]++
	err := n.admit(ctx)
	if err == nil && leader && c.leader != n.at {
		err = statusOf(c.notLeader(pb.Effect_EFFECT_NONE))
	}
	if err != nil {
		c.mu.Unlock()
	}
	return err
}

// Why the node serves no call of this caller. With the lock held.
func (n *fakeNode) admit(ctx context.Context) error {
	c := n.cluster
	sent, _ := metadata.FromIncomingContext(ctx)
	switch authorization := sent.Get("authorization"); {
	case c.down[n.at]:
		return status.Error(codes.Unavailable, "scripted: this node is down")
	case c.token != "" && (len(authorization) != 1 || authorization[0] != "Bearer "+c.token):
		detail := refusal(pb.ErrorKind_ERROR_KIND_NOT_AUTHENTICATED)
		if c.outdatedRules {
			detail = refusal(pb.ErrorKind_ERROR_KIND_UNAVAILABLE)
			detail.Message = "the token is not known"
		}
		return statusOf(detail)
	}
	return nil
}

func (n *fakeNode) WhoAmI(ctx context.Context, _ *quorateadminv1.WhoAmIRequest) (*quorateadminv1.WhoAmIResponse, error) {
	c := n.cluster
	c.mu.Lock()
	c.levelChecks++
	if c.down[n.at] {
		// The call that needed this check goes no further.
		c.calls[n.at]++
	}
	answer := &quorateadminv1.WhoAmIResponse{FormatLevel: c.formatLevel}
	err := cmp.Or(n.admit(ctx), c.levelRefusal)
	delay := c.levelDelay
	c.mu.Unlock()
	select {
	case <-time.After(delay):
		return answer, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Replaces packed batches with plain ones.
func unpackParts(parts ...*pb.AppendPart) {
	for _, part := range parts {
		if part.Packed == nil {
			continue
		}
		plain, err := quorate.Unpack(part.Packed)
		if err != nil {
			panic(err)
		}
		part.Batch, part.Packed = plain, nil
	}
}

// How a write ends: with an answer, a refusal, or a status. All are nil: there is no answer.
type outcome struct {
	appended *pb.AppendResponse
	refused  *pb.ErrorDetail
	ended    error
}

// Decides one append with the lock held.
func (n *fakeNode) judge(part *pb.AppendPart) outcome {
	c := n.cluster
	return n.carryOut(part, func() outcome {
		appended, refused := c.state.append(part)
		if refused != nil {
			return outcome{refused: refused}
		}
		stamp := c.state.stamp(c.state.logs[part.Log])
		return outcome{appended: &pb.AppendResponse{Part: appended, Position: c.state.position(), Stamp: stamp}}
	})
}

// Carries out an append, with the next fault. part is what may come late.
func (n *fakeNode) carryOut(part *pb.AppendPart, apply func() outcome) outcome {
	c := n.cluster
	if c.leader != n.at {
		return outcome{refused: c.notLeader(pb.Effect_EFFECT_NONE)}
	}
	happened := n.nextFault()
	switch happened {
	case fine:
		return apply()
	case cutAfter, deposedAfter, endsAfter, mute:
		apply()
	case late:
		c.late[c.writes+5] = append(c.late[c.writes+5], part)
	}
	switch happened {
	case cutBefore, cutAfter, late:
		return outcome{ended: errCut}
	case busy:
		return outcome{refused: refusal(pb.ErrorKind_ERROR_KIND_RESOURCE_EXHAUSTED)}
	case mirrorBehind:
		return outcome{refused: refusal(pb.ErrorKind_ERROR_KIND_MIRROR_BEHIND)}
	case moved:
		c.moveLeader()
		return outcome{refused: c.notLeader(pb.Effect_EFFECT_NONE)}
	case deposedAfter, deposedBefore:
		c.moveLeader()
		return outcome{refused: c.notLeader(pb.Effect_EFFECT_UNKNOWN)}
	case stopping:
		c.moveLeader()
		return outcome{ended: statusOf(refusal(pb.ErrorKind_ERROR_KIND_SHUTTING_DOWN))}
	case cannotRead:
		return outcome{ended: statusOf(refusal(pb.ErrorKind_ERROR_KIND_INVALID))}
	case endsAfter, endsBefore:
		return outcome{ended: errEnd}
	default:
		return outcome{}
	}
}

// The stream ends with OK.
var errEnd = errors.New("scripted: the end")

// Counts a write, and applies late ones that are due. With the lock held.
func (n *fakeNode) nextFault() fault {
	c := n.cluster
	c.writes++
	for _, part := range c.late[c.writes] {
		// Its stream is gone, so nobody gets the answer.
		_, _ = c.state.append(part)
	}
	delete(c.late, c.writes)
	if c.onWrite == nil {
		return fine
	}
	return c.onWrite(c.writes)
}

func (n *fakeNode) Append(ctx context.Context, request *pb.AppendRequest) (*pb.AppendResponse, error) {
	if err := n.begin(ctx, false); err != nil {
		return nil, err
	}
	unpackParts(request.Part)
	n.cluster.lastAck = request.Ack
	result := n.judge(request.Part)
	n.cluster.unlock()
	switch {
	case result.appended != nil:
		return result.appended, nil
	case result.refused != nil:
		return nil, statusOf(result.refused)
	case result.ended != nil:
		return nil, result.ended
	default:
		<-ctx.Done()
		return nil, ctx.Err()
	}
}

func (n *fakeNode) AppendStream(stream pb.LogService_AppendStreamServer) error {
	ctx := stream.Context()
	if err := n.begin(ctx, false); err != nil {
		return err
	}
	c := n.cluster
	c.streams++
	c.mostStreams = max(c.mostStreams, c.streams)
	c.mu.Unlock()
	defer c.locked(func() { c.streams-- })
	// Receives as fast as possible, to count what is unanswered.
	requests := make(chan *pb.AppendStreamRequest, 1000)
	unanswered := 0
	go func() {
		defer close(requests)
		for {
			request, err := stream.Recv()
			if err != nil {
				return
			}
			unpackParts(request.Append.Part)
			c.mu.Lock()
			unanswered++
			c.mostUnanswered = max(c.mostUnanswered, unanswered)
			c.mu.Unlock()
			requests <- request
		}
	}()
	for request := range requests {
		c.mu.Lock()
		held := c.held
		c.mu.Unlock()
		if held != nil {
			<-held
		}
		var result outcome
		c.locked(func() {
			writes := c.writes
			c.lastAck = request.Append.Ack
			result = n.judge(request.Append.Part)
			if result.appended != nil && request.Append.Receipt {
				result.appended.DurableOn = []uint64{1, 2, 3}
			}
			if parts := c.late[writes+1+5]; result.ended == errCut && len(parts) > 0 {
				// What is already on the connection arrives later, too.
				for len(requests) > 0 {
					c.late[writes+1+5] = append(c.late[writes+1+5], (<-requests).Append.Part)
				}
			}
			unanswered--
		})
		answer := &pb.AppendStreamResponse{Tag: request.Tag}
		switch {
		case result.appended != nil:
			answer.Result = &pb.AppendStreamResponse_Ok{Ok: result.appended}
		case result.refused != nil:
			answer.Result = &pb.AppendStreamResponse_Error{Error: result.refused}
		case result.ended == errEnd:
			return nil
		case result.ended != nil:
			return result.ended
		default:
			<-ctx.Done()
			return ctx.Err()
		}
		if err := stream.Send(answer); err != nil {
			return err
		}
	}
	return nil
}

func (n *fakeNode) AppendMulti(ctx context.Context, request *pb.AppendMultiRequest) (*pb.AppendMultiResponse, error) {
	if err := n.begin(ctx, true); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	n.cluster.lastAck = request.Ack
	unpackParts(request.Parts...)
	answer := &pb.AppendMultiResponse{}
	result := n.carryOut(nil, func() outcome {
		parts, refused := n.cluster.state.appendStep(request)
		answer.Parts, answer.Position = parts, n.cluster.state.position()
		answer.Stamp = n.cluster.state.stamp(nil)
		return outcome{appended: &pb.AppendResponse{}, refused: refused}
	})
	switch {
	case result.refused != nil:
		return nil, statusOf(result.refused)
	case result.appended == nil:
		return nil, errCut
	}
	return answer, nil
}

// The end of a write that is not an append: it was applied, unless the script says otherwise.
func (n *fakeNode) applied(happened fault) error {
	if happened == cutAfter {
		return errCut
	}
	return nil
}

func (n *fakeNode) CreateLog(ctx context.Context, request *pb.CreateLogRequest) (*pb.CreateLogResponse, error) {
	if err := n.begin(ctx, true); err != nil {
		return nil, err
	}
	c := n.cluster
	defer c.unlock()
	happened := n.nextFault()
	known := c.state.logs[request.Name]
	exists := known != nil
	if exists && !request.IfAbsent {
		detail := refusal(pb.ErrorKind_ERROR_KIND_LOG_EXISTS)
		detail.NextOffset = new(known.next)
		return nil, statusOf(detail)
	}
	if !exists {
		c.state.create(request.Name).retention = request.Retention
	}
	info, _ := n.describe(request.Name)
	return &pb.CreateLogResponse{
		Log: info, Created: !exists, Position: c.state.position(), Stamp: c.state.stamp(nil),
	}, n.applied(happened)
}

func (n *fakeNode) DeleteLog(ctx context.Context, request *pb.DeleteLogRequest) (*pb.DeleteLogResponse, error) {
	if err := n.begin(ctx, true); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	happened := n.nextFault()
	if n.cluster.state.logs[request.Name] == nil {
		return nil, statusOf(refusal(pb.ErrorKind_ERROR_KIND_LOG_NOT_FOUND))
	}
	n.cluster.state.index++
	delete(n.cluster.state.logs, request.Name)
	return &pb.DeleteLogResponse{Position: n.cluster.state.position()}, n.applied(happened)
}

func (n *fakeNode) TrimLog(ctx context.Context, request *pb.TrimLogRequest) (*pb.TrimLogResponse, error) {
	if err := n.begin(ctx, true); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	happened := n.nextFault()
	log := n.cluster.state.logs[request.Name]
	log.start = max(log.start, request.BeforeOffset)
	return &pb.TrimLogResponse{StartOffset: log.start}, n.applied(happened)
}

// A request changes only the limits that it names. One without a retention removes all.
func changedRetention(old *pb.Retention, request *pb.SetRetentionRequest) *pb.Retention {
	if request.Retention == nil {
		return nil
	}
	changed := &pb.Retention{}
	proto.Merge(changed, old)
	proto.Merge(changed, request.Retention)
	if old.GetOnFull() == pb.OnFull_ON_FULL_REFUSE_APPENDS {
		changed.OnFull = old.OnFull
	}
	for _, limit := range request.Unset.GetLimits() {
		switch limit {
		case pb.LimitKind_LIMIT_KIND_MAX_AGE:
			changed.MaxAgeMs = nil
		case pb.LimitKind_LIMIT_KIND_MAX_BYTES:
			changed.MaxBytes = nil
		case pb.LimitKind_LIMIT_KIND_MAX_RECORDS:
			changed.MaxRecords = nil
		case pb.LimitKind_LIMIT_KIND_REFUSE_WHEN_FULL:
			changed.OnFull = pb.OnFull_ON_FULL_TRIM_OLDEST
		case pb.LimitKind_LIMIT_KIND_DELETE_IDLE:
			changed.DeleteIdleMs = nil
		case pb.LimitKind_LIMIT_KIND_TRIM_ACKNOWLEDGED:
			changed.TrimAcknowledged = false
		}
	}
	return changed
}

func (n *fakeNode) SetRetention(
	ctx context.Context, request *pb.SetRetentionRequest,
) (*pb.SetRetentionResponse, error) {
	if err := n.begin(ctx, true); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	if !request.DryRun {
		stored := n.cluster.state.logs[request.Name]
		stored.retention = changedRetention(stored.retention, request)
	}
	log, _ := n.describe(request.Name)
	return &pb.SetRetentionResponse{Log: log, FirstKeptOffset: log.NextOffset - request.Retention.GetMaxRecords()}, nil
}

func (n *fakeNode) Fence(ctx context.Context, request *pb.FenceRequest) (*pb.FenceResponse, error) {
	if err := n.begin(ctx, true); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	log := n.cluster.state.logs[request.Log]
	log.epoch = max(log.epoch+1, request.GetMinEpoch())
	return &pb.FenceResponse{WriterEpoch: log.epoch, Incarnation: log.incarnation, NextOffset: log.next}, nil
}

func (n *fakeNode) EndProducer(ctx context.Context, request *pb.EndProducerRequest) (*pb.EndProducerResponse, error) {
	if err := n.begin(ctx, true); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	log := n.cluster.state.logs[request.Log]
	if log == nil {
		return nil, statusOf(refusal(pb.ErrorKind_ERROR_KIND_LOG_NOT_FOUND))
	}
	known := log.producers[string(request.ProducerId)] != nil
	delete(log.producers, string(request.ProducerId))
	return &pb.EndProducerResponse{Known: known}, nil
}

func (n *fakeNode) DescribeLog(ctx context.Context, request *pb.DescribeLogRequest) (*pb.DescribeLogResponse, error) {
	if err := n.begin(ctx, false); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	if delay := n.cluster.delay[n.at]; delay > 0 {
		n.cluster.mu.Unlock()
		time.Sleep(delay)
		n.cluster.mu.Lock()
	}
	age := uint64(n.cluster.age[n.at].Milliseconds())
	if bound := request.Consistency.MaxStalenessMs; bound != nil && *bound < age {
		detail := refusal(pb.ErrorKind_ERROR_KIND_TOO_STALE)
		detail.AgeMs = &age
		return nil, statusOf(detail)
	}
	if n.cluster.appendOnly {
		return nil, statusOf(refusal(pb.ErrorKind_ERROR_KIND_NOT_ALLOWED))
	}
	log, header := n.describe(request.Name)
	if log == nil {
		detail := refusal(pb.ErrorKind_ERROR_KIND_LOG_NOT_FOUND)
		detail.Header = header
		return nil, statusOf(detail)
	}
	return &pb.DescribeLogResponse{Log: log, Header: header}, nil
}

// Lists two logs a page.
func (n *fakeNode) ListLogs(ctx context.Context, request *pb.ListLogsRequest) (*pb.ListLogsResponse, error) {
	if err := n.begin(ctx, false); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	answer := &pb.ListLogsResponse{}
	isPartial := n.cluster.cutOff[n.at] || slices.Contains(request.SkipGroups, 2)
	if isPartial {
		if !request.AllowPartial {
			return nil, statusOf(refusal(pb.ErrorKind_ERROR_KIND_UNAVAILABLE))
		}
		answer.MissingGroups = []uint32{2}
	}
	for _, name := range slices.Sorted(maps.Keys(n.cluster.state.logs)) {
		if !strings.HasPrefix(name, request.Prefix) || name <= request.PageToken ||
			isPartial && name == n.cluster.remoteLog {
			continue
		}
		if len(answer.Logs) == 2 {
			answer.NextPage = answer.Logs[1].Name
			break
		}
		log, _ := n.describe(name)
		answer.Logs = append(answer.Logs, log)
	}
	return answer, nil
}

// With the lock held. The log is nil if it does not exist.
func (n *fakeNode) describe(name string) (*pb.LogInfo, *pb.ReadHeader) {
	c := n.cluster
	header := &pb.ReadHeader{
		Position: c.state.position(), Term: c.state.term, AppliedIndex: c.state.index, ServedBy: uint64(n.at + 1),
		Leader: c.hint(), Zone: c.zone[n.at], Drained: c.drained[n.at],
	}
	log := c.state.logs[name]
	if log == nil {
		return nil, header
	}
	header.StartOffset, header.NextOffset, header.Incarnation = log.start, log.next, log.incarnation
	header.Partitions = log.partitions
	return &pb.LogInfo{
		Name: name, Incarnation: log.incarnation, StartOffset: log.start, NextOffset: log.next,
		WriterEpoch: new(log.epoch), Retention: log.retention,
	}, header
}

// What a read or a tail begins with: its header and its first offset. With the lock held.
func (n *fakeNode) open(name string, from *pb.ReadFrom, incarnation uint64, tail bool) (*pb.ReadHeader, uint64, error) {
	log, header := n.describe(name)
	refuse := func(kind pb.ErrorKind) (*pb.ReadHeader, uint64, error) {
		detail := refusal(kind)
		detail.Header = header
		if kind == pb.ErrorKind_ERROR_KIND_TRIMMED || kind == pb.ErrorKind_ERROR_KIND_OUT_OF_RANGE {
			detail.StartOffset, detail.NextOffset = &header.StartOffset, &header.NextOffset
		}
		return nil, 0, statusOf(detail)
	}
	if log == nil {
		return refuse(pb.ErrorKind_ERROR_KIND_LOG_NOT_FOUND)
	}
	if incarnation != 0 && incarnation != log.Incarnation {
		return refuse(pb.ErrorKind_ERROR_KIND_LOG_RECREATED)
	}
	first := log.StartOffset
	switch from := from.GetFrom().(type) {
	case *pb.ReadFrom_Offset:
		first = from.Offset
	case *pb.ReadFrom_Last:
		first = max(log.StartOffset, log.NextOffset-min(from.Last, log.NextOffset))
	case *pb.ReadFrom_TimestampMs:
		// Here, the time of a record is one more than its offset.
		first = min(max(from.TimestampMs, 1)-1, log.NextOffset)
	default:
		if tail {
			first = log.NextOffset
		}
	}
	switch {
	case first < log.StartOffset:
		return refuse(pb.ErrorKind_ERROR_KIND_TRIMMED)
	case first > log.NextOffset:
		return refuse(pb.ErrorKind_ERROR_KIND_OUT_OF_RANGE)
	}
	return header, first, nil
}

// The batches with offsets from first to before end. With the lock held.
func (n *fakeNode) batches(name string, first, end uint64) []*pb.StoredBatch {
	var all []*pb.StoredBatch
	for _, stored := range n.cluster.state.logs[name].batches {
		after := stored.FirstOffset + uint64(stored.Count)
		if after <= first || stored.FirstOffset >= end {
			continue
		}
		visible := proto.CloneOf(stored)
		visible.VisibleFrom = max(first, stored.FirstOffset)
		if end < after {
			visible.VisibleTo = end
		}
		all = append(all, visible)
	}
	return all
}

type responseStream = grpc.ServerStreamingServer[pb.ReadResponse]

// Sends a batch with the faults of the script. ended: the stream ends now, with err.
func (n *fakeNode) send(stream responseStream, batch *pb.StoredBatch) (ended bool, err error) {
	c := n.cluster
	c.mu.Lock()
	c.messages++
	var happened readFault
	if c.onRead != nil {
		happened = c.onRead(c.messages)
	}
	message := &pb.ReadResponse{
		Batches: []*pb.StoredBatch{batch}, Position: c.state.position(), AppliedIndex: c.state.index,
	}
	c.mu.Unlock()
	switch happened {
	case cut:
		return true, errCut
	case endEarly:
		return true, nil
	case skip:
		return false, nil
	case damage:
		batch.Batch[len(batch.Batch)-1] ^= 1
	case repeat:
		if err := stream.Send(message); err != nil {
			return true, err
		}
	}
	err = stream.Send(message)
	return err != nil, err
}

func (n *fakeNode) Read(request *pb.ReadRequest, stream responseStream) error {
	if err := n.begin(stream.Context(), false); err != nil {
		return err
	}
	header, first, err := n.open(request.Log, request.From, request.GetIncarnation(), false)
	if err != nil {
		n.cluster.mu.Unlock()
		return err
	}
	n.cluster.lastAtLeast = request.Consistency.AtLeast
	end := header.NextOffset
	if request.ToOffset != nil {
		end = min(end, *request.ToOffset)
	}
	if request.MaxRecords > 0 {
		end = min(end, first+request.MaxRecords)
	}
	batches := n.batches(request.Log, first, end)
	n.cluster.mu.Unlock()
	if err := stream.Send(&pb.ReadResponse{Header: header}); err != nil {
		return err
	}
	sent := 0
	for _, batch := range batches {
		if request.MaxBytes > 0 && uint64(sent) >= request.MaxBytes {
			break
		}
		sent += len(batch.Batch)
		if ended, err := n.send(stream, batch); ended {
			return err
		}
	}
	return nil
}

func (n *fakeNode) Tail(request *pb.TailRequest, stream responseStream) error {
	if err := n.begin(stream.Context(), false); err != nil {
		return err
	}
	c := n.cluster
	header, next, err := n.open(request.Log, request.From, request.GetIncarnation(), true)
	c.mu.Unlock()
	if err != nil {
		return err
	}
	timer := time.NewTicker(time.Duration(request.HeaderIntervalMs) * time.Millisecond)
	defer timer.Stop()
	for {
		if header != nil {
			if err := stream.Send(&pb.ReadResponse{Header: header}); err != nil {
				return err
			}
		}
		c.mu.Lock()
		changed, log, down := c.changed, c.state.logs[request.Log], c.down[n.at]
		var batches []*pb.StoredBatch
		var start uint64
		if log != nil {
			batches, start = n.batches(request.Log, next, 1<<62), log.start
		}
		c.mu.Unlock()
		switch {
		case down:
			return errCut
		case log == nil:
			return statusOf(refusal(pb.ErrorKind_ERROR_KIND_LOG_NOT_FOUND))
		case next < start:
			detail := refusal(pb.ErrorKind_ERROR_KIND_TRIMMED)
			detail.StartOffset = &start
			return statusOf(detail)
		}
		for _, batch := range batches {
			next = batch.FirstOffset + uint64(batch.Count)
			if ended, err := n.send(stream, batch); ended {
				return err
			}
		}
		header = nil
		select {
		case <-changed:
		case <-timer.C:
			c.mu.Lock()
			_, header = n.describe(request.Log)
			c.mu.Unlock()
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
	}
}
