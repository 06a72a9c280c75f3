package quorate_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"quorate"
)

func TestProducersOnATrunkGetTheirOwnAnswersUnderRandomFaults(t *testing.T) {
	const producers, appends = 4, 200
	for seed := range uint64(10) {
		withCluster(t, func(t *testing.T, cluster *fakeCluster) {
			cluster.onWrite = randomFaults(seed)
			all, err := cluster.client().SharingProducers(t.Context(), "l", make([]uint32, producers))
			check(t, err)
			var tickets []*quorate.Ticket
			for n := range appends {
				tickets = append(tickets, submit(t, all[n%producers], fmt.Sprint(n)))
			}
			var next [producers]uint64
			for n, ticket := range tickets {
				appended, err := ticket.Wait(t.Context())
				check(t, err)
				if appended.FirstOffset < next[n%producers] || cluster.values()[appended.FirstOffset] != fmt.Sprint(n) {
					t.Fatalf("seed %d: record %d: %+v", seed, n, appended)
				}
				next[n%producers] = appended.NextOffset
			}
			if stored := len(cluster.values()); stored != appends {
				t.Fatalf("seed %d: %d records are stored", seed, stored)
			}
		})
	}
}

func TestEachGroupHasOneTrunkUntilItsProducersClose(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		all, err := client.SharingProducers(t.Context(), "l", []uint32{0, 1, 0, 1, 0})
		check(t, err)
		for _, producer := range all {
			submit(t, producer, "a")
			check(t, producer.Flush(t.Context()))
		}
		for at, expected := range []int64{2, 2, 2, 1, 0} {
			check(t, all[at].Close(t.Context()))
			synctest.Wait()
			if streams := client.AppendStreams(); streams != expected {
				t.Fatalf("%d streams after %d producers have closed, not %d", streams, at+1, expected)
			}
		}
	})
}
