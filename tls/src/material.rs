//! Certificate, key and authorities from files, accepted as a whole or not at all.

use std::{
    fmt, fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rustls::{
    pki_types::{
        CertificateDer, CertificateRevocationListDer, PrivateKeyDer, UnixTime, pem::PemObject,
    },
    sign::CertifiedKey,
};
use sha2::{Digest, Sha256};

use crate::{
    certificate::Certificate,
    identity::Identity,
    provider,
    trust::{Trust, Usage, explain, is_for, words},
};

/// Far more than any chain of certificates; a wrong path may name a file of any size.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// What is wrong with a node's certificate that is [`Own::unfit_for`] something.
pub const NEEDS_BOTH_USAGES: &str = "a node shows its certificate as a server and as a client, so its extended key \
    usage has to have both serverAuth and clientAuth";

/// The paths of the files, which are all PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Files {
    /// This program's certificate, followed by any intermediate authorities, and its key.
    pub own: Option<(PathBuf, PathBuf)>,
    /// Authorities whose certificates are accepted. Several: the old and the new one of a rotation.
    pub authorities: PathBuf,
    /// Authorities of clients, if they differ.
    pub client_authorities: Option<PathBuf>,
    /// Certificates that were revoked.
    pub revoked: Option<PathBuf>,
}

/// A file can't be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unusable {
    /// Which one.
    pub file: PathBuf,
    /// What is wrong with it, and what to do.
    pub problem: String,
}

impl fmt::Display for Unusable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.file.display(), self.problem)
    }
}

impl std::error::Error for Unusable {}

/// The certificate that this program presents.
pub struct Own {
    /// What the certificate says.
    pub certificate: Certificate,
    /// The earliest expiry in its chain, the authority included; Unix seconds.
    pub ends: i64,
    /// The first use that the certificate does not allow.
    pub unfit_for: Option<Usage>,
    pub(crate) key: Arc<CertifiedKey>,
}

impl Own {
    /// For how long its whole chain is still valid; `None`: something in it has expired.
    #[must_use]
    pub fn valid_for(&self, now: UnixTime) -> Option<Duration> {
        u64::try_from(self.ends).ok()?.checked_sub(now.as_secs()).map(Duration::from_secs)
    }

    /// Whether it is valid for this DNS name or IP address.
    #[must_use]
    pub fn is_for(&self, host: &str) -> bool {
        host.try_into().is_ok_and(|name| is_for(&self.key.cert[0], &name))
    }
}

/// The content of [`Files`], checked to be consistent and valid.
pub struct Material {
    /// `None`: this program presents no certificate.
    pub own: Option<Own>,
    /// Whom it trusts, and what is known of them.
    pub authorities: Vec<Certificate>,
    pub(crate) trust: Arc<Trust>,
    pub(crate) client_trust: Arc<Trust>,
    /// Covers the contents of all files.
    pub(crate) digest: [u8; 32],
}

impl fmt::Debug for Material {
    /// Without the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let own = self.own.as_ref().map(|own| &own.certificate);
        f.debug_struct("Material").field("own", &own).finish_non_exhaustive()
    }
}

/// The bytes of all files.
pub(crate) struct Contents {
    own: Option<(Vec<u8>, Vec<u8>)>,
    authorities: Vec<u8>,
    client_authorities: Option<Vec<u8>>,
    revoked: Option<Vec<u8>>,
}

fn unusable(file: &Path, problem: impl fmt::Display) -> Unusable {
    Unusable { file: file.to_owned(), problem: problem.to_string() }
}

impl Contents {
    pub(crate) fn read(files: &Files) -> Result<Self, Unusable> {
        let optional = |file: &Option<PathBuf>| file.as_deref().map(text_of).transpose();
        Ok(Self {
            own: match &files.own {
                Some((certificate, key)) => Some((text_of(certificate)?, text_of(key)?)),
                None => None,
            },
            authorities: text_of(&files.authorities)?,
            client_authorities: optional(&files.client_authorities)?,
            revoked: optional(&files.revoked)?,
        })
    }

    pub(crate) fn digest(&self) -> [u8; 32] {
        let mut digest = Sha256::new();
        let own = self.own.iter().flat_map(|(certificate, key)| [certificate, key]);
        let optional = self.client_authorities.iter().chain(&self.revoked);
        for part in own.chain([&self.authorities]).chain(optional) {
            digest.update(part.len().to_be_bytes());
            digest.update(part);
        }
        digest.finalize().into()
    }
}

impl Material {
    /// Reads the files.
    ///
    /// # Errors
    /// The first file that can't be used.
    pub fn load(files: &Files, now: UnixTime) -> Result<Self, Unusable> {
        Self::of(files, &Contents::read(files)?, now, Duration::ZERO)
    }

