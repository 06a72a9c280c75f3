//! The parameters and headers of a request. What the operation does not know is refused: a mistyped
//! condition must not be ignored.

use std::{fmt::Display, str::FromStr, time::Duration};

use axum::{
    body::Bytes,
    extract::Query,
    http::{HeaderMap, Uri, header},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use percent_encoding::percent_decode_str;
use quorate_client::{Bookmark, Consistency, ErrorKind, Position, topic::log_name};
use quorate_kit::output::units;

use super::{
    names::{INCARNATION, OURS, POSITION},
    operations::{Names, Operation},
    problem::Problem,
};

/// What a request asks for, besides its body.
pub struct Call {
    /// The log's name; empty if the operation is not about one.
    pub log: String,
    /// The cursor's name, likewise.
    pub cursor: String,
    /// `log` means that log alone, even if it is the first of a topic.
    pub is_partition: bool,
    query: Vec<(String, String)>,
    /// For parameters that need not be text.
    uri: Uri,
    headers: HeaderMap,
}

impl Call {
    /// Checks that the operation knows everything in the request.
    ///
    /// # Errors
    /// The first thing that it does not know.
    pub fn new(
        operation: &Operation,
        Names { log, cursor }: Names,
        uri: &Uri,
        headers: HeaderMap,
    ) -> Result<Self, Problem> {
        let query = Query::<Vec<(String, String)>>::try_from_uri(uri);
        let Query(query) = query.map_err(|_| Problem::invalid("the query string is malformed"))?;
        let known = |names: &[&str]| match names {
            [] => "none".to_owned(),
            names => names.join(", "),
        };
        for (at, (name, _)) in query.iter().enumerate() {
            if !operation.query.contains(&name.as_str()) {
                let names = known(operation.query);
                let message = format!("unknown parameter {name:?}; this path has: {names}");
                return Err(Problem::invalid(message));
            }
            if query[..at].iter().any(|(earlier, _)| earlier == name) {
                return Err(Problem::invalid(format!("the parameter {name} is given twice")));
            }
        }
        let ours = headers.keys().map(header::HeaderName::as_str).filter(|n| n.starts_with(OURS));
        if let Some(name) = ours.into_iter().find(|name| !operation.headers.contains(name)) {
            let names = known(operation.headers);
            let message = format!("unknown header {name}; this request may have: {names}");
            return Err(Problem::invalid(message));
        }
        let mut call = Self { log, cursor, is_partition: false, query, uri: uri.clone(), headers };
        if operation.takes_partition
            && let Some(index) = call.query("partition", number)?
        {
            call.log = log_name(&call.log, index);
            call.is_partition = true;
        }
        Ok(call)
    }

    /// A parameter.
    ///
    /// # Errors
    /// `parse` does not accept it.
    pub fn query<T, E: Display>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Problem> {
        let Some((_, text)) = self.query.iter().find(|(known, _)| known == name) else {
            return Ok(None);
        };
        let wrong = |why: E| Problem::invalid(format!("the parameter {name}={text}: {why}"));
        parse(text).map(Some).map_err(wrong)
    }

    /// A parameter that can be any bytes.
    ///
    /// # Errors
    /// It has a `%` that begins no escape.
    pub fn bytes(&self, name: &str) -> Result<Option<Bytes>, Problem> {
        let pairs = self.uri.query().unwrap_or_default().split('&');
        let mut pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let Some((_, text)) = pairs.find(|(known, _)| percent_decode_str(known).eq(name.bytes()))
        else {
            return Ok(None);
        };
        let is_escape =
            |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
        if !text.split('%').skip(1).all(is_escape) {
            let message = format!("the parameter {name} has a % without two hexadecimal digits");
            return Err(Problem::invalid(message).advise("write % as %25"));
        }
        Ok(Some(percent_decode_str(&text.replace('+', " ")).collect()))
    }

    /// A header. It counts as missing if it is empty.
    ///
    /// # Errors
    /// `parse` does not accept it, or there are several.
    pub fn header<T, E: Display>(
        &self,
        name: &'static str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Problem> {
        let mut all = self.headers.get_all(name).iter();
        let Some(value) = all.next() else { return Ok(None) };
        let wrong = |why: &dyn Display| Problem::invalid(format!("the header {name}: {why}"));
        if all.next().is_some() {
            return Err(wrong(&"it is given twice"));
        }
        match value.to_str().map(str::trim) {
            Ok("") => Ok(None),
            Ok(text) => parse(text).map(Some).map_err(|why| wrong(&why)),
            Err(_) => Err(wrong(&"only visible ASCII characters are allowed")),
        }
    }

    /// A header that is refused if it is empty, as it is when a script's variable is not set.
    ///
    /// # Errors
    /// That, and those of [`Self::header`].
    pub fn filled_header<T, E: Display>(
        &self,
        name: &'static str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Problem> {
        match self.header(name, parse)? {
            None if self.headers.contains_key(name) => {
                Err(Problem::invalid(format!("the header {name}: it is empty")))
            }
            value => Ok(value),
        }
    }

    /// The log's incarnation, if the request names one.
    ///
    /// # Errors
    /// It is not a number.
    pub fn incarnation(&self) -> Result<Option<u64>, Problem> {
        self.header(INCARNATION, number)
    }

    /// Whether the request asks for the records that compaction has kept.
    ///
    /// # Errors
    /// The parameter is neither `true` nor `false`.
    pub fn compacted(&self) -> Result<Option<bool>, Problem> {
        self.query("compacted", bool::from_str)
    }

    /// The point in the log that the answer must include, if the request names one.
    ///
    /// # Errors
    /// It is malformed.
    pub fn bookmark(&self) -> Result<Option<Bookmark>, Problem> {
        self.query("bookmark", Bookmark::from_str)
    }

    /// How fresh the answer must be; `default` if the request does not say.
    ///
    /// # Errors
    /// A time, a position or a bookmark is malformed.
    pub fn consistency(&self, default: Consistency) -> Result<Consistency, Problem> {
        let consistency = self.query("max_staleness", staleness)?.unwrap_or(default);
        let consistency = self.bookmark()?.into_iter().fold(consistency, Consistency::bookmark);
        let position = self.header(POSITION, Position::from_str)?;
        Ok(match position {
            Some(position) => consistency.at_least(position),
            None => consistency,
        })
    }
}

/// A whole number.
pub fn number<T: FromStr>(text: &str) -> Result<T, &'static str> {
    // `+7` would parse.
    let digits = text.bytes().all(|byte| byte.is_ascii_digit());
    let number = text.parse().ok().filter(|_| digits);
    number.ok_or("it must be a whole number")
}

