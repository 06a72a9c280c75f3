// Checks that franz-go finds the same records as a node in the batches of packing/tests/mutations.rs.
package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func field(out []byte, number byte, content []byte) []byte {
	return append(binary.AppendUvarint(append(out, number<<3|2), uint64(len(content))), content...)
}

func unlessEmpty(out []byte, number byte, content []byte) []byte {
	if len(content) == 0 {
		return out
	}
	return field(out, number, content)
}

// The message quorate.v1.Record.
func encode(record *kgo.Record) []byte {
	out := unlessEmpty(nil, 1, record.Value)
	if record.Key != nil {
		out = field(out, 2, record.Key)
	}
	for _, header := range record.Headers {
		content := unlessEmpty(unlessEmpty(nil, 1, []byte(header.Key)), 2, header.Value)
		if header.Value == nil {
			content = append(content, 3<<3, 1)
		}
		out = field(out, 3, content)
	}
	if record.Value == nil && record.Key != nil {
		out = append(out, 4<<3, 1)
	}
	out = binary.AppendVarint(append(out, 5<<3), record.Timestamp.UnixMilli())
	if record.Value == nil && record.Key == nil {
		out = append(out, 6<<3, 1)
	}
	return out
}

func compare(decompressor kgo.Decompressor, batch, want []byte) error {
	answer := &kmsg.FetchResponseTopicPartition{RecordBatches: batch}
	fetched, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, answer, decompressor, nil)
	if fetched.Err != nil {
		return fetched.Err
	}
	var plain []byte
	for number, record := range fetched.Records {
		if record.Offset != int64(number) {
			return fmt.Errorf("record %d has offset %d", number, record.Offset)
		}
		plain = field(plain, 1, encode(record))
	}
	// franz-go converts times to 64-bit nanoseconds, however a batch is stored.
	const baseTimeAt, largestTimeMs = 27, 1 << 42
	if base := int64(binary.BigEndian.Uint64(batch[baseTimeAt:])); base > largestTimeMs || base < -largestTimeMs {
		return nil
	}
	if !bytes.Equal(plain, want) {
		return fmt.Errorf("its %d records differ", len(fetched.Records))
	}
	return nil
}

// Nodes validate zstd with libzstd, which does not always check where an entropy-coded stream ends. franz-go's decoder
// does, and then returns no records (docs/adr/0031).
func isStricterZstd(batch []byte, err error) bool {
	const codecAt, zstd = 22, 4
	return err != nil && batch[codecAt] == zstd && strings.HasPrefix(err.Error(), "unable to decompress batch")
}

func main() {
	rest, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	next := func() []byte {
		content := rest[4:][:binary.BigEndian.Uint32(rest)]
		rest = rest[4+len(content):]
		return content
	}
	decompressor := kgo.DefaultDecompressor()
	batches, failures, refused := 0, 0, 0
	for ; len(rest) > 0; batches++ {
		batch := next()
		if err := compare(decompressor, batch, next()); isStricterZstd(batch, err) {
			refused++
		} else if err != nil {
			fmt.Printf("batch %d: %v\n", batches, err)
			failures++
		}
	}
	fmt.Printf("franz-go: %d of %d batches differ, and %d zstd frames are refused\n", failures, batches, refused)
	if failures > 0 || refused > batches/200 || batches == 0 {
		os.Exit(1)
	}
}