    /// `grace`: for how long after its expiry this program's certificate is used.
    pub(crate) fn of(
        files: &Files,
        contents: &Contents,
        now: UnixTime,
        grace: Duration,
    ) -> Result<Self, Unusable> {
        let revoked = match (&files.revoked, &contents.revoked) {
            (Some(file), Some(text)) => revocations(file, text)?,
            _ => Vec::new(),
        };
        let (trust, authorities) = trust(&files.authorities, &contents.authorities, &revoked)?;
        let trust = Arc::new(trust);
        let client_trust = match (&files.client_authorities, &contents.client_authorities) {
            (Some(file), Some(text)) => Arc::new(self::trust(file, text, &revoked)?.0),
            _ => trust.clone(),
        };
        let own = match (&files.own, &contents.own) {
            (Some(files), Some(texts)) => Some(own(files, texts, &trust, (now, grace))?),
            _ => None,
        };
        Ok(Self { own, authorities, trust, client_trust, digest: contents.digest() })
    }
}

fn bytes_of(file: &Path) -> io::Result<Vec<u8>> {
    // A pipe or a device has no length that could be checked first.
    let mut bytes = Vec::new();
    fs::File::open(file)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(io::Error::other("it is larger than 1 MiB, too large for this kind of file"));
    }
    Ok(bytes)
}

/// A small text file as editors save it: UTF-8, or UTF-16 with a byte order mark.
///
/// # Errors
/// It can't be read, is larger than 1 MiB, or is not such a text.
pub fn plain_text(file: &Path) -> io::Result<String> {
    Ok(quorate_text::decode(&bytes_of(file)?, None)?.into_owned())
}

/// The text of a PEM file, also with any line ends, indented, or without a line end between two blocks.
///
/// # Errors
/// It can't be read, is larger than 1 MiB, or has parts in different encodings.
pub fn text(file: &Path) -> io::Result<String> {
    tidy(&bytes_of(file)?)
}

fn tidy(bytes: &[u8]) -> io::Result<String> {
    // Only the blocks in the first encoding would be found, and a missing revocation list is no error.
    if bytes.contains(&0) && says(bytes, "-----BEGIN ") {
        return Err(io::Error::other(
            "it has zero bytes, so a part of it may be UTF-16; save all of it as UTF-8",
        ));
    }
    let mut text = Vec::new();
    quorate_text::reader(bytes, None)?.read_to_end(&mut text)?;
    // DER has zero bytes too, and gets a message of its own.
    if text.contains(&0) && !text.starts_with(&[0x30]) {
        return Err(io::Error::other(format!("it is not a PEM file: {}", quorate_text::ZERO_BYTE)));
    }
    // Blocks are ASCII. The comments between them, as openssl pkcs12 writes them, have any encoding.
    let lines = text.split(|byte| matches!(byte, b'\r' | b'\n')).flat_map(str::from_utf8);
    let text = lines.collect::<Vec<_>>().join("\n").replace("-----BEGIN ", "\n-----BEGIN ");
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    Ok(lines.flat_map(|line| [line, "\n"]).collect())
}

fn text_of(file: &Path) -> Result<Vec<u8>, Unusable> {
    let bytes = bytes_of(file).map_err(|error| unusable(file, error))?;
    let text = tidy(&bytes).map_err(|error| unusable(file, error))?;
    // Without a block, its first bytes tell what it is.
    Ok(if text.contains("-----BEGIN ") { text.into_bytes() } else { bytes })
}

fn says(text: &[u8], what: &str) -> bool {
    text.windows(what.len()).any(|part| part == what.as_bytes())
}

/// Why a text has none of the blocks that were wanted.
fn nothing(text: &[u8], wanted: &str) -> String {
    if text.starts_with(&[0x30]) {
        return format!(
            "it is in binary form (DER), and has to be text (PEM) with -----BEGIN {wanted}-----; \
             `openssl x509 -inform DER -in FILE -out NEW` converts a certificate, `openssl pkey` a key"
        );
    }
    match text.windows(11).find(|part| part == b"-----BEGIN ") {
        Some(_) => {
            format!("it holds no block -----BEGIN {wanted}-----: is it another file's content?")
        }
        None => format!("it is not a PEM file: there is no line -----BEGIN {wanted}-----"),
    }
}

fn certificates(file: &Path, text: &[u8]) -> Result<Vec<CertificateDer<'static>>, Unusable> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text).collect();
    let found = found.map_err(|why| unusable(file, format!("damaged: {why}")))?;
    if found.is_empty() {
        return Err(unusable(file, nothing(text, "CERTIFICATE")));
    }
    Ok(found)
}

fn revocations(
    file: &Path,
    text: &[u8],
) -> Result<Vec<CertificateRevocationListDer<'static>>, Unusable> {
    let found: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(text).collect();
    let found = found.map_err(|why| unusable(file, format!("damaged: {why}")))?;
    if found.is_empty() {
        return Err(unusable(file, nothing(text, "X509 CRL")));
    }
    Trust::new(&[], &found)
        .map_err(|(at, why)| unusable(file, format!("list {}: {}", at + 1, words(&why))))?;
    Ok(found)
}