/// A number from 1 on.
pub fn positive(text: &str) -> Result<u64, &'static str> {
    match number(text)? {
        0 => Err("it must be at least 1"),
        number => Ok(number),
    }
}

/// The `next_page` of a list that continues at this key.
pub fn page_of_key(key: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(key)
}

/// The reverse of [`page_of_key`].
pub fn key_of_page(text: &str) -> Result<Bytes, &'static str> {
    URL_SAFE_NO_PAD.decode(text).map(Bytes::from).map_err(|_| "it is not a next_page of this path")
}

/// The strictest level for no time, the loosest for `any`.
fn staleness(text: &str) -> Result<Consistency, String> {
    match text {
        "any" => Ok(Consistency::eventual()),
        text => Ok(match units::parse_duration_or_zero(text)? {
            Duration::ZERO => Consistency::linearizable(),
            bound => Consistency::bounded(bound),
        }),
    }
}

/// How to repeat a read that was refused by a replica that may not have heard of the log or the offset yet.
/// `None` if the answer is final.
pub fn newest(
    requested: &Consistency,
    bookmark: Option<Bookmark>,
    error: &quorate_client::Error,
) -> Option<Consistency> {
    use ErrorKind::{LogNotFound, LogRecreated, OutOfRange};
    // Without the bookmark, the repetition would accept another incarnation of the log.
    let newest = bookmark.into_iter().fold(Consistency::linearizable(), Consistency::bookmark);
    let may_be_old = matches!(error.kind(), LogNotFound | LogRecreated | OutOfRange);
    (may_be_old && *requested != newest).then_some(newest)
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::{super::operations::*, *};

    fn call(method: &str, target: &str, headers: &[(&'static str, &str)]) -> Result<Call, Problem> {
        let uri: Uri = target.parse().unwrap();
        let Found::Operation(operation, log) = find(method, uri.path()) else { panic!("{target}") };
        let value = |text: &str| HeaderValue::from_str(text).unwrap();
        let headers = headers.iter().map(|(n, v)| (HeaderName::from_static(n), value(v)));
        Call::new(operation, log, &uri, headers.collect())
    }

    #[test]
    fn what_is_mistyped_is_refused() {
        for (method, target, headers, why) in [
            ("GET", "/v1/logs/l/records?form=7", &[][..], "unknown parameter \\\"form\\\""),
            ("GET", "/v1/logs/l/records?from=1&from=2", &[], "from is given twice"),
            ("DELETE", "/v1/logs/l?force=1", &[], "this path has: partition"),
            (
                "POST",
                "/v1/logs/l/records",
                &[("quorate-expected-ofset", "7")],
                "unknown header quorate-expected-ofset",
            ),
            ("PUT", "/v1/logs/l", &[("quorate-incarnation", "7")], "may have: none"),
        ] {
            let problem = call(method, target, headers).err().expect(target).text();
            assert!(problem.contains(why), "{target}: {problem}");
        }
        assert!(call("GET", "/v1/logs/l/records?from=1", &[("x-other", "1")]).is_ok());
    }

    #[test]
    fn how_fresh() {
        let of =
            |target: &str| call("GET", target, &[]).unwrap().consistency(Consistency::of_log());
        for (query, want) in [
            ("", Consistency::of_log()),
            ("?max_staleness=0", Consistency::linearizable()),
            ("?max_staleness=0ms", Consistency::linearizable()),
            ("?max_staleness=2s", Consistency::bounded(Duration::from_secs(2))),
            ("?max_staleness=1m%2030s", Consistency::bounded(Duration::from_secs(90))),
            ("?max_staleness=any", Consistency::eventual()),
        ] {
            assert_eq!(of(&format!("/v1/logs/l/records{query}")).unwrap(), want, "{query}");
        }
        let problem = of("/v1/logs/l/records?max_staleness=soon").unwrap_err().text();
        assert!(problem.contains("the parameter max_staleness=soon: "), "{problem}");
        let problem = of("/v1/logs/l/records?max_staleness=2").unwrap_err().text();
        assert!(problem.contains("2 has no unit"), "{problem}");
        let position = [("quorate-position", "0aff")];
        let call = call("GET", "/v1/logs/l?max_staleness=any", &position).unwrap();
        let want = Consistency::eventual().at_least("0aff".parse().unwrap());
        assert_eq!(call.consistency(Consistency::of_log()).unwrap(), want);
    }

    #[test]
    fn a_key_is_any_bytes() {
        let key = |query: &str| call("GET", &format!("/v1/logs/l/row?{query}"), &[])?.bytes("key");
        for (query, want) in [
            ("key=", &b""[..]),
            ("key=..", b".."),
            ("bookmark=1:2&key=a/b=c", b"a/b=c"),
            ("k%65y=%ff%00%252F%26", b"\xff\0%2F&"),
            ("key=a+b%2B", b"a b+"),
        ] {
            assert_eq!(key(query).unwrap().as_deref(), Some(want), "{query}");
        }
        assert_eq!(key("bookmark=1:2").unwrap(), None);
        for wrong in ["key=100%", "key=%f", "key=%zz", "key=%%25"] {
            assert!(key(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn numbers() {
        assert_eq!(number::<u64>("7"), Ok(7));
        for wrong in ["", "-1", "+1", "1.5", "0x1", "99999999999999999999"] {
            assert!(number::<u64>(wrong).is_err(), "{wrong}");
        }
        assert!(positive("0").is_err());
    }
}
