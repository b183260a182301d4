//! Generates the gRPC types from `proto/`, and the estimates of their decoded sizes. It needs no system `protoc`.

mod services;

use std::{collections::BTreeMap, env, error::Error, fs, path::PathBuf};

use prost::Message;
use protox::prost_reflect::prost_types::{FileDescriptorSet, field_descriptor_proto::Type};
use protox::prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

/// The gRPC services that clients may call, each with the limit on the memory that a decoded request may use.
const PUBLIC: [(&str, &str); 2] = [
    ("ottla.v1.Admin", "crate::codec::ADMIN_MEMORY"),
    ("ottla.v1.Records", "crate::codec::RECORDS_MEMORY"),
];

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../proto");
    let folder = root.join("ottla/v1");
    println!("cargo::rerun-if-changed={}", folder.display());
    let mut files: Vec<PathBuf> = fs::read_dir(&folder)?
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| path.extension().is_some_and(|ext| ext == "proto"))
        .collect();
    files.sort();
    let mut descriptors = protox::compile(&files, [&root])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("ottla_descriptor.bin"), descriptors.encode_to_vec())?;
    keep_encoded(&mut descriptors, "CommittedEntry", "entry")?;
    let pool = DescriptorPool::from_file_descriptor_set(descriptors.clone())?;
    fs::write(out.join("bounds.rs"), bounds(&pool)?)?;
    // `bytes` fields that carry batches or payloads slice the received buffer instead of copying it.
    prost_build::Config::new()
        .bytes(["."])
        // Most records have none of these, and a response holds thousands of records.
        .boxed(".ottla.v1.FetchedRecord.decoded_key")
        .boxed(".ottla.v1.FetchedRecord.decoded_value")
        .boxed(".ottla.v1.FetchedRecord.display")
        .service_generator(Box::new(services::Generator::new()))
        .compile_fds(descriptors)?;
    Ok(())
}

/// Makes prost generate `Bytes` for a field of message type, so that it stays encoded. The wire format is the same.
fn keep_encoded(descriptors: &mut FileDescriptorSet, message: &str, field: &str) -> Result<(), String> {
    let messages = descriptors
        .file
        .iter_mut()
        .flat_map(|file| &mut file.message_type);
    let found = messages
        .filter(|candidate| candidate.name() == message)
        .flat_map(|message| &mut message.field)
        .find(|candidate| candidate.name() == field)
        .ok_or_else(|| format!("there is no {message}.{field}"))?;
    found.set_type(Type::Bytes);
    found.type_name = None;
    Ok(())
}

/// Generates the `DecodedSizeEstimate` implementation for every protobuf message.
fn bounds(pool: &DescriptorPool) -> Result<String, Box<dyn Error>> {
    let mut requests = BTreeMap::new();
    for (name, bound) in PUBLIC {
        let service = pool.get_service_by_name(name).ok_or("a public service is gone")?;
        let inputs = service
            .methods()
            .map(|method| method.input().full_name().to_owned());
        requests.extend(inputs.map(|input| (input, bound)));
    }
    let messages = pool.all_messages().filter(|message| !message.is_map_entry());
    let code = messages.map(|message| {
        let bound = match requests.get(message.full_name()) {
            Some(bound) => format!("Some({bound})"),
            None => "None".to_owned(),
        };
        let parts: String = message.fields().filter_map(|field| part(&field)).collect();
        format!(
            "impl crate::footprint::DecodedSizeEstimate for {name} {{\n    \
                 const BOUND: Option<usize> = {bound};\n    \
                 const PARTS: &'static [crate::footprint::DecodedFieldMemoryCost] = &[{parts}];\n}}\n",
            name = message.name(),
        )
    });
    Ok(code.collect())
}

/// Generates the description of how much memory a repeated or nested field uses when decoded. Returns `None` for a
/// single scalar value.
fn part(field: &FieldDescriptor) -> Option<String> {
    let kind = field.kind();
    let (element, packed, parts) = match &kind {
        Kind::Message(entry) if field.is_map() => {
            let value = entry.map_entry_value_field();
            let key = rust_type(&entry.map_entry_key_field().kind());
            // A table has a byte and some room beside each of its entries.
            let element = format!("2 * (size_of::<({key}, {})>() + 1)", rust_type(&value.kind()));
            (element, false, format!("&[{}]", part(&value).unwrap_or_default()))
        }
        Kind::Message(message) if field.is_list() => (size_of(&kind), false, parts_of(message)),
        // It is a part of the message that it stands in.
        Kind::Message(message) => ("0".to_owned(), false, parts_of(message)),
        Kind::String | Kind::Bytes if field.is_list() => (size_of(&kind), false, "&[]".to_owned()),
        _ if field.is_list() => (size_of(&kind), true, "&[]".to_owned()),
        _ => return None,
    };
    Some(format!(
        "crate::footprint::DecodedFieldMemoryCost {{ number: {}, element: {element}, packed: {packed}, parts: {parts} }}, ",
        field.number(),
    ))
}

fn parts_of(message: &MessageDescriptor) -> String {
    format!(
        "<{} as crate::footprint::DecodedSizeEstimate>::PARTS",
        message.name()
    )
}

fn size_of(kind: &Kind) -> String {
    format!("size_of::<{}>()", rust_type(kind))
}

/// The Rust type that prost generates for a protobuf field type.
fn rust_type(kind: &Kind) -> String {
    match kind {
        Kind::Bool => "bool",
        Kind::Float => "f32",
        Kind::Double => "f64",
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 | Kind::Enum(_) => "i32",
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => "i64",
        Kind::Uint32 | Kind::Fixed32 => "u32",
        Kind::Uint64 | Kind::Fixed64 => "u64",
        Kind::String => "String",
        Kind::Bytes => "::prost::bytes::Bytes",
        Kind::Message(message) => return message.name().to_owned(),
    }
    .to_owned()
}
