package quorate

import (
	"context"
	"iter"
	"time"

	pb "quorate/internal/quoratev1"
)

// LogInfo describes a log.
type LogInfo struct {
	Name string
	// Group replicates the log.
	Group uint32
	// Incarnation distinguishes this log from earlier ones of the same name.
	Incarnation uint64
	// StartOffset is the first offset that can be read. Records before it were trimmed.
	StartOffset uint64
	// NextOffset is what the next record will get: the end of the log.
	NextOffset uint64
	// WriterEpoch is the current one. 0 if the log was never fenced.
	WriterEpoch uint64
	Created     time.Time
	// LastAppend is when the newest record was appended. Zero if there was none.
	LastAppend time.Time
	// StoredBytes is the size of the stored batches, without those that were trimmed.
	StoredBytes uint64
	// Producers is the number of producers that the log remembers.
	Producers uint64
	// ReadLevel is for reads that don't name one.
	ReadLevel ReadLevel
	// Retention limits what the log keeps.
	Retention Retention
	// ArchiveReads: reads below StartOffset are served from the archive.
	ArchiveReads bool
	// Copying identifies the restore that is writing this log, and is otherwise empty. Until the restore is finished,
	// changes fail with [ErrReadOnly].
	Copying string
	// Mirror names the link through which this log is a copy of a log at another site, and is otherwise empty. Changes
	// fail with [ErrReadOnly].
	Mirror string
	// Partial: the copy is catching up. It may have only a part of an atomic append, and its cursors may lag.
	Partial bool
	// Table is nil unless the log is a table.
	Table *TableInfo
}

func unixTime(ms uint64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms))
}

func logFromWire(log *pb.LogInfo) LogInfo {
	return LogInfo{
		Name:         log.Name,
		Group:        log.Group,
		Incarnation:  log.Incarnation,
		StartOffset:  log.StartOffset,
		NextOffset:   log.NextOffset,
		WriterEpoch:  log.GetWriterEpoch(),
		Created:      unixTime(log.CreatedMs),
		LastAppend:   unixTime(log.LastTimestampMs),
		StoredBytes:  log.StoredBytes,
		Producers:    log.Producers,
		ReadLevel:    readLevelFromWire(log.ReadLevel),
		Retention:    retentionFromWire(log.Retention),
		ArchiveReads: log.ArchiveReads,
		Copying:      log.Copying,
		Mirror:       log.Mirror,
		Partial:      log.Partial,
		Table:        tableFromWire(log.Table),
	}
}

// ReadHeader says which state an answer was read from, and how old it may be.
type ReadHeader struct {
	Group uint32
	// Position is that state. Pass it to a later read ([Consistency.AtLeast]), so that the later read does not go
	// back in time.
	Position Position
	Term     uint64
	// AppliedIndex is the log index of that state.
	AppliedIndex uint64
	// Age is an upper bound: the answer includes everything that was acknowledged longer than this before the read
	// was sent. In the later headers of a tail, longer than this before the node wrote the header. It is nil if the
	// age is unknown.
	Age *time.Duration
	// ServedBy is the id of the node that answered, and Zone its zone, if it has one.
	ServedBy uint64
	Zone     string
	// Leader is the group's leader, if the node knows it.
	Leader *Leader
	// StartOffset, NextOffset and Incarnation are the log's in that state.
	StartOffset uint64
	NextOffset  uint64
	Incarnation uint64
	// Given is the level that the answer meets. It is lower than the requested one only with OnUnmetServe.
	Given ReadLevel
	// PositionUnmet: the answer does not include a position in AtLeast, or the bookmark. Only with OnUnmetServe.
	PositionUnmet bool
}

func headerFromWire(header *pb.ReadHeader) ReadHeader {
	read := ReadHeader{
		Group:         header.Group,
		Position:      positionFromWire(header.Position),
		Term:          header.Term,
		AppliedIndex:  header.AppliedIndex,
		ServedBy:      header.ServedBy,
		Zone:          header.Zone,
		Leader:        leaderFromWire(header.Leader),
		StartOffset:   header.StartOffset,
		NextOffset:    header.NextOffset,
		Incarnation:   header.Incarnation,
		Given:         readLevelFromWire(header.Given),
		PositionUnmet: header.PositionUnmet,
	}
	if header.AgeMs != nil {
		age := milliseconds(*header.AgeMs)
		read.Age = &age
	}
	return read
}

// CreateOptions are the settings of a new log.
type CreateOptions struct {
	// IfAbsent: if the log exists, return it instead of failing with [ErrLogExists]. The call can then be repeated
	// after a lost answer; otherwise it is not.
	IfAbsent bool
	// ReadLevel is for reads that don't name one. A log that exists already keeps its own.
	ReadLevel ReadLevel
	// Retention limits what the log keeps. A log that exists already keeps its own.
	Retention Retention
}

