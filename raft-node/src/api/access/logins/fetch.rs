//! Gets an issuer's keys from where the settings say. A URL or a key in a token is never used.
//!
//! Every file is read again each time, because Kubernetes replaces them.

use std::path::Path;

use serde_json::Value;

use super::{keys::KeySet, refusal::quoted};
use crate::{
    config::{IssuerSettings, check_key_url, is_key_url},
    runtime,
};

/// The keys that the issuer publishes at this moment.
pub(super) async fn keys(settings: &IssuerSettings) -> Result<KeySet, String> {
    let source = match &settings.keys {
        Some(source) => source.clone(),
        None => discover(settings).await?,
    };
    let text = match is_key_url(&source) {
        true => http::get(settings, &source).await?,
        false => read(Path::new(&source), quorate_tls::material::plain_text).await?,
    };
    KeySet::parse(json(&source, &text)?).map_err(|why| format!("{source}: {why}"))
}

/// The URL of the keys, by OpenID Connect Discovery 1.0, section 4.
async fn discover(settings: &IssuerSettings) -> Result<String, String> {
    let url = format!("{}/.well-known/openid-configuration", settings.url.trim_end_matches('/'));
    let document = json(&url, &http::get(settings, &url).await?)?;
    let issuer = document["issuer"].as_str().unwrap_or_default();
    if issuer != settings.url {
        let issuer = quoted(issuer);
        return Err(format!("{url} names the issuer {issuer}, which the setting url must equal"));
    }
    let keys = document["jwks_uri"].as_str().ok_or_else(|| format!("{url} has no jwks_uri"))?;
    check_key_url(keys).map_err(|why| format!("the jwks_uri of {url} {why}"))?;
    if is_https(&url) && !is_https(keys) {
        return Err(format!("the jwks_uri of {url} must begin with https://"));
    }
    Ok(keys.to_owned())
}

fn is_https(url: &str) -> bool {
    url.get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https:"))
}

fn json(source: &str, text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|why| format!("{source} is not JSON: {why}"))
}

async fn read(file: &Path, decode: fn(&Path) -> std::io::Result<String>) -> Result<String, String> {
    let path = file.to_owned();
    let text = runtime::blocking(move || decode(&path)).await;
    text.map_err(|why| format!("{} can't be read: {why}", file.display()))
}

mod http {
    use std::{error::Error, time::Duration};

    use quorate_tls::material;
    use reqwest::{Certificate, Client, StatusCode, header::ACCEPT, redirect::Policy};

    use super::{IssuerSettings, is_https, read, runtime};

    const TIMEOUT: Duration = Duration::from_secs(10);

    const MAX_BYTES: usize = 1 << 20;

    /// Kubernetes serves its keys only as the first type.
    const TYPES: &str = "application/jwk-set+json, application/json, */*;q=0.1";

    pub(super) async fn get(settings: &IssuerSettings, url: &str) -> Result<String, String> {
        let failed = |error: reqwest::Error| format!("{url}: {}", causes(&error.without_url()));
        let mut request = client(settings, url).await?.get(url).header(ACCEPT, TYPES);
        if let Some(file) = &settings.token_file {
            request = request.bearer_auth(read(file, material::plain_text).await?.trim());
        }
        let mut response = request.send().await.map_err(failed)?;
        let status = response.status();
        if !status.is_success() {
            let advice = match status {
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                    "; check the setting token_file"
                }
                _ if status.is_redirection() => {
                    "; put the final URL of the keys into the setting keys"
                }
                _ => "",
            };
            return Err(format!("{url} answers {status}{advice}"));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            body.extend_from_slice(&chunk);
            if body.len() > MAX_BYTES {
                return Err(format!("{url} answers with more than {MAX_BYTES} bytes"));
            }
        }
        String::from_utf8(body).map_err(|_| format!("{url} answers with something other than text"))
    }

    async fn client(settings: &IssuerSettings, url: &str) -> Result<Client, String> {
        // It fails only if a provider is installed already.
        #[expect(deprecated, reason = "the same provider as in quorate-tls")]
        let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
        let builder = Client::builder().timeout(TIMEOUT).redirect(Policy::none());
        let builder = builder.http1_only().user_agent("quorate");
        let builder = match &settings.ca {
            // Plain HTTP is safe only because it stays on loopback.
            _ if !is_https(url) => builder.no_proxy().tls_certs_only([]),
            Some(file) => {
                let pem = read(file, material::text).await?;
                let authorities = Certificate::from_pem_bundle(pem.as_bytes()).ok();
                let authorities = authorities.filter(|all| !all.is_empty());
                let invalid = || format!("{} has no valid certificate in PEM", file.display());
                builder.tls_certs_only(authorities.ok_or_else(invalid)?)
            }
            None => builder,
        };
        // This reads the system's authorities.
        runtime::blocking(move || builder.build()).await.map_err(|error| {
            let cause = causes(&error);
            format!("{cause}; install the package ca-certificates, or name an authority in the setting ca")
        })
    }

    fn causes(error: &(dyn Error + 'static)) -> String {
        let chain = std::iter::successors(Some(error), |&error| error.source());
        chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
    }
}
