//! Generates the shape of each request, for `src/requests/`.

use std::collections::{BTreeMap, BTreeSet};

use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorSet,
    field_descriptor_proto::{Label, Type},
};

/// All messages, by their full names.
type Messages<'a> = BTreeMap<String, &'a DescriptorProto>;

/// An implementation of `Shaped` for the request of each RPC.
pub fn generate(descriptors: &FileDescriptorSet) -> String {
    let mut messages = Messages::new();
    let mut requests = BTreeSet::new();
    for file in &descriptors.file {
        collect(&format!(".{}", file.package()), &file.message_type, &mut messages);
        let methods = file.service.iter().flat_map(|service| &service.method);
        requests.extend(methods.map(|method| method.input_type()));
    }
    let implement = |request| {
        let shape = shape(request, &messages);
        format!("impl Shaped for {} {{ const SHAPE: Shape = &[{shape}]; }}\n", rust_type(request))
    };
    requests.into_iter().map(implement).collect()
}

fn collect<'a>(scope: &str, declared: &'a [DescriptorProto], messages: &mut Messages<'a>) {
    for message in declared {
        let name = format!("{scope}.{}", message.name());
        collect(&name, &message.nested_type, messages);
        messages.insert(name, message);
    }
}

/// The path of a message's type.
pub fn rust_type(message: &str) -> String {
    message.replacen(".quorate", "crate", 1).replace('.', "::")
}

/// The fields of a message that are repeated, or contain a repeated field.
fn shape(message: &str, messages: &Messages<'_>) -> String {
    let mut code = String::new();
    for field in &messages[message].field {
        let inner = match field.r#type() {
            Type::Message => shape(field.type_name(), messages),
            _ => String::new(),
        };
        let kind = match field.label() {
            Label::Repeated => list_kind(field, messages),
            _ if inner.is_empty() => continue,
            _ => "Single".to_owned(),
        };
        let number = field.number();
        let name = format!("{}.{}", messages[message].name(), field.name());
        code += &format!(
            "Field {{ number: {number}, name: {name:?}, kind: Kind::{kind}, inner: &[{inner}] }},"
        );
    }
    code
}

fn list_kind(field: &FieldDescriptorProto, messages: &Messages<'_>) -> String {
    let is_map = || messages[field.type_name()].options.as_ref().is_some_and(|it| it.map_entry());
    match field.r#type() {
        Type::Message if is_map() => "List(2 * size_of::<bytes::Bytes>())".to_owned(),
        Type::Message => format!("List(size_of::<{}>())", rust_type(field.type_name())),
        // A string is smaller, but has an allocation of its own.
        Type::Bytes | Type::String => "List(size_of::<bytes::Bytes>())".to_owned(),
        _ => "Numbers".to_owned(),
    }
}
