//! From a location and options to a store.

use std::{path::PathBuf, sync::Arc};

use object_store::{local::LocalFileSystem, path::Path, prefix::PrefixStore};

use super::{Store, StoreOptions, bucket};
use crate::{Error, Result};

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
            Location::Bucket(name, prefix) => bucket::open(name, &prefix, options, variable),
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

pub(super) fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c))
}
