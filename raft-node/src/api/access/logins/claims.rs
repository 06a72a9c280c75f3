//! The values that a claim's name selects in a JWT.

use serde_json::{Map, Value};

/// A JSON object, such as the claims of a JWT.
pub(super) type Object = Map<String, Value>;

/// Providers put several scopes into one string in these claims (RFC 8693, section 4.2). No other
/// claim is split, because the subject or group "ann smith" must not match the login of "ann".
const SCOPES: [&str; 2] = ["scope", "scp"];

/// The claim's value, or the elements of its list, as a login spells them.
pub(super) fn values(claims: &Object, name: &str) -> Vec<String> {
    match find(claims, name) {
        Some(Value::Array(elements)) => elements.iter().filter_map(text).collect(),
        Some(value) => text(value).into_iter().collect(),
        None => Vec::new(),
    }
}

/// The single scopes, if the claim is a string of them.
pub(super) fn scopes(claims: &Object, name: &str) -> Vec<String> {
    let scopes = claims.get(name).and_then(Value::as_str).filter(|_| SCOPES.contains(&name));
    let words = scopes.unwrap_or_default().split(' ');
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// A dot leads into an object. Keys may have dots of their own, as `kubernetes.io` does, so the
/// longest key that fits is taken at each level.
fn find<'a>(object: &'a Object, name: &str) -> Option<&'a Value> {
    if let Some(value) = object.get(name) {
        return Some(value);
    }
    let enter =
        |(dot, _): (usize, &str)| Some((object.get(&name[..dot])?.as_object()?, &name[dot + 1..]));
    let (inner, rest) = name.rmatch_indices('.').find_map(enter)?;
    find(inner, rest)
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(flag) => Some(flag.to_string()),
        // Fractions and numbers beyond 64 bits are rounded, so two identities could get one text.
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_name_selects_nested_values_numbers_and_keys_with_dots() {
        let claims = json!({
            "realm_access": { "roles": ["reader", "writer"] },
            "kubernetes.io": { "serviceaccount": { "name": "billing" } },
            "https://example.com/roles": ["admin"],
            "https://example.com/app": { "tenant": 42 },
            "team.name": "own key",
            "team": { "name": "nested" },
            "mixed": [-7, true, "a b", 1.5, 1e30, null, ["list"], { "key": "object" }],
        });
        let cases: [(&str, &[&str]); 9] = [
            ("realm_access.roles", &["reader", "writer"]),
            ("kubernetes.io.serviceaccount.name", &["billing"]),
            ("https://example.com/roles", &["admin"]),
            ("https://example.com/app.tenant", &["42"]),
            ("team.name", &["own key"]),
            ("mixed", &["-7", "true", "a b"]),
            ("realm_access", &[]),
            ("realm_access.roles.0", &[]),
            ("roles", &[]),
        ];
        for (name, expected) in cases {
            assert_eq!(values(claims.as_object().unwrap(), name), expected, "{name}");
        }
    }

    proptest! {
        #[test]
        fn a_value_is_found_by_its_keys_whatever_they_contain(keys in vec("[aé./:]{1,4}", 1..5)) {
            let claims = keys.iter().rev().fold(json!("found"), |inner, key| json!({ key: inner }));
            let claims = claims.as_object().unwrap();
            let name = keys.join(".");
            prop_assert_eq!(values(claims, &name), ["found"]);
            let longer = format!("{name}.a");
            prop_assert!(values(claims, &longer).is_empty());
        }
    }
}