// CreatedLog is the result of [Client.CreateLog].
type CreatedLog struct {
	LogInfo
	// New: this call created the log. false if it existed before.
	New bool
	// Position is for a read that has to find the log.
	Position Position
}

// CreateLog creates a log. It fails with [ErrLogExists] if the name is taken, and with [ErrInvalid] if it is not
// valid.
func (c *Client) CreateLog(ctx context.Context, name string, options CreateOptions) (CreatedLog, error) {
	return c.create(ctx, name, options, nil)
}

// Creates a table unless that is nil.
func (c *Client) create(
	ctx context.Context, name string, options CreateOptions, table *pb.TableLimits,
) (CreatedLog, error) {
	if err := options.Retention.check(); err != nil {
		return CreatedLog{}, err
	}
	request := &pb.CreateLogRequest{
		Name:      name,
		IfAbsent:  options.IfAbsent,
		ReadLevel: options.ReadLevel.toWire(),
		Retention: options.Retention.toWire(),
		Table:     table,
	}
	answer, err := c.sendCreate(ctx, request)
	if err != nil {
		return CreatedLog{}, err
	}
	return CreatedLog{logFromWire(answer.Log), answer.Created, positionFromWire(answer.Position)}, nil
}

func (c *Client) sendCreate(ctx context.Context, request *pb.CreateLogRequest) (*pb.CreateLogResponse, *Error) {
	answer, at, err := perform(ctx, c, writeCall(request.Name, request.IfAbsent), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.CreateLogResponse, error) {
			return stub.CreateLog(ctx, request)
		}))
	if err != nil {
		return nil, err
	}
	if answer.Log == nil {
		return nil, incomplete("log", at)
	}
	c.siteOf(at).routing.confirm(request.Name, at, answer.Stamp)
	return answer, nil
}

// DescribeLog returns a log's offsets, writer epoch, size and settings, and a header that shows how fresh they are.
func (c *Client) DescribeLog(
	ctx context.Context, name string, consistency Consistency,
) (LogInfo, ReadHeader, error) {
	log, header, err := c.describe(ctx, name, consistency)
	if err != nil {
		return LogInfo{}, ReadHeader{}, err
	}
	return logFromWire(log), headerFromWire(header), nil
}

func (c *Client) describe(
	ctx context.Context, name string, consistency Consistency,
) (*pb.LogInfo, *pb.ReadHeader, *Error) {
	request := &pb.DescribeLogRequest{Name: name, Consistency: consistency.toWire()}
	ask := unary(c, false, func(ctx context.Context, stub pb.LogServiceClient) (*pb.DescribeLogResponse, error) {
		return stub.DescribeLog(ctx, request)
	})
	answer, at, err := perform(ctx, c, readCall(name, consistency), ask)
	if err != nil {
		return nil, nil, err
	}
	if answer.Log == nil || answer.Header == nil {
		return nil, nil, incomplete("log", at)
	}
	c.learn(name, at, consistency, answer.Header)
	return answer.Log, answer.Header, nil
}

// Logs lists the logs whose names start with prefix, sorted by name. The loop requests one page after the other; an
// error is its last element.
//
//	for log, err := range client.Logs(ctx, "tenant-7/", quorate.Consistency{}) { … }
func (c *Client) Logs(ctx context.Context, prefix string, consistency Consistency) iter.Seq2[LogInfo, error] {
	return func(yield func(LogInfo, error) bool) {
		for page := ""; ; {
			request := &pb.ListLogsRequest{Prefix: prefix, PageToken: page, Consistency: consistency.toWire()}
			answer, _, err := c.listPage(ctx, consistency, request)
			if err != nil {
				yield(LogInfo{}, err)
				return
			}
			for _, log := range answer.Logs {
				if !yield(logFromWire(log), nil) {
					return
				}
			}
			if page = answer.NextPage; page == "" {
				return
			}
		}
	}
}

// ChangeOptions are conditions of changing a log. The zero value has none.
type ChangeOptions struct {
	// Incarnation must be the log's, else [ErrLogRecreated]. Guards against a log that was deleted and created again.
	// 0: any.
	Incarnation uint64
}

// TrimLog removes all records below before permanently and frees their space. The other records keep their offsets.
// It returns the first offset that can be read from now on. It fails with [ErrOutOfRange] if before is beyond the end
// of the log. A topic with several partitions is refused, because each has its own offsets.
func (c *Client) TrimLog(ctx context.Context, name string, before uint64, options ChangeOptions) (uint64, error) {
	request := &pb.TrimLogRequest{
		Name: name, BeforeOffset: before, Incarnation: optional(options.Incarnation), SingleLog: c.asLogs,
	}
	answer, at, err := perform(ctx, c, writeCall(name, true), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.TrimLogResponse, error) {
			return stub.TrimLog(ctx, request)
		}))
	if err != nil {
		return 0, err
	}
	c.siteOf(at).routing.confirm(name, at, answer.Stamp)
	return answer.StartOffset, nil
}

