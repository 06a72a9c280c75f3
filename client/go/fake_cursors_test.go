package quorate_test

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	pb "quorate/internal/quoratev1"
)

// Cursors of scripted logs. They keep track of single records, where real ones keep spans.

type fakeCursor struct {
	shared     bool
	position   uint64
	state      []byte
	claims     map[uint64]*fakeClaim
	lastClaim  uint64
	missed     *pb.MissedSpan
	deliveries uint32
	rests      time.Time
	// Shared: records from the position on that somebody has got.
	handed        map[uint64]*fakeHanded
	deadLetters   uint64
	deadLetterLog string
}

type fakeClaim struct {
	worker, attempt string
	expires         time.Time
}

type fakeHanded struct {
	// 0: nobody has it now.
	claim      uint64
	done       bool
	deliveries uint32
	rests      time.Time
}

func (s *fakeState) cursor(log, name string) (*fakeLog, *fakeCursor, *pb.ErrorDetail) {
	found := s.logs[log]
	if found == nil {
		return nil, nil, refusal(pb.ErrorKind_ERROR_KIND_LOG_NOT_FOUND)
	}
	cursor := found.cursors[name]
	if cursor == nil {
		return found, nil, refusal(pb.ErrorKind_ERROR_KIND_CURSOR_NOT_FOUND)
	}
	return found, cursor, nil
}

func (s *fakeState) newCursor(log *fakeLog, mode pb.CursorMode, start *pb.CursorPlace) *fakeCursor {
	cursor := &fakeCursor{shared: mode == pb.CursorMode_CURSOR_MODE_SHARED}
	cursor.moveTo(log, start)
	return cursor
}

func (c *fakeCursor) moveTo(log *fakeLog, place *pb.CursorPlace) {
	c.position, c.deliveries = log.start, 0
	switch place := place.GetPlace().(type) {
	case *pb.CursorPlace_Offset:
		c.position = place.Offset
	case *pb.CursorPlace_End:
		c.position = log.next
	}
	c.claims, c.handed = map[uint64]*fakeClaim{}, map[uint64]*fakeHanded{}
}

// Claims a lock for one lease of a holder that has neither a claim nor released it.
func (c *fakeCursor) replaceDroppedClaim(now time.Time) {
	var stored struct {
		LeaseMs time.Duration `json:"lease_ms"`
	}
	if len(c.claims) == 0 && json.Unmarshal(c.state, &stored) == nil && stored.LeaseMs > 0 {
		c.lastClaim++
		c.claims[c.lastClaim] = &fakeClaim{worker: "a lost holder", expires: now.Add(stored.LeaseMs * time.Millisecond)}
	}
}

func (s *fakeState) claim(request *pb.ClaimRequest) (*pb.ClaimResponse, *pb.ErrorDetail) {
	s.index++
	log, cursor, refused := s.cursor(request.Log, request.Cursor)
	switch {
	case log == nil || cursor == nil && request.Create == nil:
		return nil, refused
	case cursor == nil:
		cursor = s.newCursor(log, request.Create.Mode, request.Create.Start)
		log.cursors[request.Cursor] = cursor
	case request.Create != nil && cursor.shared != (request.Create.Mode == pb.CursorMode_CURSOR_MODE_SHARED):
		return nil, refusal(pb.ErrorKind_ERROR_KIND_INVALID)
	}
	if log.start > cursor.position {
		from := cursor.position
		if cursor.missed != nil {
			from = cursor.missed.FromOffset
		}
		cursor.missed = &pb.MissedSpan{FromOffset: from, ToOffset: log.start, Records: log.start - from}
		cursor.position = log.start
	}
	answer := &pb.ClaimResponse{
		State: cursor.state, Missed: cursor.missed, Incarnation: log.incarnation, Position: s.position(),
		Stamp: s.stamp(log),
	}
	if s.isFull {
		answer.Full, answer.NextOffset = true, log.next
		return answer, nil
	}
	now, lease := time.Now(), time.Duration(request.LeaseMs)*time.Millisecond
	if strings.HasPrefix(request.Log, "_locks/") {
		cursor.replaceDroppedClaim(now)
	}
	number := uint64(0)
	for known, claim := range cursor.claims {
		if claim.attempt == string(request.Attempt) {
			number = known
		}
	}
	most := int(request.MaxRecords)
	if most == 0 {
		most = 1000
	}
	if number == 0 && cursor.take(log, cursor.lastClaim+1, most, request.MaxDeliveries, now) {
		cursor.lastClaim++
		number = cursor.lastClaim
		cursor.claims[number] = &fakeClaim{worker: request.Worker, attempt: string(request.Attempt)}
	}
	answer.NextOffset = cursor.position
	for offset := range cursor.handed {
		answer.NextOffset = max(answer.NextOffset, offset+1)
	}
	if number == 0 {
		retry := max(cursor.rests.Sub(now), 0)
		for _, claim := range cursor.claims {
			answer.Holder, retry = claim.worker, claim.expires.Sub(now)
		}
		for _, handed := range cursor.handed {
			if handed.rests.After(now) {
				retry = min(retry, handed.rests.Sub(now))
			}
		}
		if retry > 0 {
			answer.RetryAfterMs = new(uint64(retry.Milliseconds()))
		}
		return answer, nil
	}
	cursor.claims[number].expires = now.Add(lease)
	answer.Claim = &number
	if !cursor.shared {
		answer.Handed = []*pb.HandedSpan{{FromOffset: cursor.position, Deliveries: cursor.deliveries}}
	}
	for _, offset := range slices.Sorted(maps.Keys(cursor.handed)) {
		handed, last := cursor.handed[offset], len(answer.Handed)-1
		switch {
		case handed.claim != number || handed.done:
		case last >= 0 && *answer.Handed[last].ToOffset == offset && answer.Handed[last].Deliveries == handed.deliveries:
			*answer.Handed[last].ToOffset++
		default:
			answer.Handed = append(answer.Handed, &pb.HandedSpan{
				FromOffset: offset, ToOffset: new(offset + 1), Deliveries: handed.deliveries,
			})
		}
	}
	return answer, nil
}

