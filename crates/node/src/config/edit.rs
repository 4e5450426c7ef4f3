//! Changes settings in the text of a configuration file, and keeps its other lines.

use std::path::Path;

use toml::Value;
use toml::de::DeTable;

use super::{Config, Setting, SettingError, text};

impl Setting {
    /// The text of a configuration file in which this setting has the values of its flag.
    ///
    /// # Errors
    /// If a value is wrong, or the text is not TOML.
    pub fn edit(&self, file: &str, values: &[String]) -> Result<String, SettingError> {
        let mut parsed = Config::embedded(Path::new(""));
        values.iter().try_for_each(|value| self.set(&mut parsed, value))?;
        // Single values stay as they were typed: parsing would replace a host's name with its address.
        let value = if self.is_list() { (self.get)(&parsed) } else { values.last().cloned().map(Value::String) };
        value.map_or(Ok(file.to_owned()), |value| self.replace(file, Some(value)))
    }

    /// The text of a configuration file without this setting.
    ///
    /// # Errors
    /// If the text is not TOML.
    pub fn remove(&self, file: &str) -> Result<String, SettingError> {
        self.replace(file, None)
    }

    fn replace(&self, file: &str, value: Option<Value>) -> Result<String, SettingError> {
        let file = text::straighten(file);
        let table = DeTable::parse(&file).map_err(|error| SettingError::Syntax(Box::new(error)))?;
        let line_of = |at: usize| file[..at].matches('\n').count();
        let mut old = Vec::new();
        if let Some((key, value)) = table.get_ref().get_key_value(self.key) {
            old.push(line_of(key.span().start));
            let spans = match value.get_ref().as_table() {
                Some(labels) if !file[value.span()].starts_with('{') => labels.values().map(|it| it.span()).collect(),
                _ => vec![value.span()],
            };
            old.extend(spans.into_iter().flat_map(|span| line_of(span.start)..=line_of(span.end)));
        }
        let mut lines: Vec<_> = file.lines().enumerate().filter(|(at, _)| !old.contains(at)).map(|it| it.1).collect();
        // Below a table's header it would belong to that table.
        let header = lines.iter().position(|line| line.trim_start().starts_with('['));
        let line = value.map(|value| format!("{} = {value}", self.key));
        if let Some(line) = &line {
            lines.insert(old.into_iter().min().or(header).unwrap_or(lines.len()), line);
        }
        Ok(lines.join("\n") + "\n")
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_setting_changes() {
        for (before, key, value, after) in [
            ("# name = 'a'", "name", "b", "# name = 'a'\nname = \"b\"\n"),
            ("'name' = 'a'\r\n# why\r\n", "name", "b", "name = \"b\"\n# why\n"),
            ("[labels]\nx = 1", "api_listen", "localhost:1", "api_listen = \"localhost:1\"\n[labels]\nx = 1\n"),
            ("peers = [\n'a:1',\n]\nname = 'a'", "peers", "[::1]:2", "peers = [\"[::1]:2\"]\nname = 'a'\n"),
            ("name = 'a'\n[labels]\nx = 1\ny = 2\n", "labels", "z=3", "name = 'a'\nlabels = { z = \"3\" }\n"),
            ("labels.x = 1\nname = 'a'\nlabels.y = 2", "labels", "z=3", "labels = { z = \"3\" }\nname = 'a'\n"),
            ("labels = {\nx = 1\n}", "labels", "z=3", "labels = { z = \"3\" }\n"),
        ] {
            assert_eq!(crate::setting(key).unwrap().edit(before, &[value.to_owned()]).unwrap(), after);
        }
        assert!(
            crate::setting("name").unwrap().edit("", &["a\nb".to_owned()]).unwrap_err().to_string().contains("--name")
        );
    }
}
