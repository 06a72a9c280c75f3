package quorate_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"quorate"
	"quorate/quorateadminv1"
)

// The partitions are those that Kafka's Java client computes.
func TestKeysMapToPartitionsAsInJava(t *testing.T) {
	for key, expected := range map[string]int{
		"": 6681, "a": 2524, "21": 1340, "abc": 107, "four": 654, "customer-7": 3111, "é": 1271, "größé€": 9539,
	} {
		if got := quorate.PartitionFor([]byte(key), quorate.MaxPartitions); got != expected {
			t.Errorf("%q is in partition %d, not %d", key, got, expected)
		}
	}
}

// A new topic on real nodes.
type topicTest struct {
	*testing.T
	ctx     context.Context
	cluster *realCluster
	client  *quorate.Client
	topic   string
}

const topicTestKeys = 30

func TestTopicsOnRealNodes(t *testing.T) {
	tests := map[string]func(topicTest){
		"a-lost-partition-is-reported-and-stops-no-other": checkLostPartition,
		"workers-rebalance-and-keep-each-key-in-order":    checkRebalancing,
		"dead-letters-of-all-groups-reach-one-log":        checkTopicDeadLetters,
		"a-dead-letter-that-moves-again-is-stored-once":   checkRepeatedDeadLetter,
		"a-job-that-takes-too-long-comes-again":           checkTopicTimeLimit,
		"added-partitions-lose-no-record":                 checkGrowth,
		"a-last-attempt-risks-no-other-partition":         checkLastAttempts,
	}
	runTopicTests(t, tests, func(t topicTest) {
		_, err := t.client.CreateTopic(t.ctx, t.topic, quorate.TopicOptions{Partitions: 6, MaxAge: time.Hour})
		check(t, err)
	})
}

// Starts one node with several groups, and runs each test on a topic with the test's name, which create must create.
func runTopicTests(t *testing.T, tests map[string]func(topicTest), create func(topicTest)) {
	cluster := newRealCluster(t)
	const groups = 4
	cluster.launcher = newLauncher(t, cluster.binaries, cluster.dir,
		"--nodes", "1", "--small-files", "--set", fmt.Sprint("groups=", groups))
	cluster.endpoints = cluster.launcher.ask(t, "endpoints")
	cluster.launcher.ask(t, "start", "node1")
	client := cluster.client()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	connection, err := client.Connection(cluster.endpoints[0])
	check(t, err)
	topicTest{T: t, ctx: ctx}.until("all groups have reached the format level", func() bool {
		status, err := quorateadminv1.NewAdminServiceClient(connection).Status(ctx, &quorateadminv1.StatusRequest{})
		isBelow := func(group *quorateadminv1.GroupStatus) bool { return group.Level < quorate.RequiredLevel }
		return err == nil && len(status.Groups) == groups && !slices.ContainsFunc(status.Groups, isBelow)
	})
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			own := topicTest{t, ctx, cluster, client, name}
			create(own)
			test(own)
		})
	}
}

