package quorate_test

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"quorate"
)

// Makes the log "l" partition 0 of several.
func (c *fakeCluster) grow() { c.locked(func() { c.state.logs["l"].partitions = 3 }) }

func expectPartitioned(t *testing.T, err error) {
	t.Helper()
	expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
	if failure, _ := errors.AsType[*quorate.Error](err); !failure.Partitioned {
		t.Fatalf("the refusal has another reason: %v", err)
	}
}

func TestCallsThatNeedOnePartitionAreRefusedUnlessAsLogs(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.grow()
		client := cluster.client()
		ctx := t.Context()
		keyed := []quorate.Record{quorate.Put("ada", []byte("keyed"))}
		for _, call := range []func(*quorate.Client) error{
			func(c *quorate.Client) error {
				atStart := quorate.AppendOptions{ExpectedOffset: new(uint64(0))}
				return second(c.AppendWith(ctx, "l", []quorate.Record{quorate.Text("first")}, atStart))
			},
			func(c *quorate.Client) error { return second(c.Append(ctx, "l", keyed...)) },
			func(c *quorate.Client) error {
				return second(c.AppendMulti(ctx, quorate.AppendPart{Log: "l", Records: keyed}))
			},
			func(c *quorate.Client) error { return second(c.Read(ctx, "l", quorate.ReadOptions{})) },
			func(c *quorate.Client) error { return second(c.Tail(ctx, "l", quorate.TailOptions{})) },
			func(c *quorate.Client) error {
				for _, err := range c.Cursors(ctx, "l", quorate.Consistency{}) {
					return err
				}
				return nil
			},
		} {
			expectPartitioned(t, call(client))
			check(t, call(client.AsLogs()))
			expectPartitioned(t, call(client))
		}
	})
}

func TestAKeyFailsNoOtherAppendOfItsBatch(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.grow()
		client := cluster.client()
		keyless := numbered(50)
		refusals := make([]error, len(keyless))
		var callers sync.WaitGroup
		for at, value := range keyless {
			callers.Go(func() { _, refusals[at] = client.Append(t.Context(), "l", quorate.Put("ada", nil)) })
			callers.Go(func() {
				if _, err := client.Append(t.Context(), "l", quorate.Text(value)); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		for _, err := range refusals {
			expectPartitioned(t, err)
		}
		slices.Sort(keyless)
		if stored := slices.Sorted(slices.Values(cluster.values())); !slices.Equal(stored, keyless) {
			t.Errorf("the log has %v", stored)
		}
	})
}

func TestATailEndsWhenItsTopicGrows(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		tailer, err := cluster.client().Tail(t.Context(), "l", quorate.TailOptions{})
		check(t, err)
		cluster.grow()
		expectPartitioned(t, second(tailer.Next(t.Context())))
	})
}

func TestAWorkerOfPartition0AppendsLikeItsClient(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(1, 1)
		cluster.grow()
		cluster.locked(func() { cluster.state.create("dead").partitions = 2 })
		client := cluster.client()
		ctx := t.Context()
		options := quorate.ConsumeOptions{DeadLetterLog: "dead", MaxDeliveries: 2}
		consumer, err := client.Consume(ctx, "l", "billing", options)
		check(t, err)
		delivery, err := consumer.Next(ctx)
		check(t, err)
		result := quorate.AppendPart{Log: "dead", Records: []quorate.Record{quorate.Put("ada", nil)}}
		expectPartitioned(t, second(delivery.Append(ctx, result)))
		check(t, second(delivery.Reject(ctx, 0, errors.New("no address"))))

		check(t, second(client.AsLogs().Append(ctx, "l", quorate.Put("ada", nil))))
		delivery, err = consumer.Next(ctx)
		check(t, err)
		check(t, second(delivery.Reject(ctx, 1, errors.New("no address"))))
		if letters := recordsOf(t, client.AsLogs(), "dead"); len(letters) != 2 {
			t.Errorf("the dead letters are %v", letters)
		}
	})
}
