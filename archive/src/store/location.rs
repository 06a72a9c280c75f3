//! From a location and options to a store.

use std::{path::PathBuf, sync::Arc, time::Duration};

use object_store::{
    BackoffConfig, Certificate, ClientOptions, ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey},
    local::LocalFileSystem,
    path::Path,
    prefix::PrefixStore,
};
use reqwest::Url;

use super::{Store, StoreOptions, credentials::Keys};
use crate::{Error, Result};

const RETRY_FOR: Duration = Duration::from_secs(10);
/// Enough for three data objects at once over 4 Mbit/s.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);

/// The variables with which Kubernetes and ECS pass on the identity of a workload.
const INSTANCE_VARIABLES: [(&str, AmazonS3ConfigKey); 5] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", AmazonS3ConfigKey::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", AmazonS3ConfigKey::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", AmazonS3ConfigKey::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", AmazonS3ConfigKey::ContainerAuthorizationTokenFile),
];

impl Store {
    /// The store at a path, a `file://` URL or `s3://bucket/prefix`. Makes no request and creates
    /// nothing, so a folder need not exist yet.
    pub fn new(location: &str, options: &StoreOptions) -> Result<Self> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        Self::with_variables(location, options, &variable)
    }

    /// Checks only the syntax of a location.
    pub fn check(location: &str) -> Result<()> {
        parse(location).map(drop)
    }

    pub(crate) fn with_variables(
        location: &str,
        options: &StoreOptions,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self> {
        let store = match parse(location)? {
            Location::Folder(path) => folder(path),
            Location::Bucket(name, prefix) => bucket(name, &prefix, options, variable),
        };
        Ok(Self { single_writer: options.single_writer, ..store? })
    }
}

enum Location<'a> {
    Folder(&'a str),
    Bucket(&'a str, Path),
}

/// No error quotes the location, which may contain a password.
fn parse(location: &str) -> Result<Location<'_>> {
    if location.is_empty() || location.contains(char::is_control) {
        return Err(bad_location("it is empty, or contains a control character"));
    }
    let url = match location.split_once("://") {
        Some(("s3", url)) => url,
        Some(("file", path)) if path.starts_with('/') => return Ok(Location::Folder(path)),
        Some(_) => return Err(bad_location("a URL must begin with s3:// or file:///")),
        None if location.starts_with("s3:") => return Err(bad_location("s3: lacks two slashes")),
        None => return Ok(Location::Folder(location)),
    };
    if url.contains(['@', '?']) {
        return Err(bad_location("a URL must not contain credentials or parameters"));
    }
    let (bucket, prefix) = url.split_once('/').unwrap_or((url, ""));
    if !is_name(bucket) {
        return Err(bad_location("a bucket's name consists of letters, digits, '.', '_' and '-'"));
    }
    let prefix = Path::parse(prefix)
        .map_err(|_| bad_location("a part of the prefix is empty, or is '.' or '..'"))?;
    Ok(Location::Bucket(bucket, prefix))
}

fn bad_location(problem: impl Into<String>) -> Error {
    Error::BadLocation { problem: problem.into() }
}

fn bad_option(problem: impl Into<String>) -> Error {
    Error::BadOption { problem: problem.into() }
}

fn folder(path: &str) -> Result<Store> {
    let invalid = |error: &dyn std::fmt::Display| bad_location(format!("{path}: {error}"));
    let absolute = std::path::absolute(path).map_err(|error| invalid(&error))?;
    // Resolves links and `..` in the part that exists.
    let (real, rest) = absolute
        .ancestors()
        .find_map(|part| Some((part.canonicalize().ok()?, absolute.strip_prefix(part).ok()?)))
        .ok_or_else(|| invalid(&"no part of the path exists"))?;
    if !real.is_dir() {
        return Err(bad_location(format!("{} is not a folder", real.display())));
    }
    let root: PathBuf = real.components().chain(rest.components()).collect();
    let prefix = Path::from_absolute_path(&root).map_err(|error| invalid(&error))?;
    let objects = Arc::new(PrefixStore::new(LocalFileSystem::new().with_fsync(true), prefix));
    let store = Store::from_object_store(objects, &root.to_string_lossy());
    Ok(Store { folder: Some(root.into()), ..store })
}

