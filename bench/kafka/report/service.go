package report

// Service is the page of the load "in service".
var Service = Page{"kafka-service", "A cluster in service", `
- franz-go drives all systems with its default settings for producers: idempotent, snappy, and a linger of 10 ms. Four producers send keyed JSON events of about 560 B.
- The live topic is at its retention limit throughout, and three consumer groups read it. For every ten of its records, the producers send one to a compacted topic. Rates and costs per record count only the live topic's records.
- Quorate acknowledges after two of three nodes have synced. Kafka acknowledges after all three have the records in the page cache, and doesn't sync them.
- Latency is the live topic's. It counts from when a record was due until a group has it.
- The replay reads a third topic, after the servers' files were evicted from the page cache. It is repeated until the measurement's time is over, and only records that were due during a replay count.
- "p99 ÷ p99 without a replay" compares the two paced measurements of the same round. Both begin with an eviction.
- Processor time and memory include Quorate's gateways. Processor time excludes Java's compilers, and memory excludes the page cache. The peaks count from the servers' start.
- Disk bytes are counted at the device for all three replicas, per byte of uncompressed keys and values. A replay's disk reads are per byte of its topic's reported size.
`}
