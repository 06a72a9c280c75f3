//! The profile: which cluster `quorate` talks to, and as whom. Options and the environment win over it.
//!
//! - `members`: the nodes that have joined since the profile was written.

mod members;

use std::{
    env, io,
    path::{Path, PathBuf},
};

use serde::Deserialize;

pub use self::members::Members;
use crate::{exit::Failure, options::Global, sdk, shell};

/// Below the home directory.
const DEFAULT: &str = ".config/quorate/profile.toml";

/// The file's content. Relative paths are relative to the file's directory.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Profile {
    #[serde(default)]
    endpoints: Vec<String>,
    ca: Option<PathBuf>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    token_file: Option<PathBuf>,
    /// The profiles of linked sites.
    #[serde(default)]
    other_sites: Vec<PathBuf>,
}

/// Adds the profile's settings where neither an option nor the environment has given any. If the
/// endpoints are the profile's, returns its members too.
///
/// # Errors
/// The profile can't be used, or a certificate has no key.
pub fn complete(mut global: Global) -> Result<(Global, Option<Members>), Failure> {
    let mut members = None;
    let file = match &global.profile {
        Some(file) => Some((file.clone(), true)),
        None => default_file().map(|file| (file, false)),
    };
    if let Some((file, required)) = file
        && let Some(profile) = read(&file, required)?
    {
        let has_endpoints = global.given_endpoints.is_none() && !profile.endpoints.is_empty();
        add(&mut global, profile, &file)?;
        members = has_endpoints.then(|| Members::of(&file, &global));
    }
    match (&global.certificate, &global.key) {
        (Some(certificate), None) => Err(Failure::usage(format!(
            "the key of the certificate {} is missing",
            certificate.display()
        ))
        .advise("name it with --tls-key")),
        (None, Some(key)) => {
            Err(Failure::usage(format!("the certificate of the key {} is missing", key.display()))
                .advise("name it with --certificate"))
        }
        _ => Ok((global, members)),
    }
}

/// The options for the site of another profile.
/// Starts from empty options, so that this site's credentials are never sent to the other.
///
/// # Errors
/// The profile can't be used, or has no endpoints.
pub async fn other_site(from: &Path, here: &Global) -> Result<Global, Failure> {
    let (other, members) = complete(Global {
        given_endpoints: None,
        ca: None,
        certificate: None,
        key: None,
        token_file: None,
        profile: Some(from.to_owned()),
        zone: here.zone.clone(),
        output: here.output,
        given_timeout: here.given_timeout,
        color: here.color,
        other_sites: Default::default(),
        allow_previous_release: here.allow_previous_release,
        names_topics: here.names_topics,
    })?;
    let no_endpoints = || Failure::refused(format!("{} has no endpoints", from.display()));
    Ok(members.ok_or_else(no_endpoints)?.complete(&other, false).await)
}

/// The profile that leads to the cluster of these completed options, as a word for `--from` in a
/// printed command. If none does, it is a placeholder.
#[must_use]
pub fn word_for(global: &Global) -> String {
    let leads_there = |file: &PathBuf| {
        let Ok(Some(profile)) = read(file, false) else { return false };
        let used = global.endpoints();
        let is_used = |own: &String| used.iter().any(|url| sdk::short(url) == sdk::short(own));
        profile.endpoints.iter().any(is_used)
    };
    let file = global.profile.clone().or_else(default_file).filter(leads_there);
    file.map_or_else(|| "PROFILE".to_owned(), |file| shell::path(&file))
}

/// The profile that is used without `--profile`, if it exists.
pub(crate) fn default_file() -> Option<PathBuf> {
    env::var_os("HOME").map(|home| Path::new(&home).join(DEFAULT))
}

/// No shell has expanded a `~/` in a file.
fn expand_home(path: PathBuf) -> PathBuf {
    match (path.strip_prefix("~"), env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => path,
    }
}

