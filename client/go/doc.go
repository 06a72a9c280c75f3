// Package quorate is the Go client of Quorate, a replicated log service.
//
// # Appending
//
//	you want to append                                          use
//	records from anywhere in your program                       [Client.Append]
//	many records of one writer in order                         [Producer]
//	as the only writer of a log                                 [Client.Fence], then [ProducerOptions.WriterEpoch]
//	a file or a queue exactly once, even if your program dies   [ProducerOptions.ID] and [Producer.AppendBatch]
//	only if a condition holds                                   [Client.AppendWith]
//	to several logs, all or none                                [Client.AppendMulti]
//
// # Reading
//
// [Client.Read] returns the records that a log has now, [Client.Tail] follows it. Both can ask any replica;
// [Consistency] says how fresh the answer must be. A [Session] always sees its own writes and never goes back in time.
//
// # Tables
//
// A [Table] is a log that also keeps the latest record of each key. It has gets, scans and conditional writes.
// [Table.Follow] yields its rows and then its changes, and [Table.Cached] keeps them in memory.
//
// # Working on records
//
// [Client.Consume] remembers under the name of a cursor which records are done, so that a program that stops, or
// another one, continues from there. Workers can share the records, and [Delivery.Append] appends their results exactly
// once. A failed record can be retried with backoff ([Delivery.Retry]), or made a dead letter ([Delivery.Reject]).
//
// # Locks
//
// [Client.Lock] waits for a named lock and keeps it, with a fencing token and a context that ends if the lock is lost.
//
// # Topics
//
// A topic spreads its records over several logs, its partitions. A [TopicProducer] chooses the partition by key, and the
// workers of [Client.ConsumeTopic] share the partitions, so the records of each key are processed in order.
// [Client.ReadTopic], [Client.TailTopic] and [Client.ScanTopic] read all partitions. A topic's name means the whole
// topic, so a call that can't cover several partitions is refused, unless the client is from [Client.AsLogs].
//
// # Scheduled records
//
// A [Schedule] appends a record after a delay or at a time, and can list and cancel the records that wait.
//
// # Administration
//
// Package quorate/quorateadminv1 has the stubs of the administration API, and [Client.Connection] a connection for them.
//
// # Errors and retries
//
// The client follows new leaders and retries automatically, but only if the failed attempt had no effect or if
// repeating it is harmless. Every error is an [Error], which says what the call has done ([Effect]) and whether another
// attempt may succeed:
//
//	var failure *quorate.Error
//	switch {
//	case errors.Is(err, quorate.ErrFenced): // another writer has taken over
//	case errors.As(err, &failure) && failure.Effect == quorate.EffectUnknown: // look at the log to find out
//	}
//
// # Contexts
//
// A context limits a call with all its retries. If it has no deadline, [Options.Timeout] applies, except to an open
// [Consumer]. A context that ends while an append is on its way leaves the effect unknown.
//
// # Map of the source
//
//	client, call             settings; the loop of attempts behind every call
//	retry, routing           whether, when and where to try again; which node leads
//	replicas                 which replica a read goes to
//	connections, endpoint    the connections to nodes
//	line, attempt            the progress of slow transfers, and the timeouts that count from it
//	security, token          which nodes the client trusts, and how it authenticates
//	errors, kind             what failed calls return
//	position, consistency    types that many calls share
//	record, decode           records and their encoding; decoding them in place
//	codec, buffers           sending and receiving batches with few copies; the pool for their bytes
//	logs, retention, append  single calls
//	producer, driver         appending in order and exactly once; the goroutine behind a producer
//	queue, ticket            combining appends into batches; their results
//	window, stream           the batches of a producer that are not answered yet; its stream to the leader
//	shared, ending           the producers of Client.Append; producers that have finished
//	feed, progress           what reads and tails share: the stream, and the next offset
//	reader, tailer           reading to the end; following
//	tables, table, write     creating tables; getting rows; changing them
//	scanner, follower, cache a range of rows; the same with its changes; the same in memory
//	cursors, claims          single calls about cursors, and about claims on their records
//	cursorlist               the cursors of many logs
//	consumer, work           a worker; how it claims and reads records
//	claimsize, outage        how many records it claims; how it reports outages
//	delivery, deadletter     acknowledging records; records that keep failing
//	keeper, claim            acknowledges and renews leases in the background; what it knows about one claim
//	jobs, retrydelay         retrying, rejecting and postponing records; how long a failed one waits
//	handout, slow            which records the program has begun; taking back those that wait or take too long
//	lock, lockrequest        a lock that is held; taking it
//	lockrenewal              keeps its lease, and decides when it is lost
//	topic, topiccreate       a topic's stored form, and finding its partitions; creating one
//	topicchange, topiclist   growing and deleting a topic; listing topics
//	topicattributes          the attributes that those changes write
//	topicreader, topictailer reading all partitions; following them
//	topicscan, topiccursors  their rows, merged by key; their cursors
//	search, topicwrite       which partitions have a key; writing to those
//	versions                 whether a condition on an offset may mean another partition
//	whole, warnings          calls that can't cover a whole topic; those that leave out records
//	schedule, scheduled      records for later; their stored form
//	schedulereplace          keeps one record for each id in a topic
//	topicproducer            appending by key; partitioner maps keys to partitions
//	topicconsumer, partition a worker on a topic; how it takes, serves and hands over one partition
//	turns                    keeps a crash from using up the attempts of other partitions
//	admin                    connections for the stubs in quoratev1 and quorateadminv1
//	session, frontier        positions that a user has seen; sessiontoken is their text form
package quorate
