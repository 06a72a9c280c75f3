//! Lists the RPCs of clients and operators, for `src/rpc.rs`.

use std::collections::BTreeSet;

use prost_types::{
    FileDescriptorSet, MethodDescriptorProto, ServiceDescriptorProto,
    method_options::IdempotencyLevel,
};

use crate::shapes::rust_type;

/// Only nodes call these, through their generated clients.
const BETWEEN_NODES: [&str; 2] = ["PeerService", "JoinService"];

/// The calls of the macros `rpcs!` and `answers!`.
pub fn generate(descriptors: &FileDescriptorSet) -> String {
    let mut rpcs = String::new();
    let mut answers = BTreeSet::new();
    for file in &descriptors.file {
        let is_public =
            |service: &&ServiceDescriptorProto| !BETWEEN_NODES.contains(&service.name());
        for service in file.service.iter().filter(is_public) {
            for method in &service.method {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                rpcs += &row(method, &path);
                answers.insert(method.output_type());
            }
        }
    }
    let variant = |message: &str| format!("{}({}),\n", short_name(message), rust_type(message));
    let answers: String = answers.into_iter().map(variant).collect();
    format!("rpcs! {{\n{rpcs}}}\nanswers! {{\n{answers}}}\n")
}

fn row(method: &MethodDescriptorProto, path: &str) -> String {
    let form = match (method.client_streaming(), method.server_streaming()) {
        (false, false) => "Unary",
        (false, true) => "Streamed",
        (true, _) => "Duplex",
    };
    let idempotency = match method.options.as_ref().map(|options| options.idempotency_level()) {
        Some(IdempotencyLevel::NoSideEffects) => "NoSideEffects",
        Some(IdempotencyLevel::Idempotent) => "Idempotent",
        Some(IdempotencyLevel::IdempotencyUnknown) | None => "Unknown",
    };
    let request = method.input_type();
    let answer = method.output_type();
    format!(
        "{}({}) -> {}({}), {form}, {idempotency}, {path:?};\n",
        method.name(),
        rust_type(request),
        short_name(answer),
        rust_type(answer),
    )
}

fn short_name(message: &str) -> &str {
    message.rsplit_once('.').map_or(message, |(_, name)| name)
}
