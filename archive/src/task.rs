//! Work that runs outside the caller's task.

use futures::{FutureExt, future::RemoteHandle};

/// Runs a future until it ends or its handle is dropped. Requests that are made ahead need this: if
/// only their consumer polled them, they would time out while it is busy.
pub(crate) fn spawn<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
) -> RemoteHandle<T> {
    let (task, handle) = future.remote_handle();
    tokio::spawn(task);
    handle
}

/// Runs hashing or compression away from the asynchronous threads.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and is about to drop the caller.
        Err(Err(_)) => std::future::pending().await,
    }
}