fn trust(
    file: &Path,
    text: &[u8],
    revoked: &[CertificateRevocationListDer<'static>],
) -> Result<(Trust, Vec<Certificate>), Unusable> {
    let authorities = certificates(file, text)?;
    let facts: Result<Vec<_>, _> = authorities.iter().map(Certificate::parse).collect();
    let facts = facts.map_err(|why| unusable(file, why))?;
    if let Some(leaf) = facts.iter().find(|certificate| !certificate.is_authority) {
        let problem = format!(
            "the certificate of {:?} is not a CA certificate: it can't have issued others",
            leaf.subject
        );
        return Err(unusable(file, problem));
    }
    let trust = Trust::new(&authorities, revoked)
        .map_err(|(at, why)| unusable(file, format!("certificate {}: {}", at + 1, words(&why))))?;
    Ok((trust, facts))
}

fn own(
    (certificate_file, key_file): &(PathBuf, PathBuf),
    (certificate, key): &(Vec<u8>, Vec<u8>),
    trust: &Trust,
    (now, grace): (UnixTime, Duration),
) -> Result<Own, Unusable> {
    let chain = certificates(certificate_file, certificate)?;
    if says(key, "ENCRYPTED") {
        let problem = "the key is protected by a passphrase, which is not supported; \
                       `openssl pkey -in FILE -out NEW` removes it";
        return Err(unusable(key_file, problem));
    }
    let parsed = PrivateKeyDer::from_pem_slice(key)
        .map_err(|_| unusable(key_file, nothing(key, "PRIVATE KEY")))?;
    let leaf = Certificate::parse(&chain[0]).map_err(|why| unusable(certificate_file, why))?;
    let (first, others) = chain.split_first().expect("there is a certificate");
    // It is presented as both server and client, but authorities often allow only one of these uses.
    let verify = |usage| trust.verify((first, others), usage, now, grace);
    let (accepted, unfit_for) = match (verify(Usage::Server), verify(Usage::Client)) {
        (Ok(accepted), client) => (accepted, client.err().map(|_| Usage::Client)),
        (Err(_), Ok(accepted)) => (accepted, Some(Usage::Server)),
        (Err(server), Err(client)) => {
            let is_client = matches!(leaf.identity, Some(Identity::Client { .. }));
            let has_expired = u64::try_from(leaf.not_after).is_ok_and(|end| end < now.as_secs());
            let advice = if has_expired && leaf.identity.is_some() {
                ". On the machine that has the authority's key, `quorate cert renew FILE` renews it"
            } else {
                ""
            };
            let problem = format!(
                "the certificate of {:?} would be refused: {}. It was issued by {:?} and is valid \
                 from {} to {}{advice}",
                leaf.subject,
                explain(if is_client { &client } else { &server }),
                leaf.issuer,
                date(leaf.not_before),
                date(leaf.not_after),
            );
            return Err(unusable(certificate_file, problem));
        }
    };
    let key = CertifiedKey::from_der(chain, parsed, &provider()).map_err(|why| match why {
        rustls::Error::InconsistentKeys(_) => {
            let subject = &leaf.subject;
            unusable(key_file, format!("it is not the key of the certificate of {subject:?}"))
        }
        _ => unusable(
            key_file,
            "the key is damaged, or of a kind that is not supported. Use P-256, P-384, Ed25519, or RSA of 2048 to 4096 bits",
        ),
    })?;
    Ok(Own { certificate: leaf, ends: accepted.ends, unfit_for, key: Arc::new(key) })
}

/// A human-readable time.
#[must_use]
pub fn date(unix_seconds: i64) -> String {
    let format = time::macros::format_description!("[year]-[month]-[day] [hour]:[minute] UTC");
    time::OffsetDateTime::from_unix_timestamp(unix_seconds)
        .ok()
        .and_then(|moment| moment.format(format).ok())
        .unwrap_or_else(|| format!("{unix_seconds} s"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_found_however_they_were_saved_and_put_together() {
        const BLOCK: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        let wide = |order: fn(u16) -> [u8; 2]| -> Vec<u8> {
            format!("\u{feff}{BLOCK}").encode_utf16().flat_map(order).collect()
        };
        let texts = [
            BLOCK.trim_end().to_owned(),
            BLOCK.replace('\n', "\r\n  "),
            BLOCK.replace('\n', "\r"),
            format!("\u{feff}{BLOCK}"),
        ];
        let blocks = |bytes: &[u8]| {
            CertificateDer::pem_slice_iter(tidy(bytes).unwrap().as_bytes()).flatten().count()
        };
        for first in &texts {
            for second in &texts {
                assert_eq!(
                    blocks(format!("{first}{second}").as_bytes()),
                    2,
                    "{first:?} {second:?}"
                );
            }
        }
        let commented = [&b"friendlyName: caf\xe9\n"[..], BLOCK.as_bytes()].concat();
        for saved in [wide(u16::to_le_bytes), wide(u16::to_be_bytes), commented] {
            assert_eq!(tidy(&saved).unwrap(), BLOCK);
        }
        let unmarked = tidy(&wide(u16::to_le_bytes)[2..]).unwrap_err().to_string();
        assert!(unmarked.contains("without a byte order mark"), "{unmarked}");
        for mixed in
            [[wide(u16::to_le_bytes), BLOCK.into()], [BLOCK.into(), wide(u16::to_le_bytes)]]
        {
            assert!(tidy(&mixed.concat()).unwrap_err().to_string().contains("UTF-16"));
        }
    }
}
