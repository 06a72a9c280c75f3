//! Connections that several clients share.

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex, Weak},
};

use super::connections::Open;
use crate::security::TlsFiles;

/// Each client keeps a few streams open, and nodes allow 1,000 on a connection. So further clients get further
/// connections.
const CLIENTS_PER_CONNECTION: usize = 50;

/// Lets a program with many clients, such as a gateway with one for each caller's token, use few connections. See
/// [`ClientBuilder::share_connections`](crate::ClientBuilder::share_connections).
///
/// Clones are the same pool. A connection is closed when its last client is dropped.
#[derive(Clone, Default)]
pub struct ConnectionPool(Arc<Mutex<HashMap<Key, Vec<Weak<Open>>>>>);

impl fmt::Debug for ConnectionPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionPool").finish_non_exhaustive()
    }
}

/// A connection keeps the certificates with which it was opened, so they are a part of the key.
#[derive(PartialEq, Eq, Hash)]
struct Key {
    tenant: String,
    tls: TlsFiles,
}

/// With whom a client shares its connections.
#[derive(Clone)]
pub(crate) struct Sharing {
    pub(crate) pool: ConnectionPool,
    pub(crate) tenant: String,
}

impl Sharing {
    /// The connections for one more client. The client counts until it drops them.
    pub(crate) fn join(&self, tls: TlsFiles) -> Arc<Open> {
        let mut by_key = self.pool.0.lock().expect("nothing panics while holding it");
        by_key.retain(|_, sets| {
            sets.retain(|set| set.strong_count() > 0);
            !sets.is_empty()
        });
        let sets = by_key.entry(Key { tenant: self.tenant.clone(), tls }).or_default();
        let has_capacity = |set: &&Weak<Open>| set.strong_count() < CLIENTS_PER_CONNECTION;
        if let Some(set) = sets.iter().filter(has_capacity).find_map(Weak::upgrade) {
            return set;
        }
        let set = Arc::default();
        sets.push(Arc::downgrade(&set));
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limited_number_of_clients_of_one_tenant_with_equal_certificates_share() {
        let pool = ConnectionPool::default();
        let join = |tenant: &str, own: Option<&str>| {
            let own = own.map(|name| (name.into(), "key".into()));
            let sharing = Sharing { pool: pool.clone(), tenant: tenant.to_owned() };
            sharing.join(TlsFiles { authorities: Some("ca".into()), own })
        };
        let first = join("a", None);
        assert!(!Arc::ptr_eq(&first, &join("b", None)));
        assert!(!Arc::ptr_eq(&first, &join("a", Some("gateway"))));
        let others: Vec<_> = (1..CLIENTS_PER_CONNECTION).map(|_| join("a", None)).collect();
        assert!(others.iter().all(|other| Arc::ptr_eq(&first, other)));
        assert!(!Arc::ptr_eq(&first, &join("a", None)));

        drop((first, others));
        let _kept = join("c", None);
        assert_eq!(pool.0.lock().unwrap().len(), 1, "dropped clients leave nothing behind");
    }
}
