//! The allocator of the node's programs, RocksDB included ([ADR
//! 0014](../../docs/adr/0014-what-is-shipped.md)). Tests that run a node in their own process use
//! the C library's.

use tikv_jemallocator::Jemalloc;

#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// Freed memory is kept for 2 s, including blocks of 8 MiB and more: memtables and buffers are
/// allocated and freed every second, and a longer time only keeps the memory of past peaks. Each arena
/// keeps its own, so there is one arena for each core, not four. It is set here because
/// `cargo install` reads no configuration of the repository.
#[unsafe(export_name = "malloc_conf")]
#[used]
static SETTINGS: &u8 = &b"oversize_threshold:0,dirty_decay_ms:2000,narenas_ratio:1\0"[0];
