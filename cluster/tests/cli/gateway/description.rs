//! Compares answers with `/openapi.json`: their status, headers, type and content. It knows as much of JSON
//! Schema as the document uses.

use serde_json::Value;

use super::client::Answer;

/// The document.
pub struct Description(pub Value);

impl Description {
    /// What `$ref` leads to.
    fn follow<'a>(&'a self, value: &'a Value) -> &'a Value {
        match value["$ref"].as_str() {
            Some(path) => self.0.pointer(path.trim_start_matches('#')).expect("what $ref names"),
            None => value,
        }
    }

    /// Fails if the answer is not as described.
    #[track_caller]
    pub fn check(&self, method: &str, target: &str, answer: &Answer) {
        let path = target.split('?').next().unwrap_or_default();
        let paths = self.0["paths"].as_object().expect("paths");
        let same = |template: &str| {
            let (mut ours, mut theirs) = (path.split('/'), template.split('/'));
            template.matches('/').count() == path.matches('/').count()
                && theirs
                    .all(|part| ours.next().is_some_and(|own| part.starts_with('{') || part == own))
        };
        let operations = paths.iter().find(|(template, _)| same(template)).map(|(_, all)| all);
        let operation = operations.and_then(|all| all.get(method.to_lowercase()));
        let problem = &self.0["components"]["responses"]["Problem"];
        let status = answer.status.to_string();
        let response = match operation.map(|operation| &operation["responses"]) {
            Some(responses) => self.follow(responses.get(&status).unwrap_or(&responses["default"])),
            None => problem,
        };
        let is_default = response == problem;
        assert!(
            !is_default || answer.status >= 400,
            "{method} {target}: {status} is not described"
        );
        let headers = response["headers"].as_object();
        for (name, value) in headers.into_iter().flatten() {
            let required = self.follow(value)["required"] == true;
            let there = answer.header(&name.to_lowercase()).is_some();
            assert!(there || !required, "{method} {target}: {name} is missing");
        }
        for (name, _) in answer.headers.iter().filter(|(name, _)| name.starts_with("quorate-")) {
            let known =
                headers.into_iter().flatten().any(|(known, _)| known.to_lowercase() == *name);
            assert!(known, "{method} {target}: the header {name} is not described");
        }
        let kind = answer.header("content-type").unwrap_or_default();
        match response["content"].as_object().and_then(|content| content.get(kind)) {
            None => {
                assert_eq!((kind, response["content"].is_null()), ("", true), "{method} {target}")
            }
            Some(content) if !answer.body.is_empty() && kind.contains("json") => {
                let wrong = self.wrong(&content["schema"], &answer.json());
                assert_eq!(wrong, None, "{method} {target}: {answer:?}");
            }
            Some(_) => {}
        }
    }

    /// Where the value is not as its schema says.
    fn wrong(&self, schema: &Value, value: &Value) -> Option<String> {
        let schema = self.follow(schema);
        let types = match &schema["type"] {
            Value::Array(types) => types.clone(),
            one => vec![one.clone()],
        };
        let is = |kind: &Value| match kind.as_str().expect("a type") {
            "object" => value.is_object(),
            "array" => value.is_array(),
            "string" => value.is_string(),
            "integer" => value.is_u64(),
            "boolean" => value.is_boolean(),
            "null" => value.is_null(),
            other => panic!("this test does not know the type {other}"),
        };
        let in_list = schema["enum"].as_array().is_none_or(|known| known.contains(value));
        if !types.iter().any(is) || !in_list {
            return Some(format!("{value} is not {schema}"));
        }
        let items = value.as_array().into_iter().flatten();
        if let Some(wrong) = items.into_iter().find_map(|item| self.wrong(&schema["items"], item)) {
            return Some(wrong);
        }
        let (Some(fields), Some(known)) = (value.as_object(), schema["properties"].as_object())
        else {
            return None;
        };
        let required = schema["required"].as_array().into_iter().flatten();
        let missing = required.filter_map(Value::as_str).find(|name| !fields.contains_key(*name));
        missing.map(|name| format!("{name} is missing")).or_else(|| {
            fields.iter().find_map(|(name, value)| match known.get(name) {
                Some(schema) => self.wrong(schema, value).map(|wrong| format!("{name}: {wrong}")),
                None => Some(format!("{name} is not described")),
            })
        })
    }
}
