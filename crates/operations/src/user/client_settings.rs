//! The settings of Kafka's client libraries for a login, and their file formats.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Library {
    Java,
    Librdkafka,
}

pub(super) enum Credential {
    Password {
        mechanism: &'static str,
        password: String,
    },
    /// Both in PEM.
    Certificate {
        certificate: String,
        key: String,
    },
}

/// Without `trusted`, the client relies on the authorities of its system.
pub(super) fn settings(
    library: Library,
    user: &str,
    credential: &Credential,
    trusted: Option<&str>,
) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    let mut set = |key: &str, value: &str| drop(all.insert(key.to_owned(), value.to_owned()));
    set("security.protocol", if matches!(credential, Credential::Password { .. }) { "SASL_SSL" } else { "SSL" });
    match (library, credential) {
        (Library::Java, Credential::Password { mechanism, password }) => {
            let module = if *mechanism == "PLAIN" { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
            let password = password.replace('\\', "\\\\").replace('"', "\\\"");
            let login = format!("required username=\"{user}\" password=\"{password}\";");
            set("sasl.mechanism", mechanism);
            set("sasl.jaas.config", &format!("org.apache.kafka.common.security.{module} {login}"));
        }
        (Library::Java, Credential::Certificate { certificate, key }) => {
            set("ssl.keystore.type", "PEM");
            set("ssl.keystore.certificate.chain", certificate);
            set("ssl.keystore.key", key);
        }
        (Library::Librdkafka, Credential::Password { mechanism, password }) => {
            set("sasl.mechanism", mechanism);
            set("sasl.username", user);
            set("sasl.password", password);
        }
        (Library::Librdkafka, Credential::Certificate { certificate, key }) => {
            set("ssl.certificate.pem", certificate);
            set("ssl.key.pem", key);
        }
    }
    match (library, trusted) {
        (Library::Java, Some(trusted)) => {
            set("ssl.truststore.type", "PEM");
            set("ssl.truststore.certificates", trusted);
        }
        (Library::Librdkafka, Some(trusted)) => set("ssl.ca.pem", trusted),
        (_, None) => {}
    }
    all
}

/// A value in a Java properties file, which is read as Latin-1.
pub(super) fn java_property(value: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(b'\\') => "\\\\".to_owned(),
        Ok(b'\n') => "\\n".to_owned(),
        Ok(printable @ b' '..=b'~') => char::from(printable).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.trim_end().encode_utf16().map(escape).collect()
}