fn add(global: &mut Global, profile: Profile, file: &Path) -> Result<(), Failure> {
    let dir = file.parent().unwrap_or(Path::new("."));
    let from_dir = |path: Option<PathBuf>| path.map(|path| dir.join(expand_home(path)));
    if global.given_endpoints.is_none() && !profile.endpoints.is_empty() {
        let endpoints = profile.endpoints.join(",").parse();
        let endpoints = endpoints
            .map_err(|why| Failure::refused(format!("{}: endpoints: {why}", file.display())))?;
        global.given_endpoints = Some(endpoints);
        if global.other_sites.profiles.is_empty() {
            let has_own = profile.certificate.is_some() || profile.token_file.is_some();
            global.other_sites.replace_credentials = has_own && global.has_credentials();
            let files = profile.other_sites.into_iter().map(|path| dir.join(expand_home(path)));
            global.other_sites.profiles = files.collect();
        }
    }
    // A certificate and its key come from the same place.
    if global.certificate.is_none() && global.key.is_none() {
        (global.certificate, global.key) = (from_dir(profile.certificate), from_dir(profile.key));
    }
    global.ca = global.ca.take().or_else(|| from_dir(profile.ca));
    global.token_file = global.token_file.take().or_else(|| from_dir(profile.token_file));
    Ok(())
}

fn read(file: &Path, required: bool) -> Result<Option<Profile>, Failure> {
    let text = match quorate_tls::material::plain_text(file) {
        Ok(text) => text,
        Err(why) if why.kind() == io::ErrorKind::NotFound && !required => return Ok(None),
        Err(why) => {
            return Err(Failure::refused(format!(
                "can't read the profile {}: {why}",
                file.display()
            ))
            .advise("choose another with --profile"));
        }
    };
    toml::from_str(&text).map(Some).map_err(|why| {
        let line = why.span().map(|span| 1 + text[..span.start].matches('\n').count());
        let line = line.map(|line| format!(", line {line}")).unwrap_or_default();
        Failure::refused(format!("the profile {}{line}: {}", file.display(), why.message()))
            .advise("its settings are endpoints, ca, certificate, key, token_file and other_sites")
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn completed(profile: &str, args: &str) -> Result<Global, Failure> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("profile.toml");
        fs::write(&file, profile).unwrap();
        let line = format!("--profile {} {args}", file.display());
        complete(Global::parsed(&line)).map(|(global, _)| global)
    }

    const WHOLE: &str = "endpoints = [\"a:1\", \"b:2\"]\nca = \"ca.pem\"\ntoken_file = \"/t\"\n\
                         certificate = \"own.pem\"\nkey = \"own.key\"\n";

    #[test]
    fn options_win_over_the_profile() {
        let global = completed(WHOLE, "").unwrap();
        assert_eq!(global.endpoints(), ["https://a:1", "https://b:2"]);
        let ca = global.ca.unwrap();
        assert!(ca.is_absolute() && ca.ends_with("ca.pem"));
        assert_eq!(global.token_file.as_deref(), Some(Path::new("/t")));

        let args = "--endpoints http://c:3 --ca x --certificate y --key z --token-file t";
        let global = completed(WHOLE, args).unwrap();
        assert_eq!(global.endpoints(), ["http://c:3"]);
        let paths = [global.ca, global.certificate, global.key, global.token_file];
        assert_eq!(paths.map(Option::unwrap), ["x", "y", "z", "t"].map(PathBuf::from));
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (profile, args, why) in [
            ("ca = \"x\"\ntoken = \"y\"\n", "", "profile.toml, line 2: unknown field `token`"),
            ("endpoints = [\"a\"]", "", "endpoints: \"a\" is not an address"),
            ("certificate = \"x\"", "", "the key of the certificate"),
            (WHOLE, "--key z", "the certificate of the key z is missing"),
        ] {
            let failure = completed(profile, args).unwrap_err();
            assert!(failure.what.contains(why), "{}", failure.what);
        }
        let missing = Global::parsed("--profile /nowhere/profile.toml");
        assert!(complete(missing).unwrap_err().what.contains("/nowhere/profile.toml"));
    }
}
