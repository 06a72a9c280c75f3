//! The options that say how to reach a store, and the store's errors as messages for people.

use std::{collections::BTreeSet, path::PathBuf};

use clap::{Args, builder::BoolishValueParser};
use quorate_archive::{Archive, Error, Store, StoreOptions};
use quorate_kit::{exit::Failure, output::records::escaped, shell};
use quorate_proto::patterns;

/// How to reach an S3 bucket. A folder needs none of this.
#[derive(Clone, Debug, Default, Args)]
pub struct StoreArgs {
    /// The URL of an S3-compatible server [default: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, or
    /// Amazon S3]
    #[arg(long, value_name = "URL", help_heading = "S3 options")]
    #[arg(env = "QUORATE_ARCHIVE_S3_ENDPOINT", hide_env_values = true)]
    pub s3_endpoint: Option<String>,
    /// The bucket's region [default: AWS_REGION, AWS_DEFAULT_REGION, the credentials file's, or
    /// us-east-1]
    #[arg(long, value_name = "NAME", help_heading = "S3 options")]
    #[arg(env = "QUORATE_ARCHIVE_S3_REGION")]
    pub s3_region: Option<String>,
    /// Verify the server's certificate against the authorities in this PEM file
    #[arg(long, value_name = "FILE", help_heading = "S3 options")]
    #[arg(env = "QUORATE_ARCHIVE_S3_CA")]
    pub s3_ca: Option<PathBuf>,
    /// Read the keys from a file like ~/.aws/credentials, or from the CSV file that AWS offers
    /// [default: the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY]
    #[arg(long, value_name = "FILE", help_heading = "S3 options")]
    #[arg(env = "QUORATE_ARCHIVE_S3_CREDENTIALS", hide_env_values = true)]
    pub s3_credentials: Option<PathBuf>,
    /// Get the keys from the cloud's metadata service
    #[arg(long, help_heading = "S3 options", value_parser = BoolishValueParser::new())]
    #[arg(env = "QUORATE_ARCHIVE_S3_INSTANCE_CREDENTIALS")]
    pub s3_instance_credentials: bool,
    /// Address the bucket as BUCKET.HOST instead of HOST/BUCKET
    #[arg(long, help_heading = "S3 options", value_parser = BoolishValueParser::new())]
    #[arg(env = "QUORATE_ARCHIVE_S3_VIRTUAL_HOSTED")]
    pub s3_virtual_hosted: bool,
    /// Ask the server to encrypt uploads in this way [default: the bucket's setting]
    #[arg(long, value_name = "KIND", help_heading = "S3 options", env = "QUORATE_ARCHIVE_S3_SSE")]
    #[arg(value_parser = ["AES256", "aws:kms", "aws:kms:dsse"])]
    pub s3_sse: Option<String>,
    /// The KMS key for uploads; implies --s3-sse aws:kms
    #[arg(long, value_name = "ID", help_heading = "S3 options")]
    #[arg(env = "QUORATE_ARCHIVE_S3_SSE_KMS_KEY")]
    pub s3_sse_kms_key: Option<String>,
    /// For unusual servers: checksum_algorithm=crc64nvme, or true for disable_bulk_delete,
    /// request_payer, sse_bucket_key_enabled or unsigned_payload; can be repeated
    #[arg(long, value_name = "NAME=VALUE", help_heading = "S3 options", hide_short_help = true)]
    pub s3_setting: Vec<String>,
}

impl StoreArgs {
    /// The options in the form that the store takes.
    #[must_use]
    pub fn options(&self) -> StoreOptions {
        StoreOptions {
            endpoint: self.s3_endpoint.clone(),
            region: self.s3_region.clone(),
            ca_file: self.s3_ca.clone(),
            credentials_file: self.s3_credentials.clone(),
            instance_credentials: self.s3_instance_credentials,
            virtual_hosted: self.s3_virtual_hosted,
            encryption: self.s3_sse.clone(),
            kms_key: self.s3_sse_kms_key.clone(),
            settings: self.s3_setting.clone(),
            ..StoreOptions::default()
        }
    }

    /// The store at `url`. It is not contacted yet.
    ///
    /// # Errors
    /// The URL or an option is invalid, or there are no credentials.
    pub fn store(&self, url: &str) -> Result<Store, Failure> {
        Store::new(url, &self.options()).map_err(failure)
    }

    /// Opens the existing archive at `url`.
    ///
    /// # Errors
    /// As [`Self::store`], or the store can't be read, or it has no archive there.
    pub async fn open(&self, url: &str) -> Result<Archive, Failure> {
        Archive::open(self.store(url)?).await.map_err(failure)
    }

