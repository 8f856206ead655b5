//! Pieces of schemas that several types share.

use kube::core::Rule;
use schemars::{
    JsonSchema, Schema, SchemaGenerator, json_schema,
    transform::{RecursiveTransform, Transform as _},
};

/// A text of at most `max_length` bytes that the API server checks by a CEL rule: unlike a pattern,
/// a rule answers in words.
pub(crate) fn text(max_length: u32, rule: &str, message: &str) -> Schema {
    json_schema!({
        "type": "string",
        "maxLength": max_length,
        "x-kubernetes-validations": [Rule::new(rule).message(message)],
    })
}

/// A number from 1 on, or a text of at most `max_length` bytes that matches `pattern`.
///
/// Not a CEL rule: before 1.34, API servers ignore `maxLength` when they estimate its cost for such a
/// field, and refuse the whole definition.
pub(crate) fn positive_int_or_string(max_length: u32, pattern: &str) -> Schema {
    json_schema!({
        "anyOf": [{"type": "integer"}, {"type": "string"}],
        "minimum": 1,
        "maxLength": max_length,
        "pattern": pattern,
        "x-kubernetes-int-or-string": true,
    })
}

/// At most 16 texts by name, none longer than `max_length` bytes.
pub(crate) fn texts(max_length: u32) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 16,
        "additionalProperties": {"type": "string", "maxLength": max_length},
    })
}

/// A type of Kubernetes with limits, and without its descriptions, which would make the definition too large for `kubectl apply`.
pub(crate) fn of_kubernetes<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = T::json_schema(generator);
    let shorten = |schema: &mut Schema| {
        if schema.remove("description").is_some() {
            schema.insert("description".to_owned(), "As in a pod.".into());
        }
        let (keyword, limit) = match schema.get("type").and_then(|kind| kind.as_str()) {
            Some("array") => ("maxItems", 256),
            // The longest key of a label.
            Some("string") => ("maxLength", 317),
            _ if schema.get("additionalProperties").is_some() => ("maxProperties", 64),
            _ => return,
        };
        schema.insert(keyword.to_owned(), limit.into());
    };
    RecursiveTransform(shorten).transform(&mut schema);
    schema
}
