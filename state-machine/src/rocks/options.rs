//! RocksDB's settings, each with its reason.

use std::sync::Arc;

use parking_lot::Mutex;
use rocksdb::{
    BlockBasedOptions, Cache, DBCompressionType, LogLevel, LruCacheOptions, Options, WriteOptions,
};

use super::segments::Usage;
use crate::{
    keys::OF_INCARNATION_BYTES,
    store::{Compression, DiskWaits},
};

/// Batches of at least this many bytes go to blob files, so that compactions move only their keys.
/// From about 1 KiB on this makes apply faster, and its slowest calls several times shorter.
pub(super) const MIN_BLOB_BYTES: u64 = 1024;

/// Share of the blob files, oldest first, in which a compaction collects garbage.
const BLOB_GC_AGE: f64 = 0.5;

/// Share of garbage in those files that forces their compaction. Bounds the space that trimmed
/// batches take.
const BLOB_GC_GARBAGE: f64 = 0.5;

/// Options that are changed while a store is open.
pub(super) type Settings = Vec<(&'static str, String)>;

/// The option that switches garbage collection in blob files on or off. It is off unless there is
/// garbage: every compaction would copy the live batches in the older half of the files, so a log
/// that only grows would be written several times.
pub(super) fn blob_gc(on: bool) -> Settings {
    vec![("enable_blob_garbage_collection", on.to_string())]
}

/// Has compactions copy the live batches in this share of the blob files, oldest first, and RocksDB begin none for
/// that automatically. `None`: the usual settings.
pub(super) fn copy_blobs(share: Option<f64>) -> Settings {
    let forced = if share.is_some() { 1.0 } else { BLOB_GC_GARBAGE };
    let mut settings = blob_gc(share.is_some());
    settings.push(("blob_garbage_collection_age_cutoff", share.unwrap_or(BLOB_GC_AGE).to_string()));
    settings.push(("blob_garbage_collection_force_threshold", forced.to_string()));
    settings
}

/// With the usual sizes, a deletion leaves level 0 in a compaction that copies up to 256 MiB of live batches. With
/// small ones it passes through empty levels, where its table is cut apart from theirs.
pub(super) fn small_compactions(on: bool) -> Settings {
    // RocksDB's defaults.
    let (level, compaction) = if on { (1 << 20, 1 << 20) } else { (256 << 20, 25 * TABLE_BYTES) };
    let sizes: [(_, u64); 2] =
        [("max_bytes_for_level_base", level), ("max_compaction_bytes", compaction)];
    sizes.into_iter().map(|(name, bytes)| (name, bytes.to_string())).collect()
}

/// Whether to collect garbage, given whether this is `on` already. It starts when half of the bytes
/// in blob files are garbage, and ends when less than a quarter are.
pub(super) fn wants_blob_gc(on: bool, garbage: u64, total: u64) -> bool {
    let share = if on { 4 } else { 2 };
    total > 0 && garbage.saturating_mul(share) >= total
}

/// Most memtables. Apply has to wait if all of them are full.
const MEMTABLES: i32 = 4;

/// The share of a memtable for its Bloom filter. Most rows that a table's writes look up are older than the memtable.
const MEMTABLE_FILTER: f64 = 0.01;

/// Most open files of one group's state, by default.
const OPEN_FILES: i32 = 512;

/// Size of a blob file, bytes. A file is removed when it has no live batches, so smaller files free
/// space sooner after a trim. A file of this size still holds many batches.
const BLOB_FILE_BYTES: u64 = 64 << 20;

/// Size of a table, bytes. Compactions after a trim work in units of tables. If the batches are
/// blobs a table has only their keys, about 100,000 of them.
const TABLE_BYTES: u64 = 16 << 20;

/// While a file grows, it is written back in steps of this many bytes. Otherwise the sync at its
/// end would delay the Raft log's syncs on the same disk. Has no effect on direct writes.
const WRITE_BACK_BYTES: u64 = 1 << 20;

/// Size of one write of a flush or a compaction, and of its buffer, bytes. The Raft log's next
/// write, for which appends wait, has to queue after it on the same disk. With the library's
/// default of 1 MiB, appends of 1 KiB take a seventh longer. A smaller size than this gains
/// nothing, and costs more calls.
const WRITE_BYTES: u64 = 256 << 10;

/// Range deletions at which a memtable is full. With each new one, the next read has to sort
/// all of the memtable's again; in a table they are sorted once.
const RANGE_DELETIONS: u32 = 512;

/// Least size of a shard of the block cache, bytes. The filter of a table with small rows takes over 0.5 MiB. In
/// RocksDB's default shards, two of them evict each other, and every lookup of a new key reads a whole filter again.
const CACHE_SHARD_BYTES: usize = 8 << 20;

/// RocksDB's own limit, which is 64 shards.
const MAX_CACHE_SHARD_BITS: u32 = 6;

fn block_cache(bytes: usize) -> Cache {
    let shard_bits = (bytes / CACHE_SHARD_BYTES).max(1).ilog2().min(MAX_CACHE_SHARD_BITS);
    let mut options = LruCacheOptions::default();
    options.set_capacity(bytes);
    options.set_num_shard_bits(shard_bits.cast_signed());
    Cache::new_lru_cache_opts(&options)
}

/// Options of all writes: no WAL.
pub(super) fn unlogged() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

/// Settings of a store. Clones share the block cache, so its size is a bound for all groups of a
/// node. They also share the count of live bytes in segments.
#[derive(Clone)]
pub struct StoreOptions {
    memtable_bytes: usize,
    cache: Cache,
    pub(super) compression: Compression,
    direct: bool,
    pub(super) compacts: bool,
    open_files: i32,
    pub(super) usage: Usage,
    pub(super) waits: DiskWaits,
    /// The fraction of `memtable_bytes` and `open_files` that each store gets.
    share: Arc<Mutex<f64>>,
}

impl StoreOptions {
    /// `memtable_bytes` is the size of one memtable; a group has up to four at a time.
    /// `block_cache_bytes` is for all groups together.
    #[must_use]
    pub fn new(memtable_bytes: usize, block_cache_bytes: usize, compression: Compression) -> Self {
        let cache = block_cache(block_cache_bytes);
        let usage = Usage::default();
        let share = Arc::new(Mutex::new(1.0));
        Self {
            share,
            memtable_bytes,
            cache,
            compression,
            direct: false,
            compacts: true,
            open_files: OPEN_FILES,
            usage,
            waits: DiskWaits::default(),
        }
    }

    /// Whether flushes and compactions bypass the page cache (docs/adr/0012). The file system must
    /// support `O_DIRECT`. Default: no.
    #[must_use]
    pub fn direct(mut self, direct: bool) -> Self {
        self.direct = direct;
        self
    }

    /// How views wait for the disk. By default, they block their thread.
    #[must_use]
    pub fn waiting(mut self, waits: DiskWaits) -> Self {
        self.waits = waits;
        self
    }

    /// For a store with a damaged file. A compaction that reads the damage would stop all writes.
    #[must_use]
    pub fn without_compactions(mut self) -> Self {
        self.compacts = false;
        self
    }

    /// The most files that a store keeps open. RocksDB takes at least 20.
    #[must_use]
    pub fn open_files(mut self, open_files: i32) -> Self {
        self.open_files = open_files;
        self
    }

    /// Gives each store this fraction of the memtable size and of the open files, also through
    /// clones of these options. An open store needs [`super::Store::resize_memtables`].
    pub fn set_share(&self, share: f64) {
        assert!(share > 0.0 && share <= 1.0, "a share is a fraction of the whole");
        *self.share.lock() = share;
    }

    pub(super) fn shared_memtable_bytes(&self) -> usize {
        (self.memtable_bytes as f64 * *self.share.lock()) as usize
    }

    pub(super) fn rocksdb(&self) -> Options {
        let compression = match self.compression {
            Compression::None => DBCompressionType::None,
            Compression::Lz4 => DBCompressionType::Lz4,
            Compression::Zstd => DBCompressionType::Zstd,
        };
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&self.cache);
        // So the cache's bound includes the memory of indexes and filters.
        table.set_cache_index_and_filter_blocks(true);
        table.set_pin_l0_filter_and_index_blocks_in_cache(true);
        table.set_bloom_filter(10.0, false);
        table.set_format_version(6);

        // RocksDB would allocate megabytes ahead for each file. On a nearly full disk that takes the last
        // blocks, and its next small write fails.
        // A log's new keys ascend, so the memtable begins its search at the log's previous key.
        // The library has no setters for these options.
        let unlisted = format!(
            "allow_fallocate=false;memtable_max_range_deletions={RANGE_DELETIONS};\
             memtable_insert_with_hint_prefix_extractor=capped:{OF_INCARNATION_BYTES}"
        );
        let mut options = Options::default()
            .get_options_from_string(&unlisted)
            .expect("RocksDB knows these options");
        // Only `open` creates a store. A missing file must not.
        options.create_if_missing(false);
        options.set_block_based_table_factory(&table);
        options.set_write_buffer_size(self.shared_memtable_bytes());
        options.set_max_write_buffer_number(MEMTABLES);
        options.set_memtable_whole_key_filtering(true);
        options.set_memtable_prefix_bloom_ratio(MEMTABLE_FILTER);
        options.set_max_open_files((f64::from(self.open_files) * *self.share.lock()) as i32);
        options.set_compression_type(compression);
        options.set_target_file_size_base(TABLE_BYTES);
        options.set_bytes_per_sync(WRITE_BACK_BYTES);
        options.set_writable_file_max_buffer_size(WRITE_BYTES);
        options.set_use_direct_io_for_flush_and_compaction(self.direct);
        // RocksDB reads each blob by itself, so only the kernel can read ahead of a consumer.
        options.set_advise_random_on_open(false);
        options.set_enable_blob_files(true);
        options.set_blob_file_size(BLOB_FILE_BYTES);
        options.set_min_blob_size(MIN_BLOB_BYTES);
        options.set_blob_compression_type(compression);
        options.set_enable_blob_gc(false);
        options.set_blob_gc_age_cutoff(BLOB_GC_AGE);
        options.set_blob_gc_force_threshold(BLOB_GC_GARBAGE);
        // There is no WAL, so each flush must write one consistent state of all column families.
        options.set_atomic_flush(true);
        options.set_paranoid_checks(true);
        options.set_disable_auto_compactions(!self.compacts);
        options.set_max_background_jobs(2);
        options.set_keep_log_file_num(2);
        // RocksDB writes its warning about slow flushes under a lock that every view needs. On a
        // disk that hangs, that would block all threads of the node.
        options.set_log_level(LogLevel::Error);
        options.set_stats_dump_period_sec(0);
        options
    }
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self::new(16 << 20, 16 << 20, Compression::None)
    }
}
