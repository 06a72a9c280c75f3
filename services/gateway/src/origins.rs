//! Which web pages may use the gateway.
//!
//! A browser sends requests to this machine for every page that it shows, and the gateway may act with
//! credentials of its own. So a request with an `Origin` is refused unless that is the gateway's own
//! address or an allowed one. A page could also get the gateway's address under a name of its own (DNS
//! rebinding); so under a name that anybody could have given it, the gateway answers only requests that can't be a
//! page's.

use std::{fmt, net::IpAddr, sync::Arc};

use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header, uri::Authority};
use quorate_kit::service::ServerCertificate;
use quorate_proto::v1::ErrorKind;

use super::{names, operations, problem::Problem};

/// How long a browser may remember what is allowed.
const REMEMBER_S: &str = "600";

/// Scheme, host and port of a web page, as browsers write them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    text: String,
    host: String,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// clap parser.
///
/// # Errors
/// It is not the origin of one site.
pub fn parse(text: &str) -> Result<Origin, String> {
    const FORM: &str = "an origin is http:// or https://, a host, and a port if there is one, such as \
                        https://app.example.com";
    if text == "*" || text == "null" {
        return Err(format!("{text} would let in every page that a browser shows; {FORM}"));
    }
    let lower = text.to_ascii_lowercase();
    let (scheme, rest) = lower.split_once("://").ok_or(FORM)?;
    let default_port = match scheme {
        "http" => ":80",
        "https" => ":443",
        _ => return Err(FORM.into()),
    };
    let rest = rest.strip_suffix('/').unwrap_or(rest);
    let authority: Authority = rest.parse().map_err(|_| FORM)?;
    if rest.contains('@') || authority.host().is_empty() {
        return Err(FORM.into());
    }
    // Browsers leave out the default port.
    let rest = rest.strip_suffix(default_port).unwrap_or(rest);
    Ok(Origin { text: format!("{scheme}://{rest}"), host: authority.host().to_owned() })
}

/// Decides by the headers of a request.
#[derive(Default)]
pub struct Origins {
    pub allowed: Vec<Origin>,
    /// The gateway's, if it serves TLS.
    pub certificate: Option<Arc<ServerCertificate>>,
}

impl Origins {
    /// The headers with which the answer is for the web page that sent the request, if one did.
    ///
    /// # Errors
    /// The page may not use the gateway.
    pub fn check(&self, headers: &HeaderMap) -> Result<HeaderMap, Problem> {
        let host = host(headers)?;
        let Some(origin) = text(headers, header::ORIGIN)? else {
            return Ok(HeaderMap::new());
        };
        if self.allowed.iter().any(|allowed| allowed.text == origin) {
            return Ok(allowed(headers));
        }
        // A proxy in front of a gateway without TLS may add it.
        let is_own = |scheme: &str| origin.strip_prefix(scheme) == Some(host.as_str());
        if is_own("https://") || (self.certificate.is_none() && is_own("http://")) {
            return Ok(HeaderMap::new());
        }
        Err(refused(format!("web pages from {origin} may not use this gateway"))
            .advise(format!("if they are yours, start it with --allow-origin {origin}")))
    }

    /// # Errors
    /// The request may be from a page that has given the gateway's address a name of its own.
    pub fn check_name(&self, method: &Method, headers: &HeaderMap) -> Result<(), Problem> {
        let host = host(headers)?;
        // Browsers send an origin with everything but GET and HEAD.
        let from_program = !headers.contains_key(header::ORIGIN)
            && (![Method::GET, Method::HEAD].contains(method)
                || headers.contains_key(names::FROM_PROGRAM));
        if from_program || self.is_own_name(&host) {
            return Ok(());
        }
        let message = format!(
            "this gateway does not answer to the name {host} where a web page may be calling"
        );
        let scheme = if self.certificate.is_some() { "https" } else { "http" };
        Err(refused(message).advise(format!(
            "send a token of a secured cluster or, from a program, the header Sec-Quorate-Client: 1; or start the \
             gateway with --allow-origin {scheme}://{host}"
        )))
    }

    /// Whether no web page can have made the browser call the gateway by this name. Only somebody in the
    /// same network can define names without a dot, and the certificate's names are the operator's.
    fn is_own_name(&self, host: &str) -> bool {
        let Ok(authority) = host.parse::<Authority>() else { return host.is_empty() };
        let name = authority.host();
        let address = name.trim_start_matches('[').trim_end_matches(']');
        address.parse::<IpAddr>().is_ok()
            || !name.contains('.')
            || name.ends_with(".localhost")
            || self.allowed.iter().any(|allowed| allowed.host == name)
            || self.certificate.as_ref().is_some_and(|certificate| certificate.is_for(name))
    }
}

fn text(headers: &HeaderMap, name: HeaderName) -> Result<Option<&str>, Problem> {
    let text = headers.get(&name).map(HeaderValue::to_str).transpose();
    text.map_err(|_| Problem::invalid(format!("the header {name} is malformed")))
}

