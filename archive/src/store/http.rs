//! The HTTP requests to a bucket, after the library has signed them.
//!
//! The library's read timeout includes the time for sending a request. So large uploads have a
//! client of their own here, and time out only when the connection stops taking bytes.

use std::{io, time::Duration};

use async_trait::async_trait;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use md5::{Digest as _, Md5};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
        HttpResponseBody, HttpService, ReqwestConnector,
    },
};
use reqwest::{Method, StatusCode, header::HeaderValue};
use tokio::sync::watch;

/// An upload shows its progress in pieces of this size. Smaller requests are sent by the library.
const PIECE_BYTES: usize = 64 << 10;

/// Long, because buffers on the way take megabytes at once, and pass them on unseen.
const UPLOAD_SILENCE: Duration = Duration::from_secs(120);

/// An answer that the library would retry in vain, or of which it would drop the headers.
#[derive(Debug, thiserror::Error)]
pub(super) enum Rejection {
    #[error("HTTP 501 NotImplemented")]
    NotImplemented,
    #[error("the bucket is in the region {0}")]
    OtherRegion(String),
}

#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub uploads: reqwest::Client,
    pub region: String,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let library = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Service { library, settings: self.clone() }))
    }
}

#[derive(Debug)]
struct Service {
    library: HttpClient,
    settings: Connector,
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let has_checksum =
            request.headers().keys().any(|name| name.as_str().starts_with("x-amz-checksum-"));
        let length = request.body().content_length();
        if request.method() == Method::PUT && length > 0 && !has_checksum {
            // Object Lock needs some checksum. This header doesn't have to be signed.
            let content = content(&request).await?;
            let md5 = crate::task::blocking(move || BASE64_STANDARD.encode(Md5::digest(&content)));
            let md5 = HeaderValue::try_from(md5.await).expect("Base64 is ASCII");
            request.headers_mut().insert("content-md5", md5);
        }
        let response = match length > PIECE_BYTES {
            true => self.upload(request).await?,
            false => self.library.execute(request).await?,
        };
        match self.rejection(&response) {
            Some(rejection) => Err(HttpError::new(HttpErrorKind::Unknown, rejection)),
            None => Ok(response),
        }
    }
}

async fn content(request: &HttpRequest) -> Result<Bytes, HttpError> {
    HttpResponseBody::new(request.body().clone()).bytes().await
}

impl Service {
    fn rejection(&self, response: &HttpResponse) -> Option<Rejection> {
        match response.status() {
            StatusCode::NOT_IMPLEMENTED => Some(Rejection::NotImplemented),
            StatusCode::MOVED_PERMANENTLY | StatusCode::BAD_REQUEST => {
                let region = response.headers().get("x-amz-bucket-region")?.to_str().ok()?;
                let is_other = super::location::is_name(region) && region != self.settings.region;
                is_other.then(|| Rejection::OtherRegion(region.to_owned()))
            }
            _ => None,
        }
    }

    async fn upload(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let content = content(&request).await?;
        let length = content.len();
        let (taken, progress) = watch::channel(());
        let pieces = (0..length).step_by(PIECE_BYTES).map(move |start| {
            taken.send_replace(());
            Ok::<_, io::Error>(content.slice(start..length.min(start + PIECE_BYTES)))
        });
        let (mut head, _) = request.into_parts();
        head.headers.insert("content-length", length.into());
        let request = self.settings.uploads.request(head.method, head.uri.to_string());
        let body = reqwest::Body::wrap_stream(futures::stream::iter(pieces));
        let request = request.headers(head.headers).body(body);
        tokio::select! {
            // Every request of an archive may be repeated.
            sent = send(request) => sent.map_err(|error| {
                HttpError::new(HttpErrorKind::Request, error.without_url())
            }),
            error = stalled(progress) => Err(HttpError::new(HttpErrorKind::Timeout, error)),
        }
    }
}

async fn send(request: reqwest::RequestBuilder) -> reqwest::Result<HttpResponse> {
    let answer = request.send().await?;
    let status = answer.status();
    let headers = answer.headers().clone();
    let mut response = HttpResponse::new(answer.bytes().await?.into());
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    Ok(response)
}

/// Ends after [`UPLOAD_SILENCE`] without progress.
async fn stalled(mut progress: watch::Receiver<()>) -> io::Error {
    while let Ok(changed) = tokio::time::timeout(UPLOAD_SILENCE, progress.changed()).await {
        if changed.is_err() {
            // The last piece was taken.
            tokio::time::sleep(UPLOAD_SILENCE).await;
            break;
        }
    }
    let message = format!("an upload made no progress for {} s", UPLOAD_SILENCE.as_secs());
    io::Error::new(io::ErrorKind::TimedOut, message)
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_upload_times_out_only_after_its_last_progress() {
        let (taken, progress) = watch::channel(());
        let began = Instant::now();
        tokio::spawn(async move {
            for _ in 0..10 {
                sleep(UPLOAD_SILENCE / 2).await;
                taken.send_replace(());
            }
        });
        stalled(progress).await;
        assert_eq!(began.elapsed().as_secs(), 6 * UPLOAD_SILENCE.as_secs());
    }
}
