//! `COPY ... TO STDOUT`, with which libraries for data frames read a result.

use bytes::{BufMut, Bytes};
use pgwire::messages::copy::CopyOutResponse;
use serde_json::Value;

use crate::error::{Error, NOT_SUPPORTED, Result};
use crate::portal::Rows;
use crate::values;

/// The signature, no flags, and no extension.
const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
const BINARY_TRAILER: &[u8] = &[0xff, 0xff];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    Text,
    Csv,
    Binary,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CopyOut {
    pub query: String,
    format: Format,
    has_header: bool,
}

impl CopyOut {
    /// `rest` is what follows the word `COPY`.
    pub fn parse(rest: &str) -> Result<CopyOut> {
        let unsupported = || {
            let usage = "write COPY (QUERY) TO STDOUT, or COPY TABLE TO STDOUT; the options are FORMAT text, csv or binary, and HEADER";
            Error::new(NOT_SUPPORTED, usage)
        };
        let lowered = rest.to_ascii_lowercase();
        let stdout = lowered.rfind("stdout").ok_or_else(unsupported)?;
        let source = rest[..lowered[..stdout].trim_end().strip_suffix("to").ok_or_else(unsupported)?.len()].trim();
        let query = match source.strip_suffix(')').and_then(|source| source.split_once('(')) {
            Some(("", query)) => query.to_owned(),
            Some((table, columns)) => format!("select {columns} from {table}"),
            None => format!("select * from {source}"),
        };
        let mut copy = CopyOut { query, format: Format::Text, has_header: false };
        for word in lowered[stdout + "stdout".len()..].split(|c: char| c.is_whitespace() || "(),'".contains(c)) {
            match word {
                "" | "with" | "format" | "true" | "on" => {}
                "text" => copy.format = Format::Text,
                "csv" => copy.format = Format::Csv,
                "binary" => copy.format = Format::Binary,
                "header" => copy.has_header = true,
                "false" | "off" => copy.has_header = false,
                _ => return Err(unsupported()),
            }
        }
        Ok(copy)
    }

    pub fn response(&self, rows: &Rows) -> CopyOutResponse {
        let is_binary = self.format == Format::Binary;
        CopyOutResponse::new(is_binary.into(), rows.columns.len() as i16, vec![is_binary.into(); rows.columns.len()])
    }

    /// The line with the columns' names, if one is wanted.
    pub fn header(&self, rows: &Rows) -> Option<Bytes> {
        (self.has_header && self.format != Format::Binary)
            .then(|| self.line(rows.columns.iter().map(|(name, _)| Some(name.clone()))))
    }

    /// Clients expect the binary header in one message with the first row, and with the trailer if there is none.
    pub fn row(&self, rows: &Rows, row: &Value, is_first: bool) -> Result<Bytes> {
        if self.format != Format::Binary {
            let text = |(at, (_, sql_type)): (usize, &(String, _))| Some(values::to_text(row[at].as_str()?, *sql_type));
            return Ok(self.line(rows.columns.iter().enumerate().map(text)));
        }
        let mut data = if is_first { BINARY_HEADER.to_vec() } else { Vec::new() };
        data.put_i16(rows.columns.len() as i16);
        data.put_slice(&rows.encode(row, &[1])?.data);
        Ok(data.into())
    }

    pub fn trailer(&self, is_first: bool) -> Option<Bytes> {
        (self.format == Format::Binary)
            .then(|| [if is_first { BINARY_HEADER } else { &[] }, BINARY_TRAILER].concat().into())
    }

    fn line(&self, values: impl Iterator<Item = Option<String>>) -> Bytes {
        let is_csv = self.format == Format::Csv;
        let field = |value: Option<String>| match value {
            None if is_csv => String::new(),
            None => "\\N".to_owned(),
            Some(text) if !is_csv => {
                text.replace('\\', "\\\\").replace('\t', "\\t").replace('\n', "\\n").replace('\r', "\\r")
            }
            Some(text) if text.is_empty() || text == "\\." || text.contains([',', '"', '\n', '\r']) => {
                format!("\"{}\"", text.replace('"', "\"\""))
            }
            Some(text) => text,
        };
        (values.map(field).collect::<Vec<_>>().join(if is_csv { "," } else { "\t" }) + "\n").into()
    }
}