func (t topicTest) until(what string, holds func() bool) {
	t.Helper()
	for !holds() {
		if t.ctx.Err() != nil {
			t.Fatalf("timed out waiting until %s", what)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (t topicTest) command(words ...string) string {
	return t.cluster.quorate(append(words, "--profile", "/dev/null", "--endpoints", t.cluster.endpoints[0])...)
}

func (t topicTest) refused(err error, kind quorate.Kind) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Fatalf("expected %v, got %v", kind, err)
	}
}

func (t topicTest) producer() *quorate.TopicProducer {
	producer, err := t.client.NewTopicProducer(t.ctx, t.topic, quorate.ProducerOptions{})
	check(t, err)
	return producer
}

// Sends this value for each key, and returns the highest partition that got it.
func (t topicTest) send(producer *quorate.TopicProducer, value string) int {
	highest := 0
	for key := range topicTestKeys {
		sent, err := producer.Send(t.ctx, quorate.Record{Key: fmt.Append(nil, key), Value: []byte(value)})
		check(t, err)
		highest = max(highest, sent.Partition)
	}
	check(t, producer.Flush(t.ctx))
	return highest
}

func (t topicTest) worker(options quorate.ConsumeOptions) *quorate.TopicConsumer {
	// No lease ends during the test, so partitions move only by a handover.
	options.Lease = 5 * time.Minute
	worker, err := t.client.ConsumeTopic(t.ctx, t.topic, "billing", options)
	check(t, err)
	t.Cleanup(func() { check(t, worker.Close(context.Background())) })
	return worker
}

func checkTopicTimeLimit(t topicTest) {
	_, err := t.client.Append(t.ctx, t.topic+"/1", quorate.Text("hangs"))
	check(t, err)
	worker, err := t.client.ConsumeTopicWith(t.ctx, t.topic, "billing", quorate.ConsumeOptions{},
		quorate.JobOptions{Timeout: 200 * time.Millisecond, RetryDelay: fixedDelay(t, 0)})
	check(t, err)
	defer worker.Close(t.ctx)
	hung, err := worker.Next(t.ctx)
	check(t, err)
	again, err := worker.Next(t.ctx)
	check(t, err)
	t.refused(hung.Err(), quorate.ErrClaimLost)
	if again.Deliveries != hung.Deliveries+1 {
		t.Errorf("got %s after %s", describe(again), describe(hung))
	}
}

func checkLostPartition(t topicTest) {
	_, err := t.client.CreateTopic(t.ctx, t.topic, quorate.TopicOptions{Partitions: 6})
	t.refused(err, quorate.ErrLogExists)
	described := t.command("topic", "describe", t.topic, "--output", "json")
	if strings.Contains(described, "creating") || !strings.Contains(described, `"3600000"`) {
		t.Fatalf("the command line sees another topic: %s", described)
	}
	t.send(t.producer(), "new")
	lost := quorate.PartitionFor([]byte("1"), 6)
	check(t, t.client.DeleteLog(t.ctx, fmt.Sprint(t.topic, "/", lost), quorate.ChangeOptions{}))
	info, err := t.client.CreateTopic(t.ctx, t.topic, quorate.TopicOptions{Partitions: 6, IfAbsent: true})
	check(t, err)
	t.refused(info.Partitions[lost].Err, quorate.ErrLogNotFound)
	_, err = t.producer().Send(t.ctx, quorate.Record{Key: []byte("1")})
	t.refused(err, quorate.ErrLogNotFound)

	left := 0
	for _, partition := range info.Partitions {
		left += int(partition.NextOffset)
	}
	var reported atomic.Bool
	worker := t.worker(quorate.ConsumeOptions{OnOutage: func(err error) { reported.Store(err != nil) }})
	t.process(worker, left)
	recreate := func() {
		t.until("the worker reports the partition", reported.Load)
		t.command("topic", "recreate", t.topic, "--partition", strconv.Itoa(lost))
		t.send(t.producer(), "new")
		t.process(worker, topicTestKeys)
		t.until("the outage ends", func() bool { return !reported.Load() })
	}
	recreate()
	check(t, t.client.DeleteLog(t.ctx, fmt.Sprint(t.topic, "/", lost), quorate.ChangeOptions{}))
	recreate()
	check(t, worker.Close(t.ctx))
	check(t, t.client.AsLogs().DeleteLog(t.ctx, t.topic, quorate.ChangeOptions{}))
	for _, partitions := range []int{1, 6} {
		_, err = t.client.CreateTopic(t.ctx, t.topic, quorate.TopicOptions{Partitions: partitions, IfAbsent: true})
		t.refused(err, quorate.ErrInvalid)
	}
}

func checkRebalancing(t topicTest) {
	var lock sync.Mutex
	seen := map[string][]string{}
	processed := 0
	work := func(ctx context.Context, worker *quorate.TopicConsumer) {
		for delivery, err := worker.Next(ctx); err == nil; delivery, err = worker.Next(ctx) {
			for _, record := range delivery.All() {
				// Leaves time for a later delivery to overtake this one.
				time.Sleep(time.Millisecond)
				lock.Lock()
				seen[string(record.Key)] = append(seen[string(record.Key)], string(record.Value))
				processed++
				lock.Unlock()
			}
			delivery.Done()
		}
	}
	var workers []*quorate.TopicConsumer
	join := func() (leave func()) {
		worker := t.worker(quorate.ConsumeOptions{MaxRecords: 3})
		workers = append(workers, worker)
		ctx, stop := context.WithCancel(t.ctx)
		var loops sync.WaitGroup
		for range 4 {
			loops.Go(func() { work(ctx, worker) })
		}
		return func() {
			stop()
			loops.Wait()
			check(t, worker.Close(t.ctx))
		}
	}
	producer := t.producer()
	var sent []string
	sendUntilShares := func(shares ...int) {
		t.until(fmt.Sprint("the shares are ", shares), func() bool {
			sent = append(sent, strconv.Itoa(len(sent)))
			t.send(producer, sent[len(sent)-1])
			return slices.EqualFunc(workers, shares, func(worker *quorate.TopicConsumer, share int) bool {
				return len(worker.Partitions()) == share
			})
		})
	}
	leave := join()
	sendUntilShares(6)
	defer join()()
	defer join()()
	sendUntilShares(2, 2, 2)
	leave()
	sendUntilShares(0, 3, 3)
	t.until("all records are processed", func() bool {
		lock.Lock()
		defer lock.Unlock()
		return processed >= len(sent)*topicTestKeys
	})
	lock.Lock()
	defer lock.Unlock()
	for key, values := range seen {
		if !slices.Equal(values, sent) {
			t.Fatalf("key %s was processed as %v", key, values)
		}
	}
}

func checkTopicDeadLetters(t topicTest) {
	for _, wrong := range []quorate.ConsumeOptions{
		{Shared: true}, {Start: quorate.AtOffset(1)}, {DeadLetterLog: t.topic + "/5", MaxDeliveries: 1},
	} {
		_, err := t.client.ConsumeTopic(t.ctx, t.topic, "billing", wrong)
		t.refused(err, quorate.ErrInvalid)
	}
	_, err := t.client.CreateLog(t.ctx, "dead", quorate.CreateOptions{})
	check(t, err)
	t.send(t.producer(), "bad")
	worker := t.worker(quorate.ConsumeOptions{DeadLetterLog: "dead", MaxDeliveries: 2})
	for range 2 * topicTestKeys {
		delivery, err := worker.Next(t.ctx)
		check(t, err)
		_, err = delivery.Fail(t.ctx, delivery.Records[0].Offset, errors.New("no address"), 0)
		check(t, err)
	}
	info, err := t.client.DescribeTopic(t.ctx, t.topic)
	check(t, err)
	groups := map[uint32]bool{}
	for _, partition := range info.Partitions {
		groups[partition.Group] = true
		cursor, err := t.client.AsLogs().DescribeCursor(t.ctx, partition.Name, "billing", quorate.Consistency{})
		check(t, err)
		if cursor.BehindRecords != 0 || cursor.DeadLetters != partition.NextOffset {
			t.Errorf("%s has the cursor %+v", partition.Name, cursor)
		}
	}
	dead, _, err := t.client.DescribeLog(t.ctx, "dead", quorate.Consistency{})
	check(t, err)
	if dead.NextOffset != topicTestKeys || len(groups) < 2 {
		t.Errorf("there are %d dead letters from %d groups", dead.NextOffset, len(groups))
	}
}

func checkRepeatedDeadLetter(t topicTest) {
	_, err := t.client.CreateLog(t.ctx, "dead-once", quorate.CreateOptions{})
	check(t, err)
	_, err = t.client.Append(t.ctx, t.topic+"/1", quorate.Record{Headers: make([]quorate.Header, 64)})
	check(t, err)
	// The rewind leaves the cursor as a crash before the acknowledgement does.
	for _, cause := range []string{"first failure", "second failure"} {
		_, err = t.client.RewindTopic(t.ctx, t.topic, "billing", quorate.FromOldest())
		check(t, err)
		worker := t.worker(quorate.ConsumeOptions{DeadLetterLog: "dead-once", MaxDeliveries: 1})
		delivery, err := worker.Next(t.ctx)
		check(t, err)
		_, err = delivery.Reject(t.ctx, 0, errors.New(cause))
		check(t, err)
		check(t, worker.Close(t.ctx))
	}
	letters := recordsOf(t.T, t.client, "dead-once")
	if len(letters) != 1 || !strings.HasSuffix(headersOf(letters[0]), "dead-letter-error=first failure") {
		t.Errorf("the dead letters are %v", letters)
	}
}

func checkGrowth(t topicTest) {
	producer := t.producer()
	t.send(producer, "old")
	worker := t.worker(quorate.ConsumeOptions{Start: quorate.AtEnd()})
	t.command("topic", "grow", t.topic, "--partitions", "9")
	t.send(t.producer(), "new")
	left := topicTestKeys
	t.until("the first producer uses the added partitions", func() bool {
		left += topicTestKeys
		return t.send(producer, "new") >= 6
	})
	t.process(worker, left)
}

// Acknowledges so many records, which must have the value "new".
func (t topicTest) process(worker *quorate.TopicConsumer, left int) {
	for left > 0 {
		delivery, err := worker.Next(t.ctx)
		check(t, err)
		if value := string(delivery.Records[0].Value); value != "new" {
			t.Fatalf("partition %d delivered %q", delivery.Partition(), value)
		}
		left -= len(delivery.Records)
		delivery.Done()
	}
	check(t, worker.Flush(t.ctx))
}

func checkLastAttempts(t topicTest) {
	t.send(t.producer(), "new")
	info, err := t.client.DescribeTopic(t.ctx, t.topic)
	check(t, err)
	_, err = t.client.CreateLog(t.ctx, "untried", quorate.CreateOptions{})
	check(t, err)
	// This uses an attempt in each partition, as a crash does.
	for _, partition := range info.Partitions {
		claimed, err := t.client.AsLogs().Claim(t.ctx, partition.Name, "billing", quorate.ClaimOptions{Create: true})
		check(t, err)
		release := quorate.Acknowledgement{Log: partition.Name, Cursor: "billing", Claim: claimed.Claim, Release: true}
		_, err = t.client.Acknowledge(t.ctx, release)
		check(t, err)
	}
	worker := t.worker(quorate.ConsumeOptions{DeadLetterLog: "untried", MaxDeliveries: 2})
	first, err := worker.Next(t.ctx)
	check(t, err)
	t.until("the worker has all partitions", func() bool { return len(worker.Partitions()) == 6 })
	claims := 0
	for _, partition := range info.Partitions {
		cursor, err := t.client.AsLogs().DescribeCursor(t.ctx, partition.Name, "billing", quorate.Consistency{})
		check(t, err)
		claims += len(cursor.Claims)
	}
	// There is one claim, unless the machine is so slow that some lose their turn.
	if first.Deliveries != 2 || claims == 6 {
		t.Fatalf("there are %d claims during attempt %d", claims, first.Deliveries)
	}
	first.Done()
	t.process(worker, topicTestKeys-1)
}
