//! Credentials, counts and lengths are checked before a body is decoded. The cases come from the gateway's description,
//! so they include every operation and field.

use std::collections::BTreeSet;

use quorate_client::AccessToken;
use serde_json::Value;

use super::client::Gateway;
use crate::cluster::Cluster;

const JSON: (&str, &str) = ("content-type", "application/json");

/// One document for each string, array and map in a schema. It has `STRING`, `ARRAY` or `MAP` in that place.
fn templates(description: &Value, schema: &Value) -> BTreeSet<String> {
    if let Some(reference) = schema["$ref"].as_str() {
        return templates(description, description.pointer(&reference[1..]).unwrap());
    }
    let mut found = BTreeSet::new();
    for alternative in schema["oneOf"].as_array().into_iter().flatten() {
        found.extend(templates(description, alternative));
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        // The records of a part are decoded only if it names its log.
        let log = if name == "records" { r#""log":"l","# } else { "" };
        let inner = templates(description, field);
        found.extend(inner.iter().map(|inner| format!(r#"{{{log}"{name}":{inner}}}"#)));
    }
    let kind = &schema["type"];
    if kind == "array" {
        found.insert("ARRAY".to_owned());
        let inner = templates(description, &schema["items"]);
        found.extend(inner.iter().map(|inner| format!("[{inner}]")));
    } else if kind == "object" && schema["properties"].is_null() {
        found.insert("MAP".to_owned());
    } else if kind == "string" || kind.as_array().is_some_and(|all| all.contains(&"string".into()))
    {
        found.insert("STRING".to_owned());
    }
    found
}

#[test]
fn every_body_is_checked_before_it_is_decoded() {
    let cluster = Cluster::secured_as("3d0c7b1e-52a4-4f86-9c1d-7e2b8a64f053", 1);
    cluster.ok(&["log", "create", "l"]);
    let gateway = Gateway::start(&cluster, &["--share-credentials"]);
    let description = gateway.get("/openapi.json").with(200);
    let stranger = format!("Bearer {}", AccessToken::generate().secret());
    let fillings = [
        ("STRING", format!(r#""{}""#, "n".repeat((2 << 20) + 1))),
        ("ARRAY", format!(r#"[{}""]"#, r#""","#.repeat(200_000))),
        ("MAP", format!(r#"{{{}"":0}}"#, r#""":0,"#.repeat(200_000))),
    ];
    // A string of a record may be hexadecimal.
    let in_a_record = format!(r#""{}""#, "n".repeat(2 * quorate_client::MAX_RECORD_BYTES + 1));
    let mut checked = 0;
    for (path, methods) in description["paths"].as_object().unwrap() {
        let path = path.replace("{name}", "l").replace("{cursor}", "c");
        for (method, operation) in methods.as_object().unwrap() {
            let Some(body) = operation.get("requestBody") else { continue };
            let method = method.to_uppercase();
            // Reading this body would result in another error.
            let headers = [JSON, ("authorization", &stranger), ("content-encoding", "gzip")];
            assert_eq!(gateway.send(&method, &path, &headers, b"?").status, 401, "{method} {path}");

            for template in templates(&description, &body["content"][JSON.1]["schema"]) {
                let (mark, filling) =
                    fillings.iter().find(|(mark, _)| template.contains(mark)).unwrap();
                let is_record = path.ends_with("/records")
                    || path.ends_with("/scheduled")
                    || template.contains(r#""records""#);
                let filling = if is_record && *mark == "STRING" { &in_a_record } else { filling };
                let body = template.replace(mark, filling);
                let answer = gateway.send(&method, &path, &[JSON], body.as_bytes());
                assert_eq!(answer.status, 413, "{method} {path} {template}");
                assert!(answer.body.len() < 1000, "{method} {path} {template} is quoted");
                checked += 1;
            }
        }
    }
    assert!(checked > 80, "{checked}");
}
