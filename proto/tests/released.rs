//! The protocol stays compatible with the last release, whose programs call the nodes and whose data holds its
//! numbers: everything that `released/` lists still exists, with the same name, number and type. Additions are allowed.
//!
//! At a release, run this test with `RELEASE=0.11.0` to write the new list, and delete the previous one.

use std::{collections::BTreeSet, fs, path::Path};

use prost::Message as _;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet,
    field_descriptor_proto::{Label, Type},
};

/// One line for each field, enum value and call.
fn listing(files: &FileDescriptorSet) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for file in files.file.iter().filter(|file| file.package().starts_with("quorate.")) {
        let package = file.package();
        for message in &file.message_type {
            add_message(package, message, &mut lines);
        }
        for values in &file.enum_type {
            add_enum(package, values, &mut lines);
        }
        for service in &file.service {
            for call in &service.method {
                let stream = |streaming| if streaming { "stream " } else { "" };
                lines.insert(format!(
                    "{package}.{}.{}({}{}) -> {}{}",
                    service.name(),
                    call.name(),
                    stream(call.client_streaming()),
                    call.input_type().trim_start_matches('.'),
                    stream(call.server_streaming()),
                    call.output_type().trim_start_matches('.'),
                ));
            }
        }
    }
    lines
}

fn add_message(prefix: &str, message: &DescriptorProto, lines: &mut BTreeSet<String>) {
    let name = format!("{prefix}.{}", message.name());
    for field in &message.field {
        let form = match field.label() {
            _ if field.proto3_optional() => "optional ".to_owned(),
            _ if field.oneof_index.is_some() => {
                let index = usize::try_from(field.oneof_index()).expect("an index");
                format!("oneof {} ", message.oneof_decl[index].name())
            }
            Label::Repeated => "repeated ".to_owned(),
            Label::Optional | Label::Required => String::new(),
        };
        let (field_name, number, kind) = (field.name(), field.number(), kind(field));
        lines.insert(format!("{name}.{field_name} = {number}: {form}{kind}"));
    }
    for values in &message.enum_type {
        add_enum(&name, values, lines);
    }
    for nested in &message.nested_type {
        add_message(&name, nested, lines);
    }
}

fn add_enum(prefix: &str, values: &EnumDescriptorProto, lines: &mut BTreeSet<String>) {
    for value in &values.value {
        let (name, number) = (value.name(), value.number());
        lines.insert(format!("{prefix}.{}.{name} = {number}", values.name()));
    }
}

fn kind(field: &FieldDescriptorProto) -> String {
    let kind = Type::as_str_name(&field.r#type()).trim_start_matches("TYPE_").to_lowercase();
    match field.type_name().trim_start_matches('.') {
        "" => kind,
        of => format!("{kind} {of}"),
    }
}

#[test]
fn everything_released_is_still_there() {
    let today = listing(&FileDescriptorSet::decode(quorate_proto::DESCRIPTORS).unwrap());
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    if let Ok(version) = std::env::var("RELEASE") {
        let lines: Vec<&str> = today.iter().map(String::as_str).collect();
        let file = folder.join(format!("{version}.txt"));
        fs::write(file, lines.join("\n") + "\n").unwrap();
    }
    let mut releases = 0;
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let released = fs::read_to_string(&path).unwrap();
        let missing: Vec<&str> = released.lines().filter(|line| !today.contains(*line)).collect();
        assert!(released.lines().count() > 400, "{} is not a release", path.display());
        assert!(missing.is_empty(), "missing or changed since {}: {missing:#?}", path.display());
        releases += 1;
    }
    assert!(releases > 0);
}
