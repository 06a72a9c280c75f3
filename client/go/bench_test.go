package quorate_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"quorate"
)

// Appends of 128 bytes by one process to three real nodes on this machine, each call with one record:
//
//	QUORATE_BIN_DIR=… go test -run '^$' -bench Append -benchtime 5s
func BenchmarkAppend(b *testing.B) {
	cluster := startNodes(b)
	client := cluster.client()
	ctx := context.Background()
	if _, err := client.CreateLog(ctx, "l", quorate.CreateOptions{IfAbsent: true}); err != nil {
		b.Fatal(err)
	}
	record := quorate.Record{Value: make([]byte, 128)}
	for _, callers := range []int{1, 64, 512} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			var begun atomic.Int64
			var all sync.WaitGroup
			for range callers {
				all.Go(func() {
					for begun.Add(1) <= int64(b.N) {
						if _, err := client.Append(ctx, "l", record); err != nil {
							b.Error(err)
						}
					}
				})
			}
			all.Wait()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "records/s")
		})
	}
	b.Run("producer", func(b *testing.B) {
		producer, err := client.NewProducer(ctx, "l", quorate.ProducerOptions{})
		if err != nil {
			b.Fatal(err)
		}
		b.ResetTimer()
		for range b.N {
			if _, err := producer.Append(ctx, record); err != nil {
				b.Fatal(err)
			}
		}
		if err := producer.Close(ctx); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "records/s")
	})
}
