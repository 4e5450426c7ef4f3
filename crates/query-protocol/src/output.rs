//! The results of a job.

use base::ErrorCode;
use serde::{Deserialize, Serialize};

/// The last one is `Done` or `Failed`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Output {
    /// Comes several times a second, and so also shows that the job lives.
    Progress(Progress),
    /// The statement is valid. Its columns come with the first rows, because reading may still widen their types.
    Planned,
    Columns {
        columns: Vec<(String, SqlType)>,
        parameters: Vec<SqlType>,
        /// The parameters, counted from 0, that are lists of their type.
        #[serde(default)]
        lists: Vec<usize>,
    },
    /// Values are text, so that no number is rounded on its way.
    Rows(Vec<Vec<Option<String>>>),
    Hits {
        hits: Vec<Hit>,
        words: Vec<String>,
    },
    /// The next bytes of an export's file, in base64.
    File {
        name: String,
        data: String,
        is_complete: bool,
    },
    Done(Summary),
    Failed(Error),
}

/// The types of a result.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SqlType {
    Boolean,
    Bigint,
    Double,
    Numeric,
    Text,
    Date,
    /// In UTC, as RFC 3339 writes it.
    Timestamp,
    /// Lists and records.
    Json,
}

impl SqlType {
    pub const ALL: [SqlType; 8] = {
        use SqlType::{Bigint, Boolean, Date, Double, Json, Numeric, Text, Timestamp};
        [Boolean, Bigint, Double, Numeric, Text, Date, Timestamp, Json]
    };

    #[must_use]
    pub fn name(self) -> &'static str {
        self.names().0
    }

    #[must_use]
    pub fn named(name: &str) -> Option<SqlType> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    #[must_use]
    pub fn in_postgres(self) -> PostgresType {
        let (_, oid, short_name, name, bytes) = self.names();
        let array_oid = match self {
            SqlType::Boolean => 1_000,
            SqlType::Bigint => 1_016,
            SqlType::Double => 1_022,
            SqlType::Numeric => 1_231,
            SqlType::Text => 1_009,
            SqlType::Date => 1_182,
            SqlType::Timestamp => 1_185,
            SqlType::Json => 199,
        };
        PostgresType { oid, array_oid, short_name, name, bytes }
    }

    fn names(self) -> (&'static str, u32, &'static str, &'static str, i16) {
        match self {
            SqlType::Boolean => ("boolean", 16, "bool", "boolean", 1),
            SqlType::Bigint => ("bigint", 20, "int8", "bigint", 8),
            SqlType::Double => ("double", 701, "float8", "double precision", 8),
            SqlType::Numeric => ("numeric", 1700, "numeric", "numeric", -1),
            SqlType::Text => ("text", 25, "text", "text", -1),
            SqlType::Date => ("date", 1082, "date", "date", 4),
            SqlType::Timestamp => ("timestamp", 1184, "timestamptz", "timestamp with time zone", 8),
            SqlType::Json => ("json", 114, "json", "json", -1),
        }
    }
}

/// The settings that PostgreSQL's clients ask for. None of them can be changed.
pub const POSTGRES_SETTINGS: [(&str, &str); 17] = [
    ("server_version", "15.0 (muster)"),
    ("server_version_num", "150000"),
    ("server_encoding", "UTF8"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("TimeZone", "UTC"),
    ("integer_datetimes", "on"),
    ("standard_conforming_strings", "on"),
    ("default_transaction_read_only", "on"),
    ("transaction_read_only", "on"),
    ("transaction_isolation", "read committed"),
    ("search_path", "public, system"),
    ("jit", "off"),
    ("max_index_keys", "32"),
    ("max_identifier_length", "249"),
    ("default_table_access_method", "heap"),
    ("default_transaction_isolation", "read committed"),
];

/// A row of PostgreSQL's `pg_type`.
pub struct PostgresType {
    pub oid: u32,
    /// That of an array of this type.
    pub array_oid: u32,
    pub short_name: &'static str,
    pub name: &'static str,
    /// -1 if it varies.
    pub bytes: i16,
}

/// Counts offsets, of which compacted topics have more than records.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    pub from_log: u64,
    pub from_files: u64,
    pub total: u64,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct Hit {
    pub partition: u32,
    pub offset: i64,
    pub score: f32,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    pub rows: u64,
    /// There were more rows than the caller wanted.
    pub is_truncated: bool,
    pub read: Progress,
    pub warnings: Vec<String>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Error {
    code: String,
    pub message: String,
    pub hint: Option<String>,
}

impl Error {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Error {
        Error { code: code.as_str().to_owned(), message: message.into(), hint: None }
    }

    #[must_use]
    pub fn hint(self, hint: impl Into<String>) -> Error {
        Error { hint: Some(hint.into()), ..self }
    }

    #[must_use]
    pub fn code(&self) -> ErrorCode {
        ErrorCode::ALL.iter().copied().find(|code| code.as_str() == self.code).unwrap_or(ErrorCode::Internal)
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
