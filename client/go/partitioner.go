package quorate

import "encoding/binary"

// PartitionFor returns the partition of a key in a topic with this many partitions. It agrees with the default of
// Kafka's Java client.
func PartitionFor(key []byte, partitions int) int {
	return int(murmur2(key)&0x7fffffff) % partitions
}

// The 32-bit MurmurHash2, with Kafka's seed.
func murmur2(data []byte) uint32 {
	const multiplier = 0x5bd1e995
	hash := 0x9747b28c ^ uint32(len(data))
	for ; len(data) >= 4; data = data[4:] {
		word := binary.LittleEndian.Uint32(data) * multiplier
		hash = (hash * multiplier) ^ ((word ^ word>>24) * multiplier)
	}
	if len(data) > 0 {
		var rest [4]byte
		copy(rest[:], data)
		hash = (hash ^ binary.LittleEndian.Uint32(rest[:])) * multiplier
	}
	hash = (hash ^ hash>>13) * multiplier
	return hash ^ hash>>15
}
