// The adapter for kafka-go, which takes only the steps of suite/reconnects.py. The library has no transactional
// producer, so this sends each request of a transaction through its Client, as an application would.
package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log"
	"time"

	"clients/adapter"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
)

const (
	attempts = 100
	pause    = 100 * time.Millisecond
)

var ctx = context.Background()

// One producer, which lasts from one request to the next.
var lasting *producer

type producer struct {
	client    *kafka.Client
	id        string
	session   kafka.ProducerSession
	sequences map[int32]int
	// Whether it repeats a request that a broker has answered with an error.
	retries bool
}

func main() {
	adapter.Serve(perform, func(err error) int16 {
		refusal, _ := errors.AsType[kafka.Error](err)
		return int16(refusal)
	})
}

func perform(r adapter.Request) (any, error) {
	switch r.Do {
	case "open":
		client := &kafka.Client{Addr: kafka.TCP(r.Brokers()...), Transport: &kafka.Transport{}}
		lasting = &producer{client: client, id: r.Group, sequences: map[int32]int{}, retries: r.Retries}
		return nil, lasting.open()
	case "stage":
		return nil, lasting.stage(r)
	case "end":
		return nil, lasting.end(r)
	}
	transport := &kafka.Transport{}
	defer transport.CloseIdleConnections()
	return administer(&kafka.Client{Addr: kafka.TCP(r.Brokers()...), Transport: transport}, r)
}

// The library reports each pooled connection that was closed, and each broker that it doesn't know yet, whatever the
// server. So those requests are sent again. They have reached no broker.
func (p *producer) send(what string, request func() error) (err error) {
	for range attempts {
		if err = request(); err == nil {
			return nil
		}
		refusal, isRefusal := errors.AsType[kafka.Error](err)
		if isRefusal && refusal != kafka.BrokerNotAvailable && !p.retries {
			break
		}
		log.Printf("repeating %s: %v", what, err)
		time.Sleep(pause)
	}
	return fmt.Errorf("%s: %w", what, err)
}

func (p *producer) open() error {
	return p.send("InitProducerId", func() error {
		answer, err := p.client.InitProducerID(ctx, &kafka.InitProducerIDRequest{
			TransactionalID: p.id, TransactionTimeoutMs: 60_000, ProducerID: -1, ProducerEpoch: -1,
		})
		if err != nil {
			return err
		}
		p.session = *answer.Producer
		return answer.Error
	})
}

func (p *producer) stage(r adapter.Request) error {
	err := p.send("AddPartitionsToTxn", func() error {
		answer, err := p.client.AddPartitionsToTxn(ctx, &kafka.AddPartitionsToTxnRequest{
			TransactionalID: p.id, ProducerID: p.session.ProducerID, ProducerEpoch: p.session.ProducerEpoch,
			Topics: map[string][]kafka.AddPartitionToTxn{r.Topic: {{Partition: int(r.Partition)}}},
		})
		if err != nil {
			return err
		}
		return answer.Topics[r.Topic][0].Error
	})
	if err != nil {
		return err
	}
	batch, err := p.batch(r)
	if err != nil {
		return err
	}
	p.sequences[r.Partition] += len(r.Records)
	return p.send("Produce", func() error {
		answer, err := p.client.RawProduce(ctx, &kafka.RawProduceRequest{
			TransactionalID: p.id, Topic: r.Topic, Partition: int(r.Partition), RequiredAcks: kafka.RequireAll,
			RawRecords: protocol.RawRecordSet{Reader: bytes.NewReader(batch)},
		})
		if err != nil {
			return err
		}
		return answer.Error
	})
}

// The library's encoder leaves out the producer, so this adds it.
func (p *producer) batch(r adapter.Request) ([]byte, error) {
	// The places of a batch's fields, after the length that precedes it.
	const checksumAt, attributesAt, producerAt, epochAt, sequenceAt = 21, 25, 47, 55, 57
	var records []protocol.Record
	for _, given := range r.Records {
		records = append(records, protocol.Record{Value: protocol.NewBytes(adapter.Bytes(given.Value))})
	}
	set := protocol.RecordSet{Version: 2, Attributes: protocol.Transactional, Records: protocol.NewRecordReader(records...)}
	var encoded bytes.Buffer
	if _, err := set.WriteTo(&encoded); err != nil {
		return nil, err
	}
	batch := encoded.Bytes()
	binary.BigEndian.PutUint64(batch[producerAt:], uint64(p.session.ProducerID))
	binary.BigEndian.PutUint16(batch[epochAt:], uint16(p.session.ProducerEpoch))
	binary.BigEndian.PutUint32(batch[sequenceAt:], uint32(p.sequences[r.Partition]))
	binary.BigEndian.PutUint32(batch[checksumAt:], crc32.Checksum(batch[attributesAt:], crc32.MakeTable(crc32.Castagnoli)))
	return batch, nil
}

func (p *producer) end(r adapter.Request) error {
	err := p.send("AddOffsetsToTxn", func() error {
		answer, err := p.client.AddOffsetsToTxn(ctx, &kafka.AddOffsetsToTxnRequest{
			TransactionalID: p.id, ProducerID: p.session.ProducerID, ProducerEpoch: p.session.ProducerEpoch, GroupID: r.Group,
		})
		if err != nil {
			return err
		}
		return answer.Error
	})
	if err != nil {
		return err
	}
	err = p.send("TxnOffsetCommit", func() error {
		answer, err := p.client.TxnOffsetCommit(ctx, &kafka.TxnOffsetCommitRequest{
			TransactionalID: p.id, ProducerID: p.session.ProducerID, ProducerEpoch: p.session.ProducerEpoch, GroupID: r.Group,
			GenerationID: -1, Topics: map[string][]kafka.TxnOffsetCommit{r.Topic: {{Partition: 0, Offset: r.Offset}}},
		})
		if err != nil {
			return err
		}
		return answer.Topics[r.Topic][0].Error
	})
	if err != nil {
		return err
	}
	return p.send("EndTxn", func() error {
		answer, err := p.client.EndTxn(ctx, &kafka.EndTxnRequest{
			TransactionalID: p.id, ProducerID: p.session.ProducerID, ProducerEpoch: p.session.ProducerEpoch,
			Committed: r.End == "commit",
		})
		if err != nil {
			return err
		}
		return answer.Error
	})
}

func administer(client *kafka.Client, r adapter.Request) (any, error) {
	switch r.Do {
	case "create":
		topic := kafka.TopicConfig{Topic: r.Topic, NumPartitions: int(r.Partitions), ReplicationFactor: -1}
		answer, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{topic}})
		if err != nil {
			return nil, err
		}
		return nil, answer.Errors[r.Topic]
	case "committed":
		answer, err := client.OffsetFetch(ctx, &kafka.OffsetFetchRequest{GroupID: r.Group})
		if err != nil {
			return nil, err
		}
		offsets, err := map[int]int64{}, answer.Error
		for _, partition := range answer.Topics[r.Topic] {
			offsets[partition.Partition] = partition.CommittedOffset
			err = errors.Join(err, partition.Error)
		}
		return offsets, err
	}
	return nil, fmt.Errorf("there is no step %s", r.Do)
}
