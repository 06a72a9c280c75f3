//! Checks the options of `quorate append` that are about keys.

use std::path::PathBuf;

use quorate_kit::{exit::Failure, input::split::Framing, options::Global};

use crate::args::AppendArgs;

/// Explains `--key`, which is easily taken for the key of the records.
///
/// # Errors
/// It names no file.
pub fn check_key(global: &Global) -> Result<(), Failure> {
    let is_missing = |file: &&PathBuf| matches!(file.try_exists(), Ok(false));
    let Some(key) = global.key.as_ref().filter(is_missing) else { return Ok(()) };
    Err(Failure::usage(format!(
        "--key is the private key of a TLS certificate, and there is no file {}",
        key.display()
    ))
    .advise(
        "to give records a key, use --key-field NAME for JSON documents, --key-separator = for lines \
         such as key=value, or --format json for {\"key\": ..., \"value\": ...}",
    ))
}

/// How the input is divided: `--key-field` implies documents.
///
/// # Errors
/// The options contradict each other.
pub fn framing(args: &AppendArgs) -> Result<Framing, Failure> {
    match args.format {
        Framing::Json if args.key_separator.is_some() => {
            Err(Failure::usage("--key-separator can't be used with --format json")
                .advise("the JSON has the keys; leave out --key-separator"))
        }
        Framing::Documents if args.key_separator.is_some() => {
            Err(Failure::usage("--key-separator can't be used with --format documents")
                .advise("use --key-field NAME"))
        }
        format if args.key_field.is_none() => Ok(format),
        Framing::Lines | Framing::Json | Framing::Documents => Ok(Framing::Documents),
        Framing::Null | Framing::LenPrefixed | Framing::Whole => {
            Err(Failure::usage("--key-field is for JSON documents").advise("leave out --format"))
        }
    }
}
