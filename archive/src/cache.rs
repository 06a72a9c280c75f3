//! A cache that is bounded in bytes, and loads each value once however many callers want it.

use std::{
    collections::{BTreeMap, HashMap},
    hash::Hash,
    sync::Arc,
};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::Result;

/// What an entry costs without its value, so that failed loads are evicted too.
const ENTRY_BYTES: usize = 512;

pub(crate) struct Cache<K, V> {
    max_bytes: usize,
    entries: Mutex<Entries<K, V>>,
}

struct Entries<K, V> {
    by_key: HashMap<K, Entry<V>>,
    /// Least recently used first.
    by_use: BTreeMap<u64, K>,
    uses: u64,
    bytes: usize,
}

struct Entry<V> {
    value: Arc<OnceCell<Arc<V>>>,
    last_use: u64,
    bytes: usize,
}

impl<K: Clone + Eq + Hash, V> Cache<K, V> {
    pub(crate) fn new(max_bytes: usize) -> Self {
        let entries =
            Entries { by_key: HashMap::new(), by_use: BTreeMap::new(), uses: 0, bytes: 0 };
        Self { max_bytes, entries: Mutex::new(entries) }
    }

    pub(crate) fn contains(&self, key: &K) -> bool {
        self.entries.lock().by_key.contains_key(key)
    }

    /// The cached value, or else the one that `load` returns with its size.
    pub(crate) async fn get(
        &self,
        key: K,
        load: impl Future<Output = Result<(V, usize)>>,
    ) -> Result<Arc<V>> {
        let cell = self.touch(&key, ENTRY_BYTES);
        let load = async {
            let (value, bytes) = load.await?;
            self.touch(&key, ENTRY_BYTES + bytes);
            Ok(Arc::new(value))
        };
        cell.get_or_try_init(|| load).await.cloned()
    }

    /// Makes an entry the most recent. That one stays even if it alone exceeds the limit, or a
    /// reader would load it again for every request.
    fn touch(&self, key: &K, bytes: usize) -> Arc<OnceCell<Arc<V>>> {
        let Entries { by_key, by_use, uses, bytes: total } = &mut *self.entries.lock();
        let new = || Entry { value: Arc::default(), last_use: 0, bytes: 0 };
        let entry = by_key.entry(key.clone()).or_insert_with(new);
        *uses += 1;
        by_use.remove(&entry.last_use);
        by_use.insert(*uses, key.clone());
        *total += bytes.saturating_sub(entry.bytes);
        (entry.last_use, entry.bytes) = (*uses, bytes.max(entry.bytes));
        let value = entry.value.clone();
        while *total > self.max_bytes
            && by_use.len() > 1
            && let Some((_, oldest)) = by_use.pop_first()
        {
            *total -= by_key.remove(&oldest).map_or(0, |entry| entry.bytes);
        }
        value
    }
}
