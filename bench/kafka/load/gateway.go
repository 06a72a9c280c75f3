package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"quorate"

	"versus/report"
)

const (
	crowdTopic      = "crowd"
	crowdPartitions = 1000
	// There are this many producers, and as many consumers.
	crowdPairs = 50
	// The part of the budget that the rounds leave for the crowd.
	crowdBudget = 30 * time.Second
	// The crowd has failed if its records are not all written and read by then.
	crowdTimeout = 4 * time.Minute
)

// Compares the gateway with Kafka, through the same client, and with Quorate's SDK.
func runGateway(results *report.GatewayResults) {
	nodes, javas := begin(&results.Results)
	peak := func() float64 { return resident(current.gatewayProcesses(), "VmHWM").LargestMiB }
	results.FreshMiB = peak()
	front := newKafka(current.gateways, false)
	contenders := []contender{
		{report.Quorate, quorateSystem{current.client(), quorate.AckQuorum}, nodes},
		{report.Gateway, front, current.servers()},
		{report.KafkaDefault, newKafka(*brokers, false), javas},
		{report.KafkaSync, newKafka(*brokers, true), javas},
	}
	results.Quorate.WarmUpS = warm(0, contenders[1]).Seconds()
	results.Kafka.WarmUpS = warm(*warmUp, contenders[2:]...).Seconds()
	// After each step, so that an interruption doesn't lose the results so far.
	save := func() { check(results.Save(*out)); check(report.RenderGateway(*out)) }
	inRounds(*budget-crowdBudget, func(round int) {
		measureRound(&results.Results, round, contenders, pipelinedWorkloads)
		results.RatesPeakMiB = peak()
		save()
	})
	fmt.Fprintf(os.Stderr, "  %d partitions, %d producers and %[2]d consumers\n", crowdPartitions, crowdPairs)
	results.Crowd = front.crowd(5 * *duration)
	results.Crowd.PeakMiB = peak()
	save()
}

// Counts the open connections of all clients that have it as a hook.
type connections struct {
	sync.Mutex
	open, most int
}

func (c *connections) add(n int) {
	c.Lock()
	defer c.Unlock()
	c.open += n
	c.most = max(c.most, c.open)
}

func (c *connections) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if err == nil {
		c.add(1)
	}
}

func (c *connections) OnBrokerDisconnect(kgo.BrokerMetadata, net.Conn) { c.add(-1) }

// Runs many clients on one wide topic, and fails unless each partition is read to its end without a gap. Every
// producer writes to all partitions in turns, with the window of the pipelined load. The consumers share the partitions.
func (s kafkaSystem) crowd(limit time.Duration) *report.Crowd {
	must(s.admin.CreateTopic(ctx, crowdPartitions, 3, s.configs, crowdTopic))
	var conns connections
	connect := func(options ...kgo.Opt) *kgo.Client {
		return must(kgo.NewClient(append(options, s.seeds, kgo.DisableClientMetrics(), kgo.WithHooks(&conns))...))
	}
	running, stop := context.WithTimeout(ctx, crowdTimeout)
	defer stop()
	var producers, consumers sync.WaitGroup
	var written, read atomic.Int64
	value, since := ring()[:1024], time.Now()
	for n := range int32(crowdPairs) {
		share := map[int32]kgo.Offset{}
		for partition := n; partition < crowdPartitions; partition += crowdPairs {
			share[partition] = kgo.NewOffset().At(0)
		}
		consumer := connect(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{crowdTopic: share}))
		consumers.Go(func() { consume(running, consumer, &read) })
		producer := connect(kgo.DefaultProduceTopic(crowdTopic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
			kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(windowBytes))
		producers.Go(func() {
			defer producer.Close()
			for sent := 0; sent < crowdPartitions || time.Since(since) < limit; sent++ {
				producer.Produce(running, &kgo.Record{Value: value}, checked)
				written.Add(1)
			}
			check(producer.Flush(running))
		})
	}
	producers.Wait()
	for read.Load() < written.Load() && running.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	seconds := time.Since(since).Seconds()
	stop()
	consumers.Wait()
	if read.Load() != written.Load() {
		check(fmt.Errorf("the consumers of %s read %d records instead of %d", crowdTopic, read.Load(), written.Load()))
	}
	return &report.Crowd{
		Partitions: crowdPartitions, Producers: crowdPairs, Consumers: crowdPairs, Connections: conns.most,
		Records: int(written.Load()), Seconds: seconds,
	}
}

// Counts a consumer's records until the context ends.
func consume(running context.Context, consumer *kgo.Client, read *atomic.Int64) {
	defer consumer.Close()
	next := nextOffsets{}
	for {
		fetches := consumer.PollFetches(running)
		if running.Err() != nil {
			return
		}
		check(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { check(next.advance(r)) })
		read.Add(int64(fetches.NumRecords()))
	}
}
