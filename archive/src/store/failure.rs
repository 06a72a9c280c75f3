//! From the failures of stores to our errors.

use std::{error::Error as StdError, io, iter};

use object_store::client::HttpError;

use super::http::Rejection;
use crate::Error;

type Cause = dyn StdError + 'static;

pub(crate) fn is_missing_object(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::NotFound { .. })
        && !error.to_string().contains("<Code>NoSuchBucket<")
}

/// What a server has answered. The library offers that only as text. Its body may repeat the request
/// with the session token, so nothing else is kept.
struct Answer {
    status: u16,
    code: String,
    /// The bucket's region, if the server names it.
    region: String,
}

fn causes(error: &Cause) -> impl Iterator<Item = &Cause> {
    iter::successors(Some(error), |&cause| cause.source())
}

impl Answer {
    fn of(error: &Cause) -> Option<Self> {
        let known = |status, code: &str, region: &str| {
            Some(Self { status, code: code.to_owned(), region: region.to_owned() })
        };
        match causes(error).find_map(|cause| cause.downcast_ref::<Rejection>()) {
            Some(Rejection::NotImplemented) => return known(501, "NotImplemented", ""),
            Some(Rejection::OtherRegion(region)) => return known(301, "", region),
            None => {}
        }
        let text = error.to_string();
        if text.contains("redirect without LOCATION") {
            return known(301, "", "");
        }
        let (_, answer) = text.split_once("status code: ")?;
        let status = answer.get(..3).and_then(|digits| digits.parse().ok()).unwrap_or(0);
        let word = |tag: &str| -> String {
            let rest = answer.split_once(tag).map_or("", |(_, rest)| rest);
            rest.chars()
                .take_while(|&c| c.is_ascii_alphanumeric() || ".-".contains(c))
                .take(64)
                .collect()
        };
        Some(Self { status, code: word("<Code>"), region: word("<Region>") })
    }
}

pub(super) fn status(error: &Cause) -> Option<u16> {
    Answer::of(error).map(|answer| answer.status)
}

/// Whether the server may have refused a header that it doesn't know.
pub(super) fn may_be_unsupported(error: &Cause) -> bool {
    Answer::of(error)
        .is_some_and(|answer| matches!(answer.status, 400 | 501) && answer.code != "RequestTimeout")
}

/// Whether a creation has collided with another request, which may have failed too.
pub(super) fn is_conflict(error: &Cause) -> bool {
    Answer::of(error).is_some_and(|answer| {
        matches!(answer.code.as_str(), "ConditionalRequestConflict" | "OperationAborted")
    })
}

/// Like [`classify`], for an upload on the condition that the object is absent.
pub(super) fn of_creation(location: &str, error: &Cause) -> Error {
    let is_unknown = Answer::of(error)
        .is_some_and(|answer| answer.status == 501 || answer.code == "NotImplemented");
    match classify(location, error) {
        Error::Failed { location, detail } if is_unknown => Error::NotAtomic { location, detail },
        error => error,
    }
}

pub(crate) fn classify(location: &str, error: &Cause) -> Error {
    let location = location.to_owned();
    if let Some(answer) = Answer::of(error) {
        return from_answer(location, &answer);
    }
    let root = causes(error).last().unwrap_or(error).to_string();
    let detail: String = root.chars().take_while(|&c| c != '<' && !c.is_control()).collect();
    if detail.contains("invalid peer certificate") {
        let advice = match detail.contains("UnknownIssuer") || detail.contains("BadSignature") {
            true => "Name the authority of the server's certificate with --s3-ca (archive.s3_ca)",
            false => "Check the endpoint's name, the server's certificate, --s3-ca and the clock",
        };
        return Error::Unusable { location, detail, advice };
    }
    if causes(error).any(|cause| cause.is::<HttpError>()) {
        return Error::Unreachable { location, detail };
    }
    if matches!(error.downcast_ref(), Some(object_store::Error::NotImplemented { .. })) {
        return Error::NotAtomic { location, detail };
    }
    match causes(error).find_map(|cause| cause.downcast_ref::<io::Error>()).map(io::Error::kind) {
        Some(io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
            Error::Full { location, detail }
        }
        Some(io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem) => {
            Error::Denied { location, detail }
        }
        // A file system without hard links.
        Some(io::ErrorKind::Unsupported) => Error::NotAtomic { location, detail },
        _ => Error::Failed { location, detail },
    }
}

/// For the refusals that look like a lack of permission, but have another cause.
fn advice_for(code: &str) -> Option<&'static str> {
    Some(match code {
        "InvalidObjectState" => {
            "An object is in a cold storage class, such as Glacier. Restore the archive's objects \
             in the bucket, and exclude them from its lifecycle rules"
        }
        "RequestTimeTooSkewed" | "RequestExpired" => {
            "This machine's clock differs too much from the server's. Correct the wrong one"
        }
        "SecondLevelDomainForbidden" | "PathStyleDomainForbidden" => {
            "The server needs --s3-virtual-hosted (archive.s3_virtual_hosted)"
        }
        "KMS.ThrottlingException" => return None,
        _ if code.starts_with("KMS.") => {
            "Check that the KMS key is enabled, and allows kms:GenerateDataKey and kms:Decrypt"
        }
        _ => return None,
    })
}

fn from_answer(location: String, answer: &Answer) -> Error {
    let status = answer.status;
    let code = answer.code.as_str();
    let detail = format!("HTTP {status} {code}").trim_end().to_owned();
    if let Some(advice) = advice_for(code) {
        return Error::Unusable { location, detail, advice };
    }
    match (status, code) {
        (_, "NoSuchBucket") => Error::NoBucket { location },
        _ if status == 507 || code.contains("Quota") || code.contains("StorageFull") => {
            Error::Full { location, detail }
        }
        (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => Error::Denied { location, detail },
        (301, _) | (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
            let option = format!("--s3-region {}", answer.region);
            let problem = format!(
                "{location} is in another region. Use {} (archive.s3_region), and that region's \
                 endpoint if you name one",
                option.trim_end()
            );
            Error::BadOption { problem }
        }
        (429 | 502..=504, _) => Error::Unreachable { location, detail },
        _ => Error::Failed { location, detail },
    }
}