// Gives records to a new claim, if there are any.
func (c *fakeCursor) take(log *fakeLog, number uint64, most int, last uint32, now time.Time) bool {
	if !c.shared {
		for _, claim := range c.claims {
			if claim.expires.After(now) {
				return false
			}
		}
		if c.rests.After(now) {
			return false
		}
		clear(c.claims)
		c.deliveries++
		if c.position == log.next {
			c.deliveries = 1
		}
		return true
	}
	for offset := c.position; offset < log.next && most > 0; offset++ {
		handed := c.handed[offset]
		if handed == nil {
			handed = &fakeHanded{}
			c.handed[offset] = handed
		}
		holder := c.claims[handed.claim]
		if handed.done || handed.rests.After(now) || holder != nil && holder.expires.After(now) {
			continue
		}
		if handed.deliveries > 0 && handed.deliveries+1 == last {
			if len(c.of(number)) > 0 {
				break
			}
			most = 1
		}
		handed.claim = number
		handed.deliveries++
		most--
	}
	return len(c.of(number)) > 0
}

// The records that a claim has.
func (c *fakeCursor) of(number uint64) []uint64 {
	all := []uint64{}
	for offset, handed := range c.handed {
		if handed.claim == number && !handed.done {
			all = append(all, offset)
		}
	}
	return all
}

