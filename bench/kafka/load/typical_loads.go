package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A load as Kafka's users have it: several producers compress keyed JSON events, and send them to many partitions.
type typicalLoad struct {
	name       string
	partitions int
	// Each reads all partitions while they are written. Without any, the topic is replayed afterwards.
	consumers int
	// Records a second from all producers together; 0 is as fast as possible.
	rate  int
	codec string
	// Such a load runs only if it is named, because a baseline's gateway may have no transactions.
	transactional bool
}

var typicalLoads = []typicalLoad{
	{name: "steady", partitions: 12, consumers: 3, rate: 2000, codec: "lz4"},
	{name: "wide", partitions: 100, consumers: 1, rate: 5000, codec: "lz4"},
	{name: "bulk", partitions: 12, codec: "zstd"},
	{name: "transactions", partitions: 12, codec: "zstd", transactional: true},
}

var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

func (l typicalLoad) title() string {
	rate := "unpaced"
	if l.rate > 0 {
		rate = fmt.Sprint(l.rate, " records/s")
	}
	if l.transactional {
		rate += fmt.Sprint(", commits every ", commitInterval.Milliseconds(), " ms")
	}
	return fmt.Sprintf("%s: %s, %s, %s, %s", l.name, rate, counted(l.partitions, "partition"),
		counted(l.consumers, "live consumer"), l.codec)
}

func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// The options that select and change the typical loads. A zero value changes nothing.
type variation struct {
	only       string
	partitions int
	rate       int
	codec      string
}

func (v variation) loads() (loads []typicalLoad, err error) {
	if _, known := codecs[v.codec]; !known && v.codec != "" {
		return nil, fmt.Errorf("there is no codec %q; use one of %v", v.codec, slices.Sorted(maps.Keys(codecs)))
	}
	if v.partitions < 0 || v.rate < 0 {
		return nil, fmt.Errorf("the partitions (%d) and the rate (%d) can't be negative", v.partitions, v.rate)
	}
	names := strings.FieldsFunc(v.only, func(r rune) bool { return r == ',' })
	for _, name := range names {
		if !slices.ContainsFunc(typicalLoads, func(l typicalLoad) bool { return l.name == name }) {
			return nil, fmt.Errorf("there is no load %q; use steady, wide, bulk or transactions", name)
		}
	}
	for _, l := range typicalLoads {
		isDefault := len(names) == 0 && !l.transactional
		if !isDefault && !slices.Contains(names, l.name) {
			continue
		}
		l.partitions = cmp.Or(v.partitions, l.partitions)
		l.codec = cmp.Or(v.codec, l.codec)
		if l.rate > 0 {
			l.rate = cmp.Or(v.rate, l.rate)
		}
		loads = append(loads, l)
	}
	return loads, nil
}
