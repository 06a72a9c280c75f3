package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
)

// The keys and values of the typical loads, the same in every run. An event has about 560 B of JSON. Its random ids
// make it compress about as well as a real one.
var orderEvents = sync.OnceValues(func() (keys, events [][]byte) {
	r := rand.New(rand.NewPCG(1, 2))
	one := func(words string) string { all := strings.Fields(words); return all[r.IntN(len(all))] }
	for n := range 100_000 {
		user := r.IntN(1_000_000)
		keys = append(keys, fmt.Appendf(nil, "user-%d", user))
		events = append(events, fmt.Appendf(nil, `{"event_id":"%016x%016x","type":"order.%s","schema_version":3,`+
			`"occurred_at":"2026-01-05T10:%02d:%02d.%03dZ","customer":{"id":"user-%d","country":"%s","tier":"%s"},`+
			`"order":{"id":%d,"currency":"%s","total_cents":%d,"items":[{"sku":"SKU-%05d","quantity":%d,"price_cents":%d},`+
			`{"sku":"SKU-%05d","quantity":%d,"price_cents":%d}]},"context":{"service":"checkout","host":"checkout-%d",`+
			`"trace_id":"%016x","user_agent":"Mozilla/5.0 (%s) AppleWebKit/537.36 Chrome/%d.0 Safari/537.36"}}`,
			r.Uint64(), r.Uint64(), one("created paid packed shipped cancelled"), n/60000, n/1000%60, n%1000, user,
			one("DE FR US GB JP BR IN"), one("free plus business"), 7_000_000+n, one("EUR USD GBP"), r.IntN(50000),
			r.IntN(5000), 1+r.IntN(3), r.IntN(9999), r.IntN(5000), 1+r.IntN(3), r.IntN(9999), r.IntN(12), r.Uint64(),
			one("X11 Macintosh Windows Android"), 120+r.IntN(9)))
	}
	return keys, events
})
