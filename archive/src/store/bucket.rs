//! From options to the clients of an S3 bucket.

use std::{sync::Arc, time::Duration};

use object_store::{
    BackoffConfig, Certificate, ClientOptions, ObjectStore, RetryConfig, StaticCredentialProvider,
    aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, Checksum},
    path::Path,
    prefix::PrefixStore,
};
use reqwest::Url;

use super::{
    Store, StoreOptions, credentials::Keys, http::Connector, location::is_name, rotation::KeyFile,
};
use crate::{Error, Result};

const RETRY_FOR: Duration = Duration::from_secs(10);

/// The library's settings that users may change. The others have options, or would break archives.
const SETTINGS: [&str; 5] = [
    "checksum_algorithm",
    "disable_bulk_delete",
    "request_payer",
    "sse_bucket_key_enabled",
    "unsigned_payload",
];

/// The variables with which Kubernetes and ECS pass on the identity of a workload.
const INSTANCE_VARIABLES: [(&str, AmazonS3ConfigKey); 5] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", AmazonS3ConfigKey::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", AmazonS3ConfigKey::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", AmazonS3ConfigKey::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", AmazonS3ConfigKey::ContainerAuthorizationTokenFile),
];

fn bad_option(problem: impl Into<String>) -> Error {
    Error::BadOption { problem: problem.into() }
}

pub(super) fn open(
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
    let given = given_endpoint(options, variable);
    let url = endpoint(given, &region, options.virtual_hosted.then_some(bucket))?;
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(&region)
        .with_retry(retry)
        .with_endpoint(url.as_str().trim_end_matches('/'))
        .with_virtual_hosted_style_request(options.virtual_hosted);
    builder = authenticate(builder, keys, options, &region, variable);
    builder = connect(builder, options, url.scheme() == "https", region)?;
    builder = encrypt(builder, options)?;

    let mut basic = builder.clone();
    builder = builder.with_checksum_algorithm(Checksum::SHA256);
    for setting in &options.settings {
        let known = setting.split_once('=').filter(|(name, _)| SETTINGS.contains(name));
        let (name, value) = known.ok_or_else(|| {
            bad_option(format!("an S3 setting is NAME=VALUE, with one of {}", SETTINGS.join(", ")))
        })?;
        builder = builder.with_config(key(name), value);
        basic = basic.with_config(key(name), value);
    }
    let build = |builder: AmazonS3Builder| -> Result<Arc<dyn ObjectStore>> {
        let built =
            builder.build().map_err(|error| bad_option(format!("can't set up S3: {error}")))?;
        Ok(Arc::new(PrefixStore::new(built, prefix.clone())))
    };
    let location = format!("s3://{bucket}/{prefix}");
    let store = Store::from_object_store(build(builder)?, location.trim_end_matches('/'));
    Ok(Store { basic: Some(build(basic.with_disable_bulk_delete(true))?), ..store })
}

fn key(name: &str) -> AmazonS3ConfigKey {
    name.parse().expect("the library has this setting")
}

fn encrypt(mut builder: AmazonS3Builder, options: &StoreOptions) -> Result<AmazonS3Builder> {
    if let Some(kms_key) = &options.kms_key {
        if options.encryption.as_deref() == Some("AES256") {
            return Err(bad_option("a KMS key needs the encryption aws:kms or aws:kms:dsse"));
        }
        builder = builder.with_sse_kms_encryption(kms_key);
    }
    Ok(match &options.encryption {
        Some(kind) => builder.with_config(key("server_side_encryption"), kind),
        None => builder,
    })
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
    options: &StoreOptions,
    region: &str,
    variable: &dyn Fn(&str) -> Option<String>,
) -> AmazonS3Builder {
    let Some(keys) = keys else {
        let amazon = || format!("https://sts.{region}.{}", domain_of(region));
        let token_service =
            configured_endpoint("AWS_ENDPOINT_URL_STS", variable).unwrap_or_else(amazon);
        builder = builder.with_config(AmazonS3ConfigKey::StsEndpoint, token_service);
        for (name, key) in INSTANCE_VARIABLES {
            if let Some(value) = variable(name) {
                builder = builder.with_config(key, value);
            }
        }
        return builder;
    };
    match options.credentials_file.clone() {
        Some(file) => {
            builder.with_credentials(Arc::new(KeyFile::new(file, variable("AWS_PROFILE"), keys)))
        }
        None => builder
            .with_credentials(Arc::new(StaticCredentialProvider::new(AwsCredential::from(keys)))),
    }
}

fn domain_of(region: &str) -> &'static str {
    if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" }
}

/// The precedence is that of AWS's tools: the option, the service's variable, and then that of all services.
fn given_endpoint(
    options: &StoreOptions,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Option<String> {
    let configured = |name| configured_endpoint(name, variable);
    let option = options.endpoint.clone();
    option.or_else(|| configured("AWS_ENDPOINT_URL_S3")).or_else(|| configured("AWS_ENDPOINT_URL"))
}

fn configured_endpoint(name: &str, variable: &dyn Fn(&str) -> Option<String>) -> Option<String> {
    let ignore = variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS");
    let is_ignored = ignore.is_some_and(|value| value.eq_ignore_ascii_case("true"));
    variable(name).filter(|_| !is_ignored)
}

/// The given URL or else Amazon's, with the name of a `hosted` bucket in front of its host.
fn endpoint(given: Option<String>, region: &str, hosted: Option<&str>) -> Result<Url> {
    let domain = domain_of(region);
    let text = given.unwrap_or_else(|| format!("https://s3.{region}.{domain}"));
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.as_str().bytes().all(|c| c.is_ascii_alphanumeric() || b":/.-_[]".contains(&c))
    };
    let mut url = Url::parse(&text).ok().filter(is_plain).ok_or_else(|| {
        bad_option("the S3 endpoint must be like https://HOST:PORT, and contain no credentials")
    })?;
    if let Some(bucket) = hosted {
        let no_name = || bad_option("virtual-hosted addressing needs an endpoint with a host name");
        let host = format!("{bucket}.{}", url.domain().ok_or_else(no_name)?);
        url.set_host(Some(&host)).map_err(|_| no_name())?;
    }
    Ok(url)
}

