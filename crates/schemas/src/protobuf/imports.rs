//! Resolves imports to referenced schemas and to the standard files that serializers do not register.

use std::collections::HashMap;

use protox::file::{File, FileResolver, GoogleFileResolver};

/// The declarations in `google/type/NAME.proto`, with the name of a file in `google/protobuf` that they import.
const GOOGLE_TYPES: [(&str, Option<&str>, &str); 17] = [
    (
        "calendar_period",
        None,
        "enum CalendarPeriod { CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3; MONTH = 4; QUARTER = 5; \
         HALF = 6; YEAR = 7; }",
    ),
    (
        "color",
        Some("wrappers"),
        "message Color { float red = 1; float green = 2; float blue = 3; google.protobuf.FloatValue alpha = 4; }",
    ),
    (
        "date",
        None,
        "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }",
    ),
    (
        "datetime",
        Some("duration"),
        "message DateTime { int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5; \
         int32 seconds = 6; int32 nanos = 7; \
         oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } } \
         message TimeZone { string id = 1; string version = 2; }",
    ),
    (
        "dayofweek",
        None,
        "enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3; THURSDAY = 4; FRIDAY = 5; \
         SATURDAY = 6; SUNDAY = 7; }",
    ),
    ("decimal", None, "message Decimal { string value = 1; }"),
    (
        "expr",
        None,
        "message Expr { string expression = 1; string title = 2; string description = 3; string location = 4; }",
    ),
    (
        "fraction",
        None,
        "message Fraction { int64 numerator = 1; int64 denominator = 2; }",
    ),
    (
        "interval",
        Some("timestamp"),
        "message Interval { google.protobuf.Timestamp start_time = 1; google.protobuf.Timestamp end_time = 2; }",
    ),
    (
        "latlng",
        None,
        "message LatLng { double latitude = 1; double longitude = 2; }",
    ),
    (
        "localized_text",
        None,
        "message LocalizedText { string text = 1; string language_code = 2; }",
    ),
    (
        "money",
        None,
        "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }",
    ),
    (
        "month",
        None,
        "enum Month { MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4; MAY = 5; JUNE = 6; JULY = 7; \
         AUGUST = 8; SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12; }",
    ),
    (
        "phone_number",
        None,
        "message PhoneNumber { message ShortCode { string region_code = 1; string number = 2; } \
         oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }",
    ),
    (
        "postal_address",
        None,
        "message PostalAddress { int32 revision = 1; string region_code = 2; string language_code = 3; \
         string postal_code = 4; string sorting_code = 5; string administrative_area = 6; string locality = 7; \
         string sublocality = 8; repeated string address_lines = 9; repeated string recipients = 10; \
         string organization = 11; }",
    ),
    (
        "quaternion",
        None,
        "message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }",
    ),
    (
        "timeofday",
        None,
        "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }",
    ),
];

const CONFLUENT_META: &str = "message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; \
    repeated Rule rules = 4; } \
    message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; } \
    extend google.protobuf.FileOptions { Meta file_meta = 1088; } \
    extend google.protobuf.MessageOptions { Meta message_meta = 1088; } \
    extend google.protobuf.FieldOptions { Meta field_meta = 1088; } \
    extend google.protobuf.EnumOptions { Meta enum_meta = 1088; } \
    extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }";
const CONFLUENT_DECIMAL: &str = "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }";

const CONFLUENT_VARIANT: &str = "message Variant { bytes metadata = 1; bytes value = 2; }";

fn standard_source(path: &str) -> Option<String> {
    let (package, import, declarations) = match path {
        "confluent/meta.proto" => ("confluent", Some("descriptor"), CONFLUENT_META),
        "confluent/type/variant.proto" => ("confluent.type", None, CONFLUENT_VARIANT),
        // The Java and Python clients use different folders.
        "confluent/type/decimal.proto" | "confluent/types/decimal.proto" => {
            ("confluent.type", None, CONFLUENT_DECIMAL)
        }
        _ => {
            let wanted = path.strip_prefix("google/type/")?.strip_suffix(".proto")?;
            let (_, import, declarations) = GOOGLE_TYPES.iter().find(|(name, ..)| *name == wanted)?;
            ("google.type", *import, *declarations)
        }
    };
    let import = import.map(|name| format!("import \"google/protobuf/{name}.proto\";"));
    Some(format!(
        "syntax = \"proto3\"; package {package}; {} {declarations}",
        import.unwrap_or_default()
    ))
}

/// The files that a schema may import. It never reads the file system.
#[derive(Default)]
pub(super) struct ImportResolver(HashMap<String, File>);

impl ImportResolver {
    /// Adds a file. It replaces an earlier one of the same name.
    pub(super) fn add(&mut self, file: File) {
        self.0.insert(file.name().to_owned(), file);
    }
}

impl FileResolver for ImportResolver {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        // Options and the JSON mapping rely on the real well-known types, so a reference cannot replace them.
        GoogleFileResolver::new()
            .open_file(name)
            .or_else(|not_found| match self.0.get(name) {
                Some(file) => Ok(file.clone()),
                None => File::from_source(name, &standard_source(name).ok_or(not_found)?),
            })
    }
}

#[cfg(test)]
mod tests {
    use super::super::ProtobufSchema;
    use super::*;

    #[test]
    fn every_standard_file_compiles() {
        let google = GOOGLE_TYPES
            .iter()
            .map(|(name, ..)| format!("google/type/{name}"));
        let files = google.chain(["confluent/meta", "confluent/type/decimal"].map(str::to_owned));
        let imports: Vec<String> = files.map(|file| format!("import \"{file}.proto\";")).collect();
        let schema = ProtobufSchema::parse(&imports.concat(), &[]).unwrap();
        assert_eq!(schema.file.dependencies().len(), 19);
    }
}
