//! From the failures of stores to our errors.

use std::{error::Error as StdError, io, iter};

use object_store::client::HttpError;

use crate::Error;

type Cause = dyn StdError + 'static;

pub(crate) fn is_missing_object(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::NotFound { .. })
        && !error.to_string().contains("<Code>NoSuchBucket<")
}

pub(crate) fn classify(location: &str, error: &Cause) -> Error {
    let location = location.to_owned();
    let text = error.to_string();
    // The library offers the answer only as text. Its body may repeat the request with the session
    // token, so nothing but the code is kept.
    if let Some((_, answer)) = text.split_once("status code: ") {
        let status = answer.get(..3).and_then(|digits| digits.parse().ok()).unwrap_or(0);
        let code = answer.split_once("<Code>").map_or("", |(_, rest)| rest);
        let code: String = code.chars().take_while(char::is_ascii_alphanumeric).take(64).collect();
        return from_answer(location, status, &code);
    }
    let causes = || iter::successors(Some(error), |&cause| cause.source());
    let root = causes().last().unwrap_or(error).to_string();
    let detail: String = root.chars().take_while(|&c| c != '<' && !c.is_control()).collect();
    if causes().any(|cause| cause.is::<HttpError>()) {
        return Error::Unreachable { location, detail };
    }
    if matches!(error.downcast_ref(), Some(object_store::Error::NotImplemented { .. })) {
        return Error::NotAtomic { location, detail };
    }
    match causes().find_map(|cause| cause.downcast_ref::<io::Error>()).map(io::Error::kind) {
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

fn from_answer(location: String, status: u16, code: &str) -> Error {
    let detail = format!("HTTP {status} {code}").trim_end().to_owned();
    match (status, code) {
        (_, "NoSuchBucket") => Error::NoBucket { location },
        _ if status == 507 || code.contains("Quota") || code.contains("StorageFull") => {
            Error::Full { location, detail }
        }
        (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => Error::Denied { location, detail },
        (_, "AuthorizationHeaderMalformed") => Error::BadOption {
            problem: format!("{location} refuses the signature ({detail}). Check the region"),
        },
        (501, _) => Error::NotAtomic { location, detail },
        (502..=504, _) => Error::Unreachable { location, detail },
        _ => Error::Failed { location, detail },
    }
}
