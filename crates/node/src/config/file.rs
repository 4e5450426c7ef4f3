//! Configuration files: a setting a line, as TOML.

use std::io::Read;
use std::ops::Range;
use std::path::{Path, PathBuf};

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::settings::{Kind, example};
use super::values::{Input, SettingError, parse_path, unusable};
use super::{Config, SETTINGS, Setting, setting, text};

/// Longer than any configuration.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A configuration that cannot be used: what is wrong, where, and what to write instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read {}: {reason}", path.display())]
    Read { path: PathBuf, reason: String },
    #[error("{}:{line}: {problem}", path.display())]
    Line { path: PathBuf, line: usize, problem: String },
    #[error("{}: {problem}", path.display())]
    Whole { path: PathBuf, problem: Box<SettingError> },
}

/// What is wrong, and where in the text.
type Wrong = (Range<usize>, String);

fn wrong<T>(at: &Spanned<T>, problem: impl ToString) -> Wrong {
    (at.span(), problem.to_string())
}

impl Config {
    /// Reads a configuration file. Keys that it does not set keep the defaults of [`Config::embedded`]; relative paths
    /// are relative to the file's directory.
    ///
    /// # Errors
    /// Names the file, the line, and what to write there.
    pub fn from_file(path: &Path) -> Result<Config, ConfigError> {
        let mut bytes = Vec::new();
        let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        let unreadable = |reason: String| ConfigError::Read { path: path.to_path_buf(), reason };
        let length = read.map_err(|error| unreadable(error.to_string()))?;
        if length as u64 > FILE_BYTES_MAX {
            return Err(unreadable("it is larger than 1 MiB, and no configuration".to_owned()));
        }
        Config::parse(&rpc::decode_text(&bytes), path)
    }

    /// Parses the text of a configuration file that stands at `path`.
    ///
    /// # Errors
    /// As [`Config::from_file`].
    pub fn parse(text: &str, path: &Path) -> Result<Config, ConfigError> {
        let text = text::straighten(text);
        let dir = path.parent().unwrap_or(Path::new(""));
        let mut config = read(&text, dir).map_err(|(at, problem)| {
            let line = 1 + text.bytes().take(at.start).filter(|byte| *byte == b'\n').count();
            ConfigError::Line { path: path.to_path_buf(), line, problem }
        })?;
        config.state_dir = Some(path.with_extension("state")).filter(|dir| dir.is_dir());
        config.check().map_err(|problem| ConfigError::Whole { path: path.to_path_buf(), problem: problem.into() })?;
        Ok(config)
    }
}

fn read(text: &str, dir: &Path) -> Result<Config, Wrong> {
    let table = DeTable::parse(text).map_err(|error| {
        let at = error.span().unwrap_or_default();
        let begin = text[..at.start].rfind('\n').map_or(0, |end| end + 1);
        let line = text[begin..].lines().next().unwrap_or_default();
        (at.clone(), text::explain(line, error.message(), &text[at]))
    })?;
    let mut config = Config { in_file: true, ..Config::embedded(dir.join("muster-data")) };
    for (key, value) in table.get_ref() {
        let Some(setting) = setting(key.get_ref()) else {
            return Err(wrong(key, unknown(key.get_ref(), value.get_ref())));
        };
        take(&mut config, setting, value, text, dir)?;
    }
    Ok(config)
}

fn take(
    config: &mut Config,
    setting: &Setting,
    value: &Spanned<DeValue<'_>>,
    text: &str,
    dir: &Path,
) -> Result<(), Wrong> {
    let key = setting.key;
    let misshapen = |at| wrong(at, format!("{key} must be written like this: {key} = {}", example(key)));
    let input = |text| readable(key, text).map(|text| Input { told: key, text: text.trim() });
    let taken = match (setting.kind, value.get_ref()) {
        (Kind::Path(set), DeValue::String(path)) => {
            readable(key, path).and_then(|path| parse_path(Path::new(path), dir)).map(|path| set(config, path))
        }
        (Kind::Text(set) | Kind::Number(set) | Kind::List(set), DeValue::String(text)) => {
            input(text).and_then(|input| set(config, input))
        }
        (Kind::Number(set), DeValue::Integer(_) | DeValue::Boolean(_)) => {
            set(config, Input { told: key, text: &text[value.span()] })
        }
        (Kind::List(set), DeValue::Array(items)) => {
            for item in items.iter() {
                let DeValue::String(text) = item.get_ref() else { return Err(misshapen(item)) };
                input(text).and_then(|input| set(config, input)).map_err(|error| wrong(item, error))?;
            }
            Ok(())
        }
        (Kind::Labels(_), DeValue::Table(labels)) => return read_labels(config, labels, text),
        (Kind::Path(_) | Kind::Text(_), DeValue::Integer(_) | DeValue::Float(_) | DeValue::Boolean(_)) => {
            return Err(wrong(
                value,
                format!("the value of {key} must be in quotes, such as {key} = {}", example(key)),
            ));
        }
        _ => return Err(misshapen(value)),
    };
    taken.map_err(|error| wrong(value, error))
}

/// Labels may have any name but that of a setting: whatever is added at the end of a file whose last part is `[labels]` is a
/// label for TOML, and a node that misses its `join` would form a cluster of its own.
fn read_labels(config: &mut Config, labels: &DeTable<'_>, text: &str) -> Result<(), Wrong> {
    for (key, value) in labels {
        let name: &str = key.get_ref();
        if setting(name).is_some() {
            let problem =
                format!("{name} is a setting, but stands in [labels]: move this line up, above the line [labels]");
            return Err(wrong(key, problem));
        }
        let label = match value.get_ref() {
            DeValue::String(label) => readable(name, label).map_err(|problem| wrong(value, problem))?,
            DeValue::Array(_) | DeValue::Table(_) => {
                return Err(wrong(value, format!("the label {name} must be a text, such as {name} = \"a\"")));
            }
            _ => &text[value.span()],
        };
        let name = readable("the label", name).map_err(|problem| wrong(key, problem))?;
        config.labels.insert(name.to_owned(), label.to_owned());
    }
    Ok(())
}

/// Refuses a text of which some letters are unknown.
fn readable<'a>(told: &str, text: &'a str) -> Result<&'a str, SettingError> {
    if text.contains(char::REPLACEMENT_CHARACTER) {
        return Err(unusable(told, format!("{text:?} has letters that are not UTF-8: save the file as UTF-8")));
    }
    Ok(text)
}

fn unknown(name: &str, value: &DeValue<'_>) -> String {
    let keys = || SETTINGS.iter().map(|setting| setting.key);
    if let DeValue::Table(inner) = value
        && inner.keys().any(|key| setting(key.get_ref()).is_some())
    {
        return format!("there is no part [{name}]: settings stand at the top, so remove this line");
    }
    match rpc::nearest(name, keys()) {
        Some(near) => format!("unknown key \"{name}\": did you mean \"{near}\"?"),
        None => format!("unknown key \"{name}\": the keys are {}", keys().collect::<Vec<_>>().join(", ")),
    }
}
