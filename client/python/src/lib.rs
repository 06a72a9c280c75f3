//! The Rust SDK for Python: the module `quorate._native`, which the package in `python/quorate`
//! wraps.
//!
//! Every call starts a task on the runtime of this process and returns a [`pending::Pending`] at
//! once. The package then blocks on it (`quorate.sync`) or awaits it (`quorate`). So each call
//! exists once here, whichever way it is waited for, and abandoning the wait never stops it.
//!
//! | module | content |
//! |---|---|
//! | `process` | the runtime; what becomes of it after a fork |
//! | `pending`, `event_loop` | results on their way, to threads that block and to asyncio |
//! | `client`, `work` | the client and its single calls; what it delivers before it closes |
//! | `claims` | plain claims and acknowledgements |
//! | `producer`, `topic_producer`, `feed`, `stream`, `consumer`, `session`, `merged`, `outbox`, `table`, `lock` | what a client opens |
//! | `begun` | which records of a delivery Python has begun |
//! | `record`, `packing`, `arguments`, `site` | from Python's values to the SDK's |
//! | `results`, `topic_results`, `batch`, `failure` | from the SDK's values and errors to Python's |
//! | `log`, `notices` | the SDK's log and notices, for Python's `logging` and `warnings` |

mod arguments;
mod batch;
mod begun;
mod claims;
mod client;
mod consumer;
mod event_loop;
mod failure;
mod feed;
mod lock;
mod log;
mod merged;
mod notices;
mod outbox;
mod packing;
mod pending;
mod process;
mod producer;
mod record;
mod results;
mod session;
mod site;
mod stream;
mod table;
mod topic_producer;
mod topic_results;
mod work;

/// See the [crate].
#[pyo3::pymodule(gil_used = true)]
mod _native {
    #[pymodule_export]
    use super::{
        batch::{Batch, ReadRecord},
        client::{Client, Cursors, Logs, Schedule, Topics},
        consumer::{Consumer, Delivery, Jobs},
        event_loop::Loop,
        feed::Feed,
        lock::Lock,
        log::{end_log, next_log},
        merged::{Seen, View},
        outbox::{Outbox, Staged},
        pending::Pending,
        producer::{Producer, Ticket},
        record::Record,
        results::{Appended, Position},
        session::Session,
        stream::Stream,
        table::{Cache, Table},
        topic_producer::TopicProducer,
    };

    #[pymodule_init]
    fn init(_py: pyo3::Python<'_>) -> pyo3::PyResult<()> {
        super::log::begin();
        Ok(super::process::begin()?)
    }
}
