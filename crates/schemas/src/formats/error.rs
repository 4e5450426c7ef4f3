//! Why a schema is invalid, and why one schema cannot read the data of another.

use serde_json::Value;

/// Why a schema cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidSchema {
    #[error("not valid JSON: {0}")]
    Json(serde_json::Error),
    #[error("version {version} cannot be parsed: {error}")]
    EarlierVersion { version: u32, error: Box<InvalidSchema> },

    // Avro
    #[error(transparent)]
    Avro(#[from] apache_avro::Error),
    #[error("a record, enum or fixed type has no name")]
    UnnamedType,
    #[error("{name} is defined twice")]
    DefinedTwice { name: String },
    #[error("a field must be an object")]
    FieldNotObject,
    #[error("a field has no type")]
    FieldWithoutType,

    // JSON Schema
    #[error("a JSON Schema must be an object or a boolean")]
    NotASchema,
    #[error("the keyword {keyword} cannot have the value {value}")]
    KeywordValue { keyword: String, value: Value },
    #[error(transparent)]
    Reference(#[from] UnresolvedRef),

    /// The debug form has file, line and column.
    #[error("{0:?}")]
    Protobuf(protox::Error),
}

/// A `$ref` of a JSON Schema that leads to no schema.
#[derive(Debug, thiserror::Error)]
#[error("the $ref {0:?} is neither in the schema nor among its references")]
pub(super) struct UnresolvedRef(pub String);

/// Why the reader's schema does not read all that the writer's can write.
#[derive(Debug, thiserror::Error)]
pub(super) enum Incompatibility {
    /// The mismatch is boxed because comparisons recurse as deeply as schemas nest.
    #[error("{path}: {mismatch}")]
    At { path: String, mismatch: Box<Mismatch> },
    #[error("the packages differ: {writer:?} and {reader:?}")]
    Packages { writer: Box<str>, reader: Box<str> },
    #[error(transparent)]
    Reference(#[from] UnresolvedRef),
}

/// How two schemas differ in one place.
#[derive(Debug, thiserror::Error)]
pub(super) enum Mismatch {
    #[error("{writer} cannot be read as {reader}")]
    Types { writer: String, reader: String },
    #[error("the reader accepts less")]
    NoAlternative,

    // Avro
    #[error("the reader's enum lacks symbols and has no default")]
    EnumSymbols,
    #[error("the fixed sizes differ")]
    FixedSize,
    #[error("the writer lacks this field, and the reader has no default for it")]
    FieldWithoutDefault,

    // JSON Schema
    #[error("only one of the two drafts knows {keyword}")]
    Drafts { keyword: &'static str },
    #[error("a definition has changed that a $dynamicRef may show to `unevaluated*`")]
    DynamicDefinition,
    #[error("the reader does not allow this")]
    Forbidden,
    #[error("the writer allows anything here (an open content model), the reader does not")]
    OpenContent,
    #[error("the reader does not accept {0}")]
    Value(Value),
    #[error("the reader does not accept every {0}")]
    Kind(&'static str),
    #[error("the reader adds or changes {}", .0.join("/"))]
    ChangedKeywords(&'static [&'static str]),
    #[error("the reader's {keyword} is stricter")]
    StricterBound { keyword: &'static str },
    #[error("only the reader requires this property, and it has no default")]
    RequiredProperty,
    #[error("the reader requires more")]
    Dependency,
    #[error("only the reader requires unique items")]
    UniqueItems,

    // Protobuf
    #[error("the reader lacks this message")]
    MessageRemoved,
    #[error("the reader lacks this required field")]
    RequiredFieldRemoved,
    #[error("only the reader requires this field")]
    RequiredFieldAdded,
    #[error("the reader's oneof lacks this field")]
    OneofFieldRemoved,
    #[error("the writer can set this together with another field of the reader's oneof")]
    MovedIntoOneof,
    #[error("a number cannot change between singular and repeated")]
    Cardinality,
}

impl Mismatch {
    pub fn at(self, path: &str) -> Incompatibility {
        Incompatibility::At { path: path.to_owned(), mismatch: Box::new(self) }
    }
}
