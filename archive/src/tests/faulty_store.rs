//! A store in memory that records its uploads, and misbehaves on request.

use std::fmt;

use async_trait::async_trait;
use futures::{TryStreamExt, stream::BoxStream};
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, memory::InMemory,
    path::Path,
};
use parking_lot::Mutex;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    /// Uploads of objects whose names contain the text fail.
    Refuses(&'static str),
    /// They take effect, and then fail.
    LosesAnswers(&'static str),
    IgnoresConditions,
    Down,
}

#[derive(Debug, Default)]
pub(super) struct FaultyStore {
    inner: InMemory,
    pub(super) fault: Mutex<Option<Fault>>,
    pub(super) uploads: Mutex<Vec<String>>,
}

impl FaultyStore {
    pub(super) async fn names(&self) -> Vec<String> {
        self.list(None).map_ok(|object| object.location.to_string()).try_collect().await.unwrap()
    }
}

fn failure<T>() -> Result<T> {
    Err(object_store::Error::Generic { store: "memory", source: "a fault".into() })
}

impl fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("memory")
    }
}

#[async_trait]
impl ObjectStore for FaultyStore {
    async fn put_opts(
        &self,
        path: &Path,
        data: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        // Lets simultaneous writers get past their checks before either writes.
        tokio::task::yield_now().await;
        self.uploads.lock().push(path.to_string());
        let fault = *self.fault.lock();
        match fault {
            Some(Fault::Refuses(part)) if path.as_ref().contains(part) => failure(),
            Some(Fault::LosesAnswers(part)) if path.as_ref().contains(part) => {
                self.inner.put_opts(path, data, options).await.and(failure())
            }
            Some(Fault::IgnoresConditions) => {
                self.inner.put_opts(path, data, PutMode::Overwrite.into()).await
            }
            _ => self.inner.put_opts(path, data, options).await,
        }
    }

    async fn put_multipart_opts(
        &self,
        _: &Path,
        _: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        failure()
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        if *self.fault.lock() == Some(Fault::Down) {
            return failure();
        }
        self.inner.get_opts(path, options).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.inner.delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.inner.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        failure()
    }
}
