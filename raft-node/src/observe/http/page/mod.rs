//! The status page, and the alarms as text.

use axum::{
    extract::State,
    http::{HeaderMap, header},
    response::{Html, IntoResponse, Response},
};
use jiff::Timestamp;
use serde_json::json;

use super::{App, Health, Parameters, Refusal, only, refusal};
use crate::observe::health::ShownAlarm;

/// Everything in one file, which asks this node for `/overview`.
const PAGE: &str = include_str!("index.html");

/// The page can load no other code, and can call no other server.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; \
                      connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'";

pub(super) async fn page() -> Response {
    ([(header::CONTENT_SECURITY_POLICY, POLICY)], Html(PAGE)).into_response()
}

fn json_answer(body: String) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

pub(super) async fn overview<V: Health>(
    State(app): State<App<V>>,
    query: Parameters,
) -> Result<Response, Refusal> {
    let since = only("since", query)?.map(|text| text.parse::<u64>()).transpose();
    let since = since.map_err(|_| refusal("since must be a time in Unix milliseconds"))?;
    Ok(json_answer(app.vitals.overview(since).await))
}

fn line(alarm: &ShownAlarm) -> String {
    let ShownAlarm { name, level, text, action, .. } = alarm;
    let since =
        i64::try_from(alarm.since_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let since = since.map_or_else(String::new, |since| format!(" since {since}"));
    format!("{level}{since}: {text} {action} ({name})\n")
}

pub(super) async fn alarms<V: Health>(State(app): State<App<V>>, headers: HeaderMap) -> Response {
    let alarms = app.vitals.alarms().await;
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    if accept.is_some_and(|accept| accept.contains("application/json")) {
        return json_answer(json!({ "alarms": alarms }).to_string() + "\n");
    }
    match alarms.is_empty() {
        true => "no alarms\n".into_response(),
        false => alarms.iter().map(line).collect::<String>().into_response(),
    }
}