// DeleteLog deletes a log with all its records. The call is not repeated after a lost answer, because it could delete a
// log that was created in the meantime.
//
// Given a topic's name, it deletes all partitions.
func (c *Client) DeleteLog(ctx context.Context, name string, options ChangeOptions) error {
	if err := c.deleteLog(ctx, name, options.Incarnation, false); err != nil {
		return err
	}
	return nil
}

func (c *Client) deleteLog(ctx context.Context, name string, incarnation uint64, repeatable bool) *Error {
	request := &pb.DeleteLogRequest{Name: name, Incarnation: optional(incarnation), SingleLog: c.asLogs}
	answer, at, err := perform(ctx, c, writeCall(name, repeatable), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.DeleteLogResponse, error) {
			return stub.DeleteLog(ctx, request)
		}))
	if err != nil {
		return err
	}
	c.siteOf(at).routing.confirm(name, at, answer.Stamp)
	return nil
}

// SetReadLevel changes a log's own consistency level, which applies to reads that don't name one. The zero value
// removes it. Each replica uses the new level from the moment it applies the change. In a topic, it covers all
// partitions.
func (c *Client) SetReadLevel(
	ctx context.Context, name string, level ReadLevel, options ChangeOptions,
) (LogInfo, error) {
	request := &pb.SetReadLevelRequest{
		Name: name, ReadLevel: level.toWire(), Incarnation: optional(options.Incarnation), SingleLog: c.asLogs,
	}
	answer, at, err := perform(ctx, c, writeCall(name, true), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.SetReadLevelResponse, error) {
			return stub.SetReadLevel(ctx, request)
		}))
	if err != nil {
		return LogInfo{}, err
	}
	if answer.Log == nil {
		return LogInfo{}, incomplete("log", at)
	}
	c.siteOf(at).routing.confirm(name, at, answer.Stamp)
	return logFromWire(answer.Log), nil
}

// Fenced is the result of [Client.Fence].
type Fenced struct {
	// WriterEpoch is the new one. Appends with a lower one, or without one, are refused from now on.
	WriterEpoch uint64
	Incarnation uint64
	// NextOffset is the log's at that moment. All records of earlier writers are below it.
	NextOffset uint64
	// Position is for a read that has to see all records of earlier writers.
	Position Position
}

// FenceOptions are conditions of [Client.Fence]. The zero value has none.
type FenceOptions struct {
	// MinEpoch: the new epoch is at least this.
	MinEpoch uint64
	// Incarnation is the only one that is fenced. 0: any.
	Incarnation uint64
}

// Fence raises a log's writer epoch, so that earlier writers can't append any more. Use it to make sure that a log has
// one writer at a time: the new writer fences the log, then appends with the returned epoch
// ([ProducerOptions.WriterEpoch], [AppendOptions.WriterEpoch]).
//
// All partitions of a topic get the same epoch, for [Client.NewTopicProducer]. The rest of the answer describes
// partition 0. It fails with [ErrInvalid] while scheduled records wait for the log.
//
// After a lost answer the call is repeated, which may raise the epoch more than once; the returned epoch is the
// current one.
func (c *Client) Fence(ctx context.Context, log string, options FenceOptions) (Fenced, error) {
	request := &pb.FenceRequest{
		Log: log, MinEpoch: optional(options.MinEpoch), Incarnation: optional(options.Incarnation),
	}
	answer, at, err := perform(ctx, c, writeCall(log, true), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.FenceResponse, error) {
			return stub.Fence(ctx, request)
		}))
	if err != nil {
		return Fenced{}, err
	}
	c.siteOf(at).routing.confirm(log, at, answer.Stamp)
	return Fenced{answer.WriterEpoch, answer.Incarnation, answer.NextOffset, positionFromWire(answer.Position)}, nil
}

// EndProducer makes a log forget a producer at once, instead of a day after its last append. It returns whether the
// log knew the producer.
//
// You need this only for ids that you have chosen yourself ([ProducerOptions.ID], [AppendOptions.Producer]). Call it
// when everything appended under the id has been acknowledged and nothing will be repeated: the log could append a
// retry as new records.
func (c *Client) EndProducer(ctx context.Context, log string, id ProducerID, options ChangeOptions) (bool, error) {
	known, err := c.endProducer(ctx, log, id, options.Incarnation)
	if err != nil {
		return false, err
	}
	return known, nil
}

func (c *Client) endProducer(ctx context.Context, log string, id ProducerID, incarnation uint64) (bool, *Error) {
	request := &pb.EndProducerRequest{Log: log, ProducerId: id[:], Incarnation: optional(incarnation)}
	answer, _, err := perform(ctx, c, writeCall(log, true), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.EndProducerResponse, error) {
			return stub.EndProducer(ctx, request)
		}))
	if err != nil {
		return false, err
	}
	return answer.Known, nil
}

// Nodes never give an epoch or an incarnation of 0, so 0 stands for none.
func optional(value uint64) *uint64 {
	if value == 0 {
		return nil
	}
	return &value
}