// strict: something else hangs on it, which must not be done twice.
func (s *fakeState) acknowledge(request *pb.Acknowledgement, strict bool) (uint64, *pb.ErrorDetail) {
	s.index++
	log, cursor, refused := s.cursor(request.Log, request.Cursor)
	if log != nil && request.Incarnation != nil && *request.Incarnation != log.incarnation {
		refused = refusal(pb.ErrorKind_ERROR_KIND_LOG_RECREATED)
	}
	if request.DelayMs > 86_400_000 {
		refused = refusal(pb.ErrorKind_ERROR_KIND_INVALID)
	}
	if refused != nil {
		return 0, refused
	}
	untried := request.Untried
	done := func(offset uint64) bool {
		return offset < cursor.position || cursor.handed[offset] != nil && cursor.handed[offset].done
	}
	defer log.trimAcknowledged()
	repeated, anyRepeated, records := len(request.Done) > 0, false, uint64(0)
	for _, span := range request.Done {
		if span.ToOffset > log.next {
			return 0, refusal(pb.ErrorKind_ERROR_KIND_INVALID)
		}
		for offset := span.FromOffset; offset < span.ToOffset; offset++ {
			repeated, anyRepeated = repeated && done(offset), anyRepeated || done(offset)
			records++
		}
	}
	claim := cursor.claims[request.Claim]
	switch {
	case claim == nil && repeated && !strict && request.State == nil:
		return cursor.position, nil
	case claim == nil:
		return 0, refusal(pb.ErrorKind_ERROR_KIND_CLAIM_LOST)
	case anyRepeated && strict:
		return 0, refusal(pb.ErrorKind_ERROR_KIND_ALREADY_ACKNOWLEDGED)
	}
	now := time.Now()
	rests := now.Add(time.Duration(request.DelayMs) * time.Millisecond)
	if request.LeaseMs != nil {
		claim.expires = now.Add(time.Duration(*request.LeaseMs) * time.Millisecond)
	}
	if request.State != nil {
		cursor.state = request.State
	}
	if request.DeadLetterLog != "" {
		cursor.deadLetters, cursor.deadLetterLog = cursor.deadLetters+records, request.DeadLetterLog
	}
	cursor.missed = nil
	if from := request.UntriedFrom; from != nil {
		if !cursor.shared && *from <= cursor.position {
			cursor.deliveries--
		}
		for _, offset := range cursor.of(request.Claim) {
			if offset >= *from {
				cursor.handed[offset].deliveries--
			}
		}
	}
	if !cursor.shared {
		for _, span := range request.Done {
			if span.ToOffset > cursor.position {
				cursor.position, cursor.deliveries = span.ToOffset, 1
			}
		}
		if untried && request.Back[0].FromOffset <= cursor.position {
			cursor.deliveries--
		}
		if request.Release || len(request.Back) > 0 {
			delete(cursor.claims, request.Claim)
			cursor.rests = rests
		}
		return cursor.position, nil
	}
	each := func(spans []*pb.OffsetSpan, do func(*fakeHanded)) {
		for _, span := range spans {
			for offset := span.FromOffset; offset < span.ToOffset; offset++ {
				if handed := cursor.handed[offset]; handed != nil && handed.claim == request.Claim {
					do(handed)
				}
			}
		}
	}
	each(request.Done, func(handed *fakeHanded) { handed.done = true })
	if untried {
		each(request.Back, func(handed *fakeHanded) { handed.deliveries-- })
	}
	each(request.Back, func(handed *fakeHanded) { handed.claim, handed.rests = 0, rests })
	if request.Release {
		for _, offset := range cursor.of(request.Claim) {
			cursor.handed[offset].claim, cursor.handed[offset].rests = 0, rests
		}
	}
	for done(cursor.position) {
		delete(cursor.handed, cursor.position)
		cursor.position++
	}
	if len(cursor.of(request.Claim)) == 0 {
		delete(cursor.claims, request.Claim)
	}
	return cursor.position, nil
}

// Appends and acknowledges in one step: everything or nothing. Refuses only what the tests need.
func (s *fakeState) appendStep(request *pb.AppendMultiRequest) ([]*pb.AppendedPart, *pb.ErrorDetail) {
	// A repetition is recognised before anything else.
	repeated := true
	for _, part := range request.Parts {
		if s.logs[part.Log] == nil {
			return nil, refusal(pb.ErrorKind_ERROR_KIND_LOG_NOT_FOUND)
		}
		producer := part.GetConditions().GetProducer()
		if producer.GetSequence() > 0 && s.logs[part.Log].producers[string(producer.Id)] == nil {
			return nil, refusal(pb.ErrorKind_ERROR_KIND_PRODUCER_UNKNOWN)
		}
		if detail := s.logs[part.Log].refusesAsTopic(part); detail != nil && !s.has(part) {
			return nil, detail
		}
		if kind := s.logs[part.Log].refuses(part); kind != 0 && !s.has(part) {
			return nil, refusal(kind)
		}
		repeated = repeated && s.has(part)
	}
	for _, acknowledgement := range request.Acknowledgements {
		if repeated {
			break
		}
		if _, refused := s.acknowledge(acknowledgement, true); refused != nil {
			return nil, refused
		}
	}
	parts := []*pb.AppendedPart{}
	for _, part := range request.Parts {
		appended, refused := s.append(part)
		if refused != nil {
			return nil, refused
		}
		parts = append(parts, appended)
	}
	return parts, nil
}

// Whether the log has this batch of a producer.
func (s *fakeState) has(part *pb.AppendPart) bool {
	log, producer := s.logs[part.Log], part.GetConditions().GetProducer()
	if log == nil || producer == nil {
		return false
	}
	known := log.producers[string(producer.Id)]
	return known != nil && producer.Sequence < known.next
}

