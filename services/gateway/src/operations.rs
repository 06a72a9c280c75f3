//! Routing. Each module lists its operations next to their handlers. Requests are routed and checked by
//! these lists, and a test compares them with `openapi.json`.

use axum::{http::HeaderMap, response::Response};
use futures::future::BoxFuture;
use percent_encoding::percent_decode_str;
use quorate_client::Client;
use tokio::sync::watch;

use super::{call::Call, problem::Problem, upload::Upload};

/// What a handler may use.
pub struct Input<'a> {
    /// Calls the cluster on behalf of the caller.
    pub client: &'a Client,
    pub call: &'a Call,
    pub headers: &'a HeaderMap,
    pub upload: &'a mut Upload,
    /// Becomes true when the gateway shuts down.
    pub stopping: &'a watch::Sender<bool>,
}

type Handler = fn(Input<'_>) -> BoxFuture<'_, Result<Response, Problem>>;

/// What to do.
#[derive(Clone, Copy, Debug)]
pub enum Action {
    /// Send a file that is built in: its content type and text.
    File(&'static str, &'static str),
    /// Call the cluster.
    Handle(Handler),
}

/// A method of a path.
#[derive(Debug)]
pub struct Operation {
    /// `GET` also answers `HEAD`.
    pub method: &'static str,
    /// With `{name}` for the name of a log, and `{cursor}` for that of a cursor.
    pub path: &'static str,
    /// What to do.
    pub action: Action,
    /// The parameters that it knows.
    pub query: &'static [&'static str],
    /// The headers that it knows, besides the usual ones.
    pub headers: &'static [&'static str],
    /// The parameter `partition` makes it act on that partition's log. Its handler doesn't have to know.
    pub takes_partition: bool,
}

impl Operation {
    /// An operation without parameters and headers of its own.
    pub const fn new(method: &'static str, path: &'static str, handler: Handler) -> Self {
        Self {
            method,
            path,
            action: Action::Handle(handler),
            query: &[],
            headers: &[],
            takes_partition: false,
        }
    }

    pub const fn query(self, query: &'static [&'static str]) -> Self {
        Self { query, ..self }
    }

    /// Like [`Self::query`], for parameters that include `partition`.
    pub const fn per_partition(self, query: &'static [&'static str]) -> Self {
        Self { query, takes_partition: true, ..self }
    }

    pub const fn headers(self, headers: &'static [&'static str]) -> Self {
        Self { headers, ..self }
    }
}

const NAME: &str = "{name}";
const CURSOR_NAME: &str = "{cursor}";

/// One of the console's scripts. They are no part of the API, so `openapi.json` leaves them out.
macro_rules! script {
    ($name:literal) => {
        file(
            concat!("/console/", $name),
            "text/javascript; charset=utf-8",
            include_str!(concat!("console/", $name)),
        )
    };
}

pub const FILES: &[Operation] = &[
    file("/openapi.json", "application/json", super::OPENAPI),
    file("/", "text/html; charset=utf-8", include_str!("console/index.html")),
    file("/console.css", "text/css; charset=utf-8", include_str!("console/console.css")),
    script!("catalog.js"),
    script!("charts.js"),
    script!("console.js"),
    script!("elements.js"),
    script!("gateway.js"),
    script!("jobs.js"),
    script!("live.js"),
    script!("names.js"),
    script!("overview.js"),
    script!("pages.js"),
    script!("records.js"),
    script!("rows.js"),
    script!("scanner.js"),
    script!("search.js"),
    script!("topics.js"),
    script!("values.js"),
    script!("view.js"),
    script!("waiting.js"),
];

const fn file(path: &'static str, kind: &'static str, text: &'static str) -> Operation {
    Operation {
        method: "GET",
        path,
        action: Action::File(kind, text),
        query: &[],
        headers: &[],
        takes_partition: false,
    }
}

/// All operations.
pub fn all() -> impl Iterator<Item = &'static Operation> {
    super::OPERATIONS.iter().copied().flatten()
}

/// The names in a path. Those that it lacks are empty.
#[derive(Debug, Default)]
pub struct Names {
    /// Of the log.
    pub log: String,
    /// Of the cursor.
    pub cursor: String,
}

