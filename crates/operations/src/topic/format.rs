//! Templates for records, such as `{partition}:{offset} {value}`.

use jiff::Timestamp;
use records::RecordView;
use rpc::OpError;

type Render = fn(&RecordView) -> String;

const FIELDS: [(&str, Render); 8] = [
    ("partition", |record| record.partition.to_string()),
    ("offset", |record| record.offset.to_string()),
    ("timestamp", timestamp),
    ("key", |record| or_null(record.key.as_deref())),
    ("value", |record| or_null(record.value.as_deref())),
    ("headers", headers),
    ("decoded_key", |record| or_null(record.key_text().as_deref())),
    ("decoded_value", |record| or_null(record.value_text().as_deref())),
];

/// A template that was checked.
pub(crate) struct Format {
    /// Each field with the text before it.
    fields: Vec<(String, Render)>,
    end: String,
}

impl Format {
    /// # Errors
    /// The template has a field that is unknown, repeated, or not closed.
    pub fn parse(template: &str) -> Result<Format, OpError> {
        let wrong = || {
            let known = FIELDS.map(|(name, _)| format!("{{{name}}}")).join(", ");
            OpError::field("format", format!("is {template:?}: the fields are {known}, each at most once"))
        };
        let (mut unused, mut fields, mut rest) = (FIELDS.to_vec(), Vec::new(), template);
        while let Some((before, opened)) = rest.split_once('{') {
            let (name, after) = opened.split_once('}').ok_or_else(wrong)?;
            let at = unused.iter().position(|(known, _)| *known == name).ok_or_else(wrong)?;
            fields.push((before.to_owned(), unused.remove(at).1));
            rest = after;
        }
        Ok(Format { fields, end: rest.to_owned() })
    }

    pub fn render(&self, record: &RecordView) -> String {
        self.fields.iter().fold(String::new(), |line, (before, field)| line + before + &field(record)) + &self.end
    }
}

fn or_null(text: Option<&str>) -> String {
    text.unwrap_or("(null)").to_owned()
}

fn timestamp(record: &RecordView) -> String {
    Timestamp::from_millisecond(record.timestamp_ms)
        .map_or_else(|_| record.timestamp_ms.to_string(), |it| it.to_string())
}

fn headers(record: &RecordView) -> String {
    // Names are escaped, because they may contain control characters.
    let each = record.headers.iter().map(|it| format!("{}={}", it.name.escape_debug(), or_null(it.value.as_deref())));
    each.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_filled_in_and_unknown_ones_refused() {
        let headers = vec![("a\n".to_owned(), Some("1".into())), ("b".to_owned(), None)];
        let record = stream::Record { key: None, value: Some("{key}".into()), headers, timestamp: 1_500 };
        let render = |template| Format::parse(template).ok().map(|it| it.render(&RecordView::new(2, 7, &record)));
        assert_eq!(render("{partition}:{offset} {key}={value}.").as_deref(), Some("2:7 (null)={key}."));
        assert_eq!(render("{timestamp} {headers}").as_deref(), Some(r"1970-01-01T00:00:01.5Z a\n=1,b=(null)"));
        for wrong in ["{", "{}", "{size}", "{value}{value}"] {
            assert_eq!(render(wrong), None, "{wrong}");
        }
    }
}
