//! Many rows of a table: lookups, scans, and the stream of changes.

use serde_json::{Value, json};

use super::{
    client::{Events, Gateway},
    tables::{TABLE, row, with_table},
};

fn fill(gateway: &Gateway, keys: &[&str]) {
    for key in keys {
        row(gateway, "PUT", key, &[], "v").with(200);
    }
}

/// The key as the answer has it: as text, or in base64.
fn key(row: &Value) -> &str {
    row["key"].as_str().or(row["key_base64"].as_str()).expect("a key")
}

fn keys(answer: &Value) -> Vec<&str> {
    answer["rows"].as_array().expect("rows").iter().map(key).collect()
}

#[test]
fn a_lookup_has_the_order_of_its_keys() {
    let (_cluster, gateway) = with_table();
    fill(&gateway, &["a", "%ff"]);
    let record = json!({ "key": "b", "value": "w", "headers": [{ "name": "by", "value": "ada" }] });
    gateway.post("t%2Fu", "application/json", record.to_string()).with(200);
    let look_up = |keys: Value| {
        let body = json!({ "keys": keys }).to_string();
        gateway.send("POST", &format!("{TABLE}/lookups"), &[], body.as_bytes())
    };
    let found = look_up(json!(["b", "missing", { "key_base64": "/w==" }, "a"])).with(200);
    assert_eq!(keys(&found), ["b", "/w==", "a"]);
    assert_eq!(found["rows"][0], gateway.get(&format!("{TABLE}/records?from=2")).with(200)[0]);
    assert_eq!(look_up(json!([])).with(200)["rows"], json!([]));
    look_up((0..1001).map(|key: u32| key.to_string()).collect()).with(400);
}

#[test]
fn a_scan_has_pages_of_one_table() {
    let (_cluster, gateway) = with_table();
    fill(&gateway, &["b", "a%ff", "a/2", "a/1", "a", ""]);
    let scan = |query: &str| gateway.get(&format!("{TABLE}/rows?{query}"));
    for (query, want) in [
        ("", &["", "a", "a/1", "a/2", "Yf8=", "b"][..]),
        ("prefix=a/&limit=2", &["a/1", "a/2"]),
        ("prefix=a%ff", &["Yf8="]),
        ("prefix=a&from_key=a/1&to_key=a%ff", &["a/1", "a/2"]),
        ("prefix=c", &[]),
    ] {
        let page = scan(query).with(200);
        assert_eq!((&keys(&page)[..], &page["next_page"]), (want, &Value::Null), "{query}");
    }
    let first = scan("prefix=a&limit=3").with(200);
    let next = format!("prefix=a&limit=3&page={}", first["next_page"].as_str().unwrap());
    assert_eq!(keys(&first), ["a", "a/1", "a/2"]);
    assert_eq!(keys(&scan(&next).with(200)), ["Yf8="]);
    for wrong in ["page=a", "limit=0", "prefix=%"] {
        scan(wrong).with(400);
    }
    gateway.send("DELETE", TABLE, &[], b"").with(204);
    gateway.send("PUT", TABLE, &[], br#"{"table": {}}"#).with(201);
    assert_eq!(scan(&next).with(412)["kind"], "LOG_RECREATED");
}

#[test]
fn a_page_of_large_rows_ends_early() {
    let (_cluster, gateway) = with_table();
    // JSON has six characters for each of these bytes.
    let value = "\0".repeat(400_000);
    for key in ["a", "b", "c"] {
        row(&gateway, "PUT", key, &[], &value).with(200);
    }
    let first = gateway.get(&format!("{TABLE}/rows")).with(200);
    let rest = gateway.get(&format!("{TABLE}/rows?page={}", first["next_page"].as_str().unwrap()));
    assert_eq!((keys(&first), keys(&rest.with(200))), (vec!["a", "b"], vec!["c"]));
}

/// Checks the next events other than states, and returns the last id that they have.
#[track_caller]
fn expect(events: &mut Events, want: &[&str]) -> String {
    let events: Vec<_> = events.without_states().take(want.len()).collect();
    let seen = events.iter().map(|event| match (event.name.as_str(), event.json()) {
        ("", row) if row["deleted"] == true => format!("-{}", key(&row)),
        ("", row) => format!("+{}", key(&row)),
        (name, _) => name.to_owned(),
    });
    assert_eq!(seen.collect::<Vec<_>>(), want);
    events.into_iter().map(|event| event.id).rfind(|id| !id.is_empty()).unwrap_or_default()
}

#[test]
fn changes_follow_the_rows_and_resume_after_any_event() {
    let (_cluster, gateway) = with_table();
    fill(&gateway, &["a2", "b1", "a1"]);
    let follow = |id: Option<&str>| gateway.tail(&format!("{TABLE}/changes?prefix=a"), id);
    let mut events = follow(None);
    let in_scan = expect(&mut events, &["reset", "+a1"]);
    let synced = expect(&mut events, &["+a2", "synced"]);
    fill(&gateway, &["b2", "a3"]);
    row(&gateway, "DELETE", "a1", &[], "").with(200);
    let changed = expect(&mut events, &["+a3"]);
    expect(&mut events, &["-a1"]);

    let scan = ["reset", "+a2", "+a3", "synced"];
    expect(&mut follow(Some(&in_scan)), &scan);
    expect(&mut follow(Some(&synced)), &["+a3", "-a1"]);
    expect(&mut follow(Some(&changed)), &["-a1"]);
    gateway.send("POST", &format!("{TABLE}/trim"), &[], br#"{"before_offset": 6}"#).with(200);
    expect(&mut follow(Some(&changed)), &scan);

    gateway.send("DELETE", TABLE, &[], b"").with(204);
    expect(&mut events, &["problem"]);
    gateway.send("PUT", TABLE, &[], br#"{"table": {}}"#).with(201);
    for id in [in_scan, synced] {
        assert_eq!(follow(Some(&id)).status, 412, "{id}");
    }
}

#[test]
fn a_state_follows_a_write_and_never_splits_it() {
    let (_cluster, gateway) = with_table();
    let follow = |id: Option<&str>| gateway.tail(&format!("{TABLE}/changes"), id);
    let mut events = follow(None);
    expect(&mut events, &["reset", "synced"]);
    let write = json!([{ "key": "a", "value": "v" }, { "key": "b", "value": "v" }]);
    gateway.post("t%2Fu", "application/json", write.to_string()).with(200);
    let within = expect(&mut events, &["+a"]);
    for mut events in [events, follow(Some(&within))] {
        let names: Vec<_> = events.in_time().take(2).map(|event| event.name).collect();
        assert_eq!(names, ["", "state"]);
    }
}

#[test]
fn a_quiet_prefix_reports_progress_until_the_gateway_ends() {
    let (_cluster, gateway) = with_table();
    gateway.get(&format!("{TABLE}/changes?state_interval=1ms")).with(400);
    let mut events = gateway.tail(&format!("{TABLE}/changes?prefix=a&state_interval=100ms"), None);
    expect(&mut events, &["reset", "synced"]);
    fill(&gateway, &["b"]);
    let state = events.in_time().find(|event| event.id.starts_with("1@")).expect("progress");
    assert_eq!((state.name.as_str(), &state.json()["next_offset"]), ("state", &json!(1)));
    assert_eq!(gateway.end(), Some(0));
    assert_eq!(events.without_states().next(), None);
}
