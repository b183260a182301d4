//! Opens files that protoc rejects and Confluent's parser accepts.

use prost_reflect::prost_types::UninterpretedOption;
use prost_reflect::{DynamicMessage, ReflectMessage, Value};
use protox::file::File;

use super::{open, serialized_descriptor};

const META_FILE: &str = "confluent/meta.proto";

/// Whether a text may have an option such as `confluent.field_meta`.
pub(super) fn may_use_meta(text: &str) -> bool {
    text.contains("confluent.") && text.contains("_meta")
}

/// Adds the import of Confluent's options, which Connect's converter omits.
pub(super) fn open_with_meta(name: &str, text: &str) -> Result<File, String> {
    let file = open(name, text)?;
    let imports = &file.file_descriptor_proto().dependency;
    if name == META_FILE || !may_use_meta(text) || imports.iter().any(|path| path == META_FILE) {
        return Ok(file);
    }
    // At the end, it leaves the line numbers in errors unchanged.
    open(name, &format!("{text}\nimport \"{META_FILE}\";"))
}

/// Also drops custom options, which do not affect the encoding. Confluent's stay, because rules depend on their tags.
pub(super) fn open_without_custom_options(name: &str, text: &str) -> Result<File, String> {
    let file = open_with_meta(name, text)?;
    if serialized_descriptor(text).is_some() {
        return Ok(file);
    }
    let mut descriptor = file.file_descriptor_proto().clone();
    descriptor.source_code_info = None;
    let mut descriptor = descriptor.transcode_to_dynamic();
    drop_custom_options(&mut descriptor);
    descriptor
        .transcode_to()
        .map(File::from_file_descriptor_proto)
        .map_err(|error| error.to_string())
}

fn is_custom(option: &Value) -> bool {
    let option = option
        .as_message()
        .and_then(|option| option.transcode_to::<UninterpretedOption>().ok());
    let first = option.as_ref().and_then(|option| option.name.first());
    first.is_some_and(|first| first.is_extension && !may_use_meta(&first.name_part))
}

fn drop_custom_options(message: &mut DynamicMessage) {
    for (field, value) in message.fields_mut() {
        match value {
            Value::List(options) if field.name() == "uninterpreted_option" => {
                options.retain(|option| !is_custom(option));
            }
            Value::List(items) => items
                .iter_mut()
                .filter_map(Value::as_message_mut)
                .for_each(drop_custom_options),
            Value::Message(inner) => drop_custom_options(inner),
            _ => {}
        }
    }
}
