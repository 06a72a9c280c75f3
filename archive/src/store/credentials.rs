//! Static keys for S3. No message quotes anything from them.

use std::{collections::BTreeMap, fs::File, io::Read, path::Path};

/// Far above any real file; it keeps a wrong path from filling the memory.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Has no `Debug`, so that it can't end up in a log.
pub(crate) struct Keys {
    pub(crate) id: String,
    pub(crate) secret: String,
    pub(crate) token: Option<String>,
    /// The region that a file names next to the keys.
    pub(crate) region: Option<String>,
}

impl Keys {
    pub(crate) fn from_settings(setting: &dyn Fn(&str) -> Option<String>) -> Result<Self, String> {
        let optional = |name: &str| match setting(name).as_deref().map(str::trim) {
            None | Some("") => Ok(None),
            Some(value) if value.bytes().all(|c| c.is_ascii_graphic()) => Ok(Some(value.into())),
            Some(_) => Err(format!("{name} contains a space or an invalid character")),
        };
        let required = |name: &str| optional(name)?.ok_or_else(|| format!("{name} is not set"));
        Ok(Self {
            id: required("AWS_ACCESS_KEY_ID")?,
            secret: required("AWS_SECRET_ACCESS_KEY")?,
            token: optional("AWS_SESSION_TOKEN")?,
            region: None,
        })
    }

    pub(crate) fn from_file(path: &Path, profile: Option<&str>) -> Result<Self, String> {
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes))
            .map_err(|error| format!("can't read {path:?}: {error}"))?;
        Self::parse(&bytes, profile).map_err(|problem| format!("in {path:?}, {problem}"))
    }

    /// Reads an ini file, assignments as for a shell, or the CSV file that AWS offers for a new key.
    /// Without a `profile`, it takes the only one, or else `default`.
    pub(crate) fn parse(bytes: &[u8], profile: Option<&str>) -> Result<Self, String> {
        let text = quorate_text::decode(bytes, None).map_err(|error| error.to_string())?;
        if let Some(keys) = b",;\t".iter().find_map(|delimiter| Self::from_csv(&text, *delimiter)) {
            return keys;
        }
        let mut profiles: BTreeMap<&str, BTreeMap<String, &str>> = BTreeMap::new();
        let mut section = "default";
        for line in text.split(['\r', '\n']).map(str::trim) {
            if line.starts_with(['#', ';']) {
                continue;
            }
            if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                section = name.trim().trim_start_matches("profile ").trim();
            } else if let Some((name, value)) = line.split_once('=') {
                let name = name.trim_start_matches("export ").trim().to_ascii_uppercase();
                profiles.entry(section).or_default().insert(name, unquote(value.trim()));
            }
        }
        if profiles.is_empty() {
            return Err("there are no keys in a known format: use the ini format of \
                        ~/.aws/credentials, or the CSV file that AWS offers for a new key"
                .to_owned());
        }
        let only = profiles.keys().next().copied().filter(|_| profiles.len() == 1);
        let name = profile.or(only).unwrap_or("default");
        let settings = profiles.get(name).ok_or_else(|| {
            format!("the profile {name:?} has no keys (AWS_PROFILE chooses another)")
        })?;
        let setting = |name: &str| settings.get(name).map(|&value| value.to_owned());
        let regions = ["REGION", "AWS_REGION", "AWS_DEFAULT_REGION"].map(setting);
        let region = regions.into_iter().flatten().find(|region| !region.is_empty());
        Ok(Self { region, ..Self::from_settings(&setting)? })
    }

    /// `None` unless the first row names the columns of both keys.
    fn from_csv(text: &str, delimiter: u8) -> Option<Result<Self, String>> {
        let mut reader = csv::ReaderBuilder::new()
            .delimiter(delimiter)
            .flexible(true)
            .trim(csv::Trim::All)
            .from_reader(text.as_bytes());
        let names = reader.headers().ok()?;
        let column = |wanted: &str| names.iter().position(|name| name.eq_ignore_ascii_case(wanted));
        let id = column("Access key ID")?;
        let secret = column("Secret access key")?;
        let mut rows = reader.records().collect::<Result<Vec<_>, _>>().ok()?;
        rows.retain(|row| row.iter().any(|cell| !cell.is_empty()));
        let [row] = &rows[..] else {
            return Some(Err(format!("the CSV must have one row of keys, but has {}", rows.len())));
        };
        Some(Self::from_settings(&|name| match name {
            "AWS_ACCESS_KEY_ID" => row.get(id).map(str::to_owned),
            "AWS_SECRET_ACCESS_KEY" => row.get(secret).map(str::to_owned),
            _ => None,
        }))
    }
}

/// A value without its quotes, or a comment after it.
fn unquote(value: &str) -> &str {
    let quoted = |quote: char| Some(value.strip_prefix(quote)?.split_once(quote)?.0);
    let commented = || {
        let (value, rest) = value.split_once(char::is_whitespace)?;
        rest.trim_start().starts_with(['#', ';']).then_some(value)
    };
    quoted('"').or_else(|| quoted('\'')).or_else(commented).unwrap_or(value)
}