func (s *fakeState) describe(log *fakeLog, name string) *pb.CursorInfo {
	cursor := log.cursors[name]
	mode := pb.CursorMode_CURSOR_MODE_ORDERED
	if cursor.shared {
		mode = pb.CursorMode_CURSOR_MODE_SHARED
	}
	info := &pb.CursorInfo{
		Name: name, Mode: mode, Offset: cursor.position, BehindRecords: log.next - cursor.position, State: cursor.state,
		DeadLetters: cursor.deadLetters, DeadLetterLog: cursor.deadLetterLog,
	}
	jobs := &pb.CursorJobs{Full: s.isFull}
	for _, handed := range cursor.handed {
		switch {
		case handed.done:
			info.BehindRecords--
		case handed.claim != 0:
			jobs.Running++
		case handed.rests.After(time.Now()):
			jobs.Delayed++
		}
	}
	jobs.Ready = info.BehindRecords - jobs.Running - jobs.Delayed
	info.Jobs = jobs
	for _, number := range slices.Sorted(maps.Keys(cursor.claims)) {
		claim := cursor.claims[number]
		info.Claims = append(info.Claims, &pb.CursorClaim{
			Claim: number, Worker: claim.worker, LeaseLeftMs: uint64(max(time.Until(claim.expires), 0).Milliseconds()),
		})
	}
	return info
}

func (n *fakeNode) Claim(ctx context.Context, request *pb.ClaimRequest) (*pb.ClaimResponse, error) {
	if err := n.begin(ctx, true); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	happened := n.nextFault()
	if happened == cutBefore {
		return nil, errCut
	}
	answer, refused := n.cluster.state.claim(request)
	if refused != nil {
		return nil, statusOf(refused)
	}
	return answer, n.applied(happened)
}

func (n *fakeNode) Acknowledge(ctx context.Context, request *pb.AcknowledgeRequest) (*pb.AcknowledgeResponse, error) {
	if err := n.begin(ctx, true); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	happened := n.nextFault()
	if happened == cutBefore {
		return nil, errCut
	}
	n.cluster.acknowledgements++
	offset, refused := n.cluster.state.acknowledge(request.Acknowledgement, false)
	if refused != nil {
		return nil, statusOf(refused)
	}
	return &pb.AcknowledgeResponse{CursorOffset: offset}, n.applied(happened)
}

func (n *fakeNode) DescribeCursors(
	ctx context.Context, request *pb.DescribeCursorsRequest,
) (*pb.DescribeCursorsResponse, error) {
	if err := n.begin(ctx, false); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	log, _, refused := n.cluster.state.cursor(request.Log, request.Cursor)
	if refused != nil && (log == nil || request.Cursor != "") {
		return nil, statusOf(refused)
	}
	_, header := n.describe(request.Log)
	answer := &pb.DescribeCursorsResponse{Header: header}
	for _, name := range slices.Sorted(maps.Keys(log.cursors)) {
		if name <= request.PageToken || request.Cursor != "" && name != request.Cursor {
			continue
		}
		if len(answer.Cursors) == 2 {
			answer.NextPage = answer.Cursors[1].Name
			break
		}
		answer.Cursors = append(answer.Cursors, n.cluster.state.describe(log, name))
	}
	return answer, nil
}

func (n *fakeNode) SetCursor(ctx context.Context, request *pb.SetCursorRequest) (*pb.SetCursorResponse, error) {
	if err := n.begin(ctx, true); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	state := &n.cluster.state
	log, cursor, refused := state.cursor(request.Log, request.Cursor)
	switch {
	case log == nil:
		return nil, statusOf(refused)
	case cursor == nil:
		cursor = state.newCursor(log, request.Mode, request.To)
		log.cursors[request.Cursor] = cursor
	case cursor.shared != (request.Mode == pb.CursorMode_CURSOR_MODE_SHARED):
		return nil, statusOf(refusal(pb.ErrorKind_ERROR_KIND_INVALID))
	case request.To != nil:
		cursor.moveTo(log, request.To)
	}
	info := state.describe(log, request.Cursor)
	info.Hold = request.Hold
	return &pb.SetCursorResponse{Cursor: info}, nil
}

func (n *fakeNode) DeleteCursor(
	ctx context.Context, request *pb.DeleteCursorRequest,
) (*pb.DeleteCursorResponse, error) {
	if err := n.begin(ctx, true); err != nil {
		return nil, err
	}
	defer n.cluster.unlock()
	log, cursor, _ := n.cluster.state.cursor(request.Log, request.Cursor)
	if log == nil {
		return nil, statusOf(refusal(pb.ErrorKind_ERROR_KIND_LOG_NOT_FOUND))
	}
	delete(log.cursors, request.Cursor)
	return &pb.DeleteCursorResponse{Existed: cursor != nil}, nil
}