/// What a request asks for.
#[derive(Debug)]
pub enum Found {
    /// This operation, with the names in its path.
    Operation(&'static Operation, Names),
    /// The path exists, with these methods.
    OtherMethods(Vec<&'static str>),
    /// There is no such path.
    Nothing,
}

/// Finds the operation. The name of a log is one segment of the path, in which `/` is written `%2F`:
/// otherwise nobody could tell the records of `a` from the log `a/records`.
pub fn find(method: &str, path: &str) -> Found {
    let method = if method == "HEAD" { "GET" } else { method };
    let mut others = Vec::new();
    for operation in all() {
        match names_in(path, operation.path) {
            Some(name) if operation.method == method => return Found::Operation(operation, name),
            Some(_) => others.push(operation.method),
            None => {}
        }
    }
    if others.is_empty() { Found::Nothing } else { Found::OtherMethods(others) }
}

/// `None` if the path is another one.
fn names_in(path: &str, template: &str) -> Option<Names> {
    let (mut segments, mut names) = (path.split('/'), Names::default());
    for expected in template.split('/') {
        let segment = segments.next()?;
        // The cluster refuses a name with other characters, and says which are allowed.
        let name = || percent_decode_str(segment).decode_utf8_lossy().into_owned();
        match expected {
            NAME if !segment.is_empty() => names.log = name(),
            CURSOR_NAME if !segment.is_empty() => names.cursor = name(),
            _ if expected == segment => {}
            _ => return None,
        }
    }
    segments.next().is_none().then_some(names)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;

    #[test]
    fn the_name_of_a_log_is_one_segment() {
        let found = |method: &str, path: &str| match find(method, path) {
            Found::Operation(operation, name) => {
                format!("{} {} {}{}", operation.method, operation.path, name.log, name.cursor)
            }
            Found::OtherMethods(methods) => format!("only {}", methods.join(", ")),
            Found::Nothing => "nothing".into(),
        };
        for (method, path, want) in [
            ("GET", "/v1/logs", "GET /v1/logs "),
            ("GET", "/v1/logs/orders", "GET /v1/logs/{name} orders"),
            ("HEAD", "/v1/logs/orders", "GET /v1/logs/{name} orders"),
            ("GET", "/v1/logs/orders%2Feu", "GET /v1/logs/{name} orders/eu"),
            ("GET", "/v1/logs/orders%2feu/records", "GET /v1/logs/{name}/records orders/eu"),
            ("GET", "/v1/logs/a%2Frecords", "GET /v1/logs/{name} a/records"),
            ("GET", "/v1/logs/records/records", "GET /v1/logs/{name}/records records"),
            ("GET", "/v1/logs/tail/tail", "GET /v1/logs/{name}/tail tail"),
            ("PUT", "/v1/logs/%7Btenant-7%7D%2Forders", "PUT /v1/logs/{name} {tenant-7}/orders"),
            ("PUT", "/v1/logs/{tenant-7}%2Forders", "PUT /v1/logs/{name} {tenant-7}/orders"),
            ("POST", "/v1/logs/a:b@c/records", "POST /v1/logs/{name}/records a:b@c"),
            ("GET", "/v1/logs/a%252Fb", "GET /v1/logs/{name} a%2Fb"),
            ("GET", "/v1/logs/orders/eu", "nothing"),
            ("GET", "/v1/logs/orders/eu/records", "nothing"),
            ("GET", "/v1/logs/", "nothing"),
            ("DELETE", "/v1/logs", "only GET"),
            ("DELETE", "/v1/logs/", "nothing"),
            ("GET", "/v1/logs//records", "nothing"),
            ("GET", "/v1/logs/orders/", "nothing"),
            ("GET", "/v1/logs/orders/records/", "nothing"),
            ("POST", "/v1/logs/orders", "only GET, PUT, PATCH, DELETE"),
            (
                "POST",
                "/v1/logs/a/cursors/%2Fb/claims",
                "POST /v1/logs/{name}/cursors/{cursor}/claims a/b",
            ),
            ("GET", "/v1/logs/a/cursors/", "nothing"),
            ("GET", "/v1", "nothing"),
        ] {
            assert_eq!(found(method, path), want, "{method} {path}");
        }
    }

    /// The names of the parameters of one kind.
    fn parameters(document: &Value, operation: &Value, kind: &str) -> BTreeSet<String> {
        let all = operation["parameters"].as_array().into_iter().flatten();
        let all = all.map(|parameter| match parameter["$ref"].as_str() {
            Some(to) => document.pointer(to.trim_start_matches('#')).expect("it exists"),
            None => parameter,
        });
        let of_kind = all.filter(|parameter| parameter["in"] == kind);
        of_kind.map(|p| p["name"].as_str().expect("a name").to_lowercase()).collect()
    }

    #[test]
    fn the_description_has_exactly_these_operations() {
        let document: Value = serde_json::from_str(super::super::OPENAPI).expect("JSON");
        let described: BTreeSet<(String, String)> = (document["paths"].as_object().unwrap().iter())
            .flat_map(|(path, methods)| {
                let methods = methods.as_object().expect("methods").keys();
                methods.map(|method| (path.clone(), method.to_uppercase()))
            })
            .collect();
        let api = || all().filter(|operation| !operation.path.starts_with("/console/"));
        let routed = api().map(|o| (o.path.to_owned(), o.method.to_owned()));
        assert_eq!(described, routed.collect());
        for operation in api() {
            let described = &document["paths"][operation.path][operation.method.to_lowercase()];
            let own = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
            let of = |kind| parameters(&document, described, kind);
            assert_eq!(of("query"), own(operation.query), "{operation:?}");
            assert_eq!(of("header"), own(operation.headers), "{operation:?}");
            let in_path = operation.path.split('/').filter_map(|part| part.strip_prefix('{'));
            let in_path = in_path.map(|name| name.trim_end_matches('}').to_owned()).collect();
            assert_eq!(of("path"), in_path, "{operation:?}");
        }
    }
}