/// Sets up the HTTP clients. No request has a limit on its whole time.
fn connect(
    builder: AmazonS3Builder,
    options: &StoreOptions,
    is_secure: bool,
    region: String,
) -> Result<AmazonS3Builder> {
    // Fails only if the process has a provider already.
    #[expect(deprecated, reason = "the same provider as in quorate-tls")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let retry_for = options.retry_for.unwrap_or(RETRY_FOR);
    let mut client = ClientOptions::new()
        .with_allow_http(true)
        .with_timeout_disabled()
        .with_connect_timeout(retry_for / 2)
        .with_read_timeout(retry_for);
    let mut authorities = Vec::new();
    if let Some(file) = &options.ca_file {
        let pem = std::fs::read(file)
            .map_err(|error| bad_option(format!("can't read the CA file {file:?}: {error}")))?;
        let invalid = || bad_option(format!("the CA file {file:?} contains no certificate in PEM"));
        let found = Certificate::from_pem_bundle(&pem).ok().filter(|found| !found.is_empty());
        client = found
            .ok_or_else(invalid)?
            .into_iter()
            .fold(client, ClientOptions::with_root_certificate);
        authorities = reqwest::Certificate::from_pem_bundle(&pem).map_err(|_| invalid())?;
    }
    let uploads = || {
        reqwest::Client::builder().http1_only().connect_timeout(retry_for / 2).user_agent("quorate")
    };
    let uploads = match uploads().tls_certs_merge(authorities.clone()).build() {
        Ok(uploads) => uploads,
        Err(_) if is_secure && authorities.is_empty() => {
            return Err(bad_option(
                "can't load this system's certificate authorities. Install the package \
                 ca-certificates, or name the S3 server's authority with --s3-ca (archive.s3_ca)",
            ));
        }
        Err(_) => {
            client = client.with_no_system_certificates(true);
            let built = uploads().tls_certs_only(authorities).build();
            built.map_err(|error| bad_option(format!("can't set up S3: {error}")))?
        }
    };
    Ok(builder.with_client_options(client).with_http_connector(Connector { uploads, region }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_follow_the_region_and_the_addressing_style() {
        for (given, region, hosted, expected) in [
            (None, "eu-west-1", None, Some("https://s3.eu-west-1.amazonaws.com/")),
            (None, "cn-north-1", Some("b"), Some("https://b.s3.cn-north-1.amazonaws.com.cn/")),
            (Some("http://localhost:9"), "auto", Some("b"), Some("http://b.localhost:9/")),
            (Some("http://127.0.0.1:9"), "auto", Some("b"), None),
        ] {
            let url = endpoint(given.map(str::to_owned), region, hosted).ok();
            assert_eq!(url.as_ref().map(Url::as_str), expected);
        }
    }

    #[test]
    fn the_endpoint_has_the_precedence_of_aws_tools() {
        let all = ("AWS_ENDPOINT_URL", "all");
        let s3 = ("AWS_ENDPOINT_URL_S3", "s3");
        let ignore = |value| ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", value);
        for (option, variables, expected) in [
            (None, vec![], None),
            (None, vec![all], Some("all")),
            (None, vec![all, s3], Some("s3")),
            (Some("option"), vec![all, s3], Some("option")),
            (None, vec![all, s3, ignore("false")], Some("s3")),
            (None, vec![all, s3, ignore("True")], None),
            (Some("option"), vec![s3, ignore("true")], Some("option")),
        ] {
            let options =
                StoreOptions { endpoint: option.map(str::to_owned), ..StoreOptions::default() };
            let variable = |name: &str| {
                let found = variables.iter().find(|(known, _)| *known == name);
                found.map(|(_, value)| (*value).to_owned())
            };
            assert_eq!(given_endpoint(&options, &variable).as_deref(), expected, "{variables:?}");
        }
    }

    /// The builder is never built, so nothing is asked for credentials.
    #[test]
    fn the_token_service_follows_its_variable_or_else_the_region() {
        for (given, region, expected) in [
            (None, "eu-west-1", "https://sts.eu-west-1.amazonaws.com"),
            (None, "cn-north-1", "https://sts.cn-north-1.amazonaws.com.cn"),
            (Some("https://localhost:9"), "cn-north-1", "https://localhost:9"),
        ] {
            let variable =
                |name: &str| given.filter(|_| name == "AWS_ENDPOINT_URL_STS").map(str::to_owned);
            let options = StoreOptions::default();
            let builder = authenticate(AmazonS3Builder::new(), None, &options, region, &variable);
            let chosen = builder.get_config_value(&AmazonS3ConfigKey::StsEndpoint);
            assert_eq!(chosen.as_deref(), Some(expected));
        }
    }

    #[test]
    fn the_library_knows_every_setting() {
        assert!(SETTINGS.iter().all(|name| name.parse::<AmazonS3ConfigKey>().is_ok()));
    }
}