fn bucket(
    bucket: &str,
    prefix: &Path,
    options: &StoreOptions,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Store> {
    let keys = keys(options, variable)?;
    // The order is that of AWS's command line.
    let region = options.region.clone().or_else(|| variable("AWS_REGION"));
    let region = region
        .or_else(|| variable("AWS_DEFAULT_REGION"))
        .or_else(|| keys.as_ref()?.region.clone())
        .unwrap_or_else(|| "us-east-1".to_owned());
    if !is_name(&region) {
        return Err(bad_option("the S3 region is invalid. It should look like eu-west-1"));
    }
    let retry_for = options.retry_for.unwrap_or(RETRY_FOR);
    let backoff = BackoffConfig { max_backoff: retry_for / 5, ..BackoffConfig::default() };
    let backoff = BackoffConfig { init_backoff: retry_for / 100, ..backoff };
    // The last attempt may begin after this timeout, by one backoff.
    let retry = RetryConfig { backoff, max_retries: 100, retry_timeout: retry_for * 4 / 5 };
    let mut builder =
        AmazonS3Builder::new().with_bucket_name(bucket).with_region(region).with_retry(retry);
    builder = authenticate(builder, keys, variable);
    if let Some(url) = options.endpoint.clone().or_else(|| variable("AWS_ENDPOINT_URL")) {
        builder = builder.with_endpoint(endpoint(&url)?);
    }

    // Fails only if the process has a provider already.
    #[expect(deprecated, reason = "the same provider as in quorate-tls")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = client_options(options)?.with_connect_timeout(retry_for / 2);
    let build = |client: ClientOptions| -> Result<Arc<dyn ObjectStore>> {
        let built = builder.clone().with_client_options(client).build();
        let built = built.map_err(|error| bad_option(format!("can't set up S3: {error}")))?;
        Ok(Arc::new(PrefixStore::new(built, prefix.clone())))
    };
    // The read timeout includes the time for sending a request, so uploads can't have one.
    let objects = build(client.clone().with_read_timeout(retry_for))?;
    let location = format!("s3://{bucket}/{prefix}");
    let store = Store::from_object_store(objects, location.trim_end_matches('/'));
    Ok(Store { uploads: build(client)?, ..store })
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c))
}

/// `None` if the cloud's metadata service is to be asked, which needs the option.
fn keys(options: &StoreOptions, variable: &dyn Fn(&str) -> Option<String>) -> Result<Option<Keys>> {
    let keys = match (&options.credentials_file, options.instance_credentials) {
        (Some(_), true) => {
            return Err(bad_option("use either a credentials file or instance credentials"));
        }
        (None, true) => return Ok(None),
        (Some(file), false) => Keys::from_file(file, variable("AWS_PROFILE").as_deref()),
        (None, false) => Keys::from_settings(variable),
    };
    keys.map(Some).map_err(|problem| Error::NoCredentials { problem })
}

/// A builder without keys asks the cloud's metadata service.
fn authenticate(
    mut builder: AmazonS3Builder,
    keys: Option<Keys>,
    variable: &dyn Fn(&str) -> Option<String>,
) -> AmazonS3Builder {
    let Some(keys) = keys else {
        for (name, key) in INSTANCE_VARIABLES {
            if let Some(value) = variable(name) {
                builder = builder.with_config(key, value);
            }
        }
        return builder;
    };
    builder = builder.with_access_key_id(keys.id).with_secret_access_key(keys.secret);
    match keys.token {
        Some(token) => builder.with_token(token),
        None => builder,
    }
}

fn endpoint(text: &str) -> Result<String> {
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.as_str().bytes().all(|c| c.is_ascii_alphanumeric() || b":/.-_[]".contains(&c))
    };
    Url::parse(text).ok().filter(is_plain).map(String::from).ok_or_else(|| {
        bad_option("the S3 endpoint must be like https://HOST:PORT, and contain no credentials")
    })
}

fn client_options(options: &StoreOptions) -> Result<ClientOptions> {
    let client = ClientOptions::new().with_allow_http(true).with_timeout(UPLOAD_TIMEOUT);
    let Some(file) = &options.ca_file else { return Ok(client) };
    let pem = std::fs::read(file)
        .map_err(|error| bad_option(format!("can't read the CA file {file:?}: {error}")))?;
    match Certificate::from_pem_bundle(&pem) {
        Ok(authorities) if !authorities.is_empty() => {
            Ok(authorities.into_iter().fold(client, ClientOptions::with_root_certificate))
        }
        _ => Err(bad_option(format!("the CA file {file:?} contains no certificate in PEM"))),
    }
}