    /// The options as words of a command line.
    #[must_use]
    pub fn words(&self) -> Vec<String> {
        let file = |file: &Option<PathBuf>| file.as_ref().map(|file| file.display().to_string());
        let values = [
            ("--s3-endpoint", self.s3_endpoint.clone()),
            ("--s3-region", self.s3_region.clone()),
            ("--s3-ca", file(&self.s3_ca)),
            ("--s3-credentials", file(&self.s3_credentials)),
            ("--s3-sse", self.s3_sse.clone()),
            ("--s3-sse-kms-key", self.s3_sse_kms_key.clone()),
        ];
        let settings =
            self.s3_setting.iter().map(|setting| ("--s3-setting", Some(setting.clone())));
        let pairs = values
            .into_iter()
            .chain(settings)
            .filter_map(|(name, value)| Some([name.to_owned(), value?]));
        let flag = self.s3_instance_credentials.then(|| "--s3-instance-credentials".to_owned());
        let hosted = self.s3_virtual_hosted.then(|| "--s3-virtual-hosted".to_owned());
        pairs.flatten().chain(flag).chain(hosted).collect()
    }

    /// `quorate archive SUBCOMMAND` for an archive in this store, for people to copy.
    pub(crate) fn command(&self, subcommand: &str, archive: &Archive) -> String {
        let words = ["quorate", "archive", subcommand, archive.location()].map(str::to_owned);
        shell::command(words.into_iter().chain(self.words()))
    }

    /// The `quorate archive run` that continues an archive in this store, as a part of a sentence.
    pub(crate) fn run_command(&self, archive: &Archive, tokens: bool) -> String {
        self.run_with(archive, &archive.manifest().patterns, tokens)
    }

    /// Names the `topics` that an archive covers in part, and the command that extends it.
    pub(crate) fn partial_failure(
        &self,
        archive: &Archive,
        topics: &BTreeSet<String>,
        tokens: bool,
    ) -> Option<Failure> {
        let names = topics.iter().cloned().reduce(|all, next| format!("{all}, {next}"))?;
        let what = printable(&format!("the archive covers only some partitions of {names}"));
        let run = self.run_with(
            archive,
            &patterns::extended(&archive.manifest().patterns, topics),
            tokens,
        );
        Some(Failure::refused(what).advise(format!(
            "to extend it permanently, start the archiver with these patterns: {run}"
        )))
    }

    fn run_with(&self, archive: &Archive, patterns: &[String], tokens: bool) -> String {
        at_its_cluster(archive, &self.run_arguments(archive, patterns, tokens))
    }

    /// What follows `quorate` in the command that continues an archive with these patterns.
    pub(crate) fn run_arguments(
        &self,
        archive: &Archive,
        patterns: &[String],
        tokens: bool,
    ) -> String {
        let words = ["archive", "run", "--to", archive.location()].map(str::to_owned);
        let logs = patterns.iter().map(|pattern| format!("--logs={pattern}"));
        let excluded = archive.manifest().excluded.iter();
        let logs = logs.chain(excluded.map(|pattern| format!("--exclude={pattern}")));
        let tokens = tokens.then(|| "--tokens".to_owned());
        shell::command(words.into_iter().chain(logs).chain(self.words()).chain(tokens))
    }
}

/// Whether the archiver ran with `--tokens`. A chain's first round stands in for a damaged last one.
pub(crate) async fn has_tokens(archive: &Archive) -> Result<bool, Failure> {
    let chains = archive.chains().await.map_err(failure)?;
    for chain in chains.iter().rev().filter(|chain| chain.last_round > 0) {
        for round in [chain.last_round, 1] {
            match archive.point(chain.number, round).await {
                Ok(point) => return Ok(point.header().has_tokens),
                Err(Error::Damaged(_) | Error::NoSuchRound { .. }) => {}
                Err(error) => return Err(failure(error)),
            }
        }
    }
    Ok(false)
}

/// A command for the cluster of an archive, which records only that cluster's id. The cluster in
/// the global options may be any other.
pub(crate) fn at_its_cluster(archive: &Archive, arguments: &str) -> String {
    printable(&format!(
        "`quorate --profile FILE --no-env {arguments}` (with the profile of cluster {})",
        archive.manifest().cluster_id
    ))
}

/// An error of an archive or its store as the failure of a command. The message includes the advice.
#[must_use]
pub fn failure(error: Error) -> Failure {
    let what = printable(&error.to_string());
    match error {
        Error::BadLocation { .. } | Error::BadOption { .. } => Failure::usage(what),
        _ => Failure::refused(what),
    }
}

/// Text from a store, without anything that a terminal would interpret.
pub(crate) fn printable(text: &str) -> String {
    if text.contains(char::is_control) { escaped(text.as_bytes()) } else { text.to_owned() }
}