fn host(headers: &HeaderMap) -> Result<String, Problem> {
    Ok(text(headers, header::HOST)?.unwrap_or_default().to_ascii_lowercase())
}

fn refused(message: String) -> Problem {
    Problem::of(ErrorKind::NotAllowed, message).with_status(StatusCode::FORBIDDEN)
}

/// The headers of cross-origin resource sharing (<https://fetch.spec.whatwg.org>, section 3.3).
fn allowed(request: &HeaderMap) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let origin = request[header::ORIGIN].clone();
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(header::VARY, HeaderValue::from_static("Origin"));
    let joined = |names: &[&str]| HeaderValue::from_str(&names.join(", ")).expect("letters");
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, joined(&names::OF_ANSWERS));
    if request.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD) {
        let mut known = vec!["authorization", "content-encoding", "content-type"];
        known.extend(operations::all().flat_map(|operation| operation.headers));
        known.sort_unstable();
        known.dedup();
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, joined(&known));
        let methods = HeaderValue::from_static("GET, PUT, PATCH, POST, DELETE");
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, methods);
        headers.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static(REMEMBER_S));
        // Browsers ask this before a public page may call a private address.
        if request.contains_key("access-control-request-private-network") {
            let yes = HeaderValue::from_static("true");
            headers.insert("access-control-allow-private-network", yes);
        }
    }
    headers
}

/// Whether a browser only asks what is allowed.
pub fn is_preflight(method: &Method, headers: &HeaderMap) -> bool {
    *method == Method::OPTIONS && headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_as_browsers_write_them() {
        for (text, want) in [
            ("https://app.example.com", "https://app.example.com"),
            ("HTTPS://App.Example.com:443/", "https://app.example.com"),
            ("http://localhost:80", "http://localhost"),
            ("http://localhost:443", "http://localhost:443"),
            ("http://[::1]:3000", "http://[::1]:3000"),
        ] {
            assert_eq!(parse(text).unwrap().to_string(), want, "{text}");
        }
        for text in
            ["", "*", "null", "app.example.com", "ftp://a", "https://", "https://a/b", "http://a@b"]
        {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn who_may_use_it() {
        let allowed = vec![parse("https://app.example.com").unwrap()];
        let origins = Origins { allowed, certificate: None };
        // Host, Origin (empty: none), whether it is accepted, and whether as another origin.
        for (host, origin, accepted, shared) in [
            ("127.0.0.1:7180", "", true, false),
            ("localhost:7180", "", true, false),
            ("gateway.localhost:7180", "", true, false),
            ("[::1]:7180", "", true, false),
            ("10.0.0.7", "", true, false),
            ("gateway:7180", "", true, false),
            ("", "", true, false),
            ("127.0.0.1:7180", "http://127.0.0.1:7180", true, false),
            ("LOCALHOST:7180", "http://localhost:7180", true, false),
            ("127.0.0.1:7180", "https://app.example.com", true, true),
            ("app.example.com", "https://app.example.com", true, true),
            ("app.example.com:8080", "", true, false),
            // Another program on the same machine is another origin.
            ("127.0.0.1:7180", "http://127.0.0.1:3000", false, false),
            ("127.0.0.1:7180", "http://localhost:7180", false, false),
            ("127.0.0.1:7180", "https://evil.example", false, false),
            ("127.0.0.1:7180", "http://app.example.com", false, false),
            ("127.0.0.1:7180", "null", false, false),
            // The page gave the gateway's address a name of its own.
            ("evil.example:7180", "http://evil.example:7180", false, false),
            ("evil.example:7180", "", false, false),
            ("127.0.0.1.evil.example", "", false, false),
        ] {
            let mut headers = HeaderMap::new();
            if !host.is_empty() {
                headers.insert(header::HOST, HeaderValue::from_str(host).unwrap());
            }
            if !origin.is_empty() {
                headers.insert(header::ORIGIN, HeaderValue::from_str(origin).unwrap());
            }
            let checked = origins.check_name(&Method::GET, &headers).and(origins.check(&headers));
            assert_eq!(checked.is_ok(), accepted, "{host} {origin}: {checked:?}");
            let answer = checked.unwrap_or_default();
            let for_page = answer.get(header::ACCESS_CONTROL_ALLOW_ORIGIN);
            assert_eq!(for_page.is_some(), shared, "{host} {origin}");
        }
    }

    #[test]
    fn programs_may_call_by_any_name() {
        for (method, more, accepted) in [
            (Method::POST, None, true),
            (Method::GET, Some((names::FROM_PROGRAM, "1")), true),
            (Method::HEAD, None, false),
            (Method::POST, Some(("origin", "http://gateway.logs.svc")), false),
        ] {
            let all = more.into_iter().chain([("host", "gateway.logs.svc")]);
            let headers =
                all.map(|(n, v)| (HeaderName::from_static(n), HeaderValue::from_static(v)));
            let checked = Origins::default().check_name(&method, &headers.collect());
            assert_eq!(checked.is_ok(), accepted, "{method} {more:?}");
        }
    }
}
