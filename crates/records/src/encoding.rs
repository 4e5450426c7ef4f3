//! Bytes in JSON: as text, or in base64.

use data_encoding::BASE64;
use rpc::OpError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a value is written in JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Encoding {
    /// As text.
    #[default]
    Text,
    /// In base64, for bytes that are not text and for text with control characters.
    Base64,
}

impl Encoding {
    /// The bytes that `text` stands for. An error names `field`.
    pub fn decode(self, field: &str, text: String) -> Result<Vec<u8>, OpError> {
        match self {
            Encoding::Text => Ok(text.into_bytes()),
            Encoding::Base64 => BASE64
                .decode(text.as_bytes())
                .map_err(|error| OpError::field(field, format!("is not valid base64: {error}"))),
        }
    }
}

/// The value as text, if JSON is to have it as text. Control characters, also those beyond ASCII such as U+009B, can move a
/// terminal's cursor, and most take six bytes in JSON. Ends of lines and tabs take two, as quotes do.
#[must_use]
pub fn plain_text(value: &[u8]) -> Option<&str> {
    let plain = |c: char| !c.is_control() || matches!(c, '\t' | '\n' | '\r');
    std::str::from_utf8(value).ok().filter(|text| text.chars().all(plain))
}
