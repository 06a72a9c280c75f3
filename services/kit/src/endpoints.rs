//! A list of endpoints as text, with its abbreviations.

/// The default: the cluster that `cluster/quickstart.sh` starts.
pub const DEFAULT: &str = "127.0.0.1:7101,7102,7103";

/// At least one endpoint, in the order given. Each has a host and a port, and `http://` or `https://` if
/// that was given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoints {
    all: Vec<String>,
    pub(crate) remembered: Remembered,
}

/// The endpoints that a cluster has advertised, as opposed to those that the user gave.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Remembered {
    pub urls: Vec<String>,
    /// The [mark](quorate_proto::cluster) of that cluster, if it is known.
    pub cluster: Option<String>,
}

impl Endpoints {
    /// All of them as URLs. `tls`: those without `http://` or `https://` speak TLS.
    #[must_use]
    pub fn urls(&self, tls: bool) -> Vec<String> {
        let scheme = if tls { "https" } else { "http" };
        let url = |endpoint: &String| match endpoint.contains("://") {
            true => endpoint.clone(),
            false => format!("{scheme}://{endpoint}"),
        };
        self.all.iter().map(url).collect()
    }
}

impl std::fmt::Display for Endpoints {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.all.join(","))
    }
}

/// Why a list of endpoints is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadEndpoint {
    /// The list is empty.
    #[error("the list of endpoints is empty")]
    Empty,
    /// Not an address with a port from 1 to 65535.
    #[error(
        "{0:?} is not an address: use HOST:PORT, or PORT for the same host as the address before"
    )]
    Malformed(String),
    /// Nodes speak HTTP/2, with or without TLS.
    #[error("{0:?} is not supported: use https://HOST:PORT, http://HOST:PORT or HOST:PORT")]
    Scheme(String),
}

impl std::str::FromStr for Endpoints {
    type Err = BadEndpoint;

    /// Parses `https://HOST:PORT`, `http://HOST:PORT`, `HOST:PORT` and `PORT`, separated by commas. What
    /// is left out is as in the address before it; for the first one, the host is 127.0.0.1.
    fn from_str(text: &str) -> Result<Self, BadEndpoint> {
        let (mut scheme, mut host) = ("", "127.0.0.1".to_owned());
        let mut list: Vec<String> = Vec::new();
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            let malformed = || BadEndpoint::Malformed(item.to_owned());
            let bare = match item.split_once("://") {
                Some(("http", rest)) => {
                    scheme = "http://";
                    rest.trim_end_matches('/')
                }
                Some(("https", rest)) => {
                    scheme = "https://";
                    rest.trim_end_matches('/')
                }
                Some(_) => return Err(BadEndpoint::Scheme(item.to_owned())),
                None => item,
            };
            let port = match bare.rsplit_once(':') {
                Some((name, port)) => {
                    let bracketed = name.starts_with('[') && name.ends_with(']');
                    let clean = !name.contains([':', '/', '@', '?', '#', ' ']) || bracketed;
                    if name.is_empty() || !clean {
                        return Err(malformed());
                    }
                    name.clone_into(&mut host);
                    port
                }
                None => bare,
            };
            let port: u16 = port.parse().map_err(|_| malformed())?;
            if port == 0 {
                return Err(malformed());
            }
            let endpoint = format!("{scheme}{host}:{port}");
            if !list.contains(&endpoint) {
                list.push(endpoint);
            }
        }
        if list.is_empty() {
            Err(BadEndpoint::Empty)
        } else {
            Ok(Self { all: list, remembered: Remembered::default() })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Vec<String>, BadEndpoint> {
        text.parse::<Endpoints>().map(|e| e.urls(false))
    }

    #[test]
    fn shorthand() {
        let local = ["http://127.0.0.1:7101", "http://127.0.0.1:7102", "http://127.0.0.1:7103"];
        assert_eq!(parsed(DEFAULT).unwrap(), local);
        assert_eq!(parsed("7101, 7102,7103,").unwrap(), local);
        assert_eq!(
            parsed("a:1,2,http://b:3/,4").unwrap(),
            ["http://a:1", "http://a:2", "http://b:3", "http://b:4"]
        );
        assert_eq!(parsed("[::1]:7101,7102").unwrap(), ["http://[::1]:7101", "http://[::1]:7102"]);
        assert_eq!(parsed("a:1,a:1").unwrap(), ["http://a:1"], "an endpoint counts once");
    }

    #[test]
    fn tls() {
        let urls = |text: &str| text.parse::<Endpoints>().unwrap().urls(true);
        assert_eq!(urls("a:1,2"), ["https://a:1", "https://a:2"]);
        assert_eq!(urls("http://a:1,b:2"), ["http://a:1", "http://b:2"]);
        assert_eq!(parsed("https://a:1,b:2").unwrap(), ["https://a:1", "https://b:2"]);
    }

    #[test]
    fn refusals() {
        for text in ["", " , "] {
            assert_eq!(parsed(text), Err(BadEndpoint::Empty), "{text:?}");
        }
        for text in ["host", "host:", "host:0", "host:70000", ":7101", "::1:7101", "a/b:1", "a:1/x"]
        {
            assert!(matches!(parsed(text), Err(BadEndpoint::Malformed(_))), "{text:?}");
        }
        assert!(matches!(parsed("ftp://a:1"), Err(BadEndpoint::Scheme(_))));
    }
}
