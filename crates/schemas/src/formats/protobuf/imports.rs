//! Where imports come from: a schema's references, and the files that serializers expect a registry to know. Never from disk.

use protox::Error;
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::prost::encoding::string;

use crate::formats::Source;

/// The file name of the schema itself.
pub(super) const ROOT: &str = "default";

/// The types in `google/type/NAME.proto`. They are never served. The common ones have their fields, to decode records.
const GOOGLE_TYPES: &[(&str, &str)] = &[
    ("calendar_period", "enum CalendarPeriod { CALENDAR_PERIOD_UNSPECIFIED = 0; }"),
    ("color", "message Color {}"),
    ("date", "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    ("datetime", "message DateTime {} message TimeZone {}"),
    ("dayofweek", "enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED = 0; }"),
    ("decimal", "message Decimal { string value = 1; }"),
    ("expr", "message Expr {}"),
    ("fraction", "message Fraction {}"),
    ("interval", "message Interval {}"),
    ("latlng", "message LatLng { double latitude = 1; double longitude = 2; }"),
    ("localized_text", "message LocalizedText {}"),
    ("money", "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }"),
    ("month", "enum Month { MONTH_UNSPECIFIED = 0; }"),
    ("phone_number", "message PhoneNumber { message ShortCode {} }"),
    ("postal_address", "message PostalAddress {}"),
    ("quaternion", "message Quaternion {}"),
    ("timeofday", "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }"),
];

/// The options with which Confluent's serializers annotate schemas.
const META: &str = r#"
    package confluent;
    import "google/protobuf/descriptor.proto";
    message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4; }
    message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
    extend google.protobuf.FileOptions { Meta file_meta = 1088; }
    extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
    extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
    extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
    extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }
"#;

pub(super) struct Imports(pub Source);

impl FileResolver for Imports {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        if name == ROOT {
            let Some(mut descriptor) = serialized(&self.0.text) else { return File::from_source(name, &self.0.text) };
            // Field 1 is the file's name, and the last value of a field wins.
            string::encode(1, &ROOT.to_owned(), &mut descriptor);
            return File::decode_file_descriptor_proto(&descriptor[..]).map_err(Error::new);
        }
        // From the end: direct references come after indirect ones of the same name.
        match (self.0.imports.iter().rfind(|(import, _)| import == name), built_in(name)) {
            (Some((_, text)), _) => File::from_source(name, text),
            (None, Some(text)) => File::from_source(name, &format!("syntax = \"proto3\"; {text}")),
            (None, None) => GoogleFileResolver::new().open_file(name),
        }
    }
}

/// The descriptor, if the schema was sent as one.
pub(super) fn serialized(text: &str) -> Option<Vec<u8>> {
    data_encoding::BASE64.decode(text.trim().as_bytes()).ok()
}

fn built_in(name: &str) -> Option<String> {
    Some(match name.strip_suffix(".proto")? {
        "confluent/meta" => META.into(),
        "confluent/type/decimal" => {
            "package confluent.type; message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }".into()
        }
        "confluent/type/variant" => "package confluent.type; message Variant {}".into(),
        "confluent/types/decimal" => "import public \"confluent/type/decimal.proto\";".into(),
        other => {
            let file = other.strip_prefix("google/type/")?;
            format!("package google.type; {}", GOOGLE_TYPES.iter().find(|(known, _)| *known == file)?.1)
        }
    })
}
