//! A place in a Compose file. Its text has the variables filled in.

use std::path::{Path, PathBuf};

use serde_json::Value;
use textfiles::yaml::{Content, Node, Tag};

use super::sources::{Place, Sources};
use super::variables::Variables;

pub(crate) type Result<T> = std::result::Result<T, Problem>;

/// A refusal or a note. It quotes no value of a variable, which may be a secret.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Problem {
    line: usize,
    path: String,
    text: String,
}

#[derive(Clone)]
pub(crate) struct Field<'a> {
    node: &'a Node,
    path: String,
    pub sources: &'a Sources,
}

impl Problem {
    /// `text` continues a sentence that begins with the key.
    pub fn new(line: usize, path: &str, text: String) -> Problem {
        Problem { line, path: rpc::human::shorten(path.trim_start_matches('.'), 120), text }
    }

    pub fn describe(&self, sources: &Sources) -> String {
        format!("{}: `{}` {}", sources.place(self.line), self.path, self.text)
    }
}

impl<'a> Field<'a> {
    pub fn root(node: &'a Node, sources: &'a Sources) -> Field<'a> {
        Field::at(node, "", sources)
    }

    pub fn at(node: &'a Node, path: &str, sources: &'a Sources) -> Field<'a> {
        Field { node, path: path.to_owned(), sources }
    }

    pub fn node(&self) -> &'a Node {
        self.node
    }

    pub fn variables(&self) -> &'a Variables {
        &self.sources.variables[self.sources.scope(self.line()).variables]
    }

    /// The meaning of a path that is written here.
    pub fn resolve(&self, written: &str) -> PathBuf {
        match (written.strip_prefix("~/").or((written == "~").then_some("")), self.variables().get("HOME")) {
            (Some(rest), Some(home)) => Path::new(home).join(rest),
            // A file from Windows may have backslashes.
            _ => self.sources.scope(self.line()).directory.join(written.replace('\\', "/")),
        }
    }

    pub fn local_path(&self) -> Result<PathBuf> {
        Ok(images::normalized(&self.resolve(&self.text()?)))
    }

    pub fn place(&self) -> Place {
        self.sources.place(self.line())
    }

    /// As [`Sources`] numbers it.
    pub fn line(&self) -> usize {
        self.node.line
    }

    /// `text` continues a sentence that begins with the key.
    pub fn problem(&self, text: impl ToString) -> Problem {
        Problem::new(self.line(), &self.path, text.to_string())
    }

    fn child(&self, key: &str, node: &'a Node) -> Field<'a> {
        Field { node, path: format!("{}.{key}", self.path), sources: self.sources }
    }

    pub fn is_map(&self) -> bool {
        matches!(*self.node.content, Content::Map(_))
    }

    pub fn is_list(&self) -> bool {
        matches!(*self.node.content, Content::List(_))
    }

    fn is_null(&self) -> bool {
        matches!(*self.node.content, Content::Null)
    }

    /// Also a key without a value.
    pub fn entry(&self, key: &str) -> Option<Field<'a>> {
        let Content::Map(fields) = &*self.node.content else { return None };
        Some(self.child(key, fields.get(key).filter(|node| node.tag != Some(Tag::Reset))?))
    }

    /// The value at a path of keys such as `deploy.replicas`.
    pub fn get(&self, path: &str) -> Option<Field<'a>> {
        path.split('.').try_fold(self.clone(), |field, key| field.entry(key)).filter(|field| !field.is_null())
    }

    pub fn require(&self, key: &str) -> Result<Field<'a>> {
        self.get(key).ok_or_else(|| self.problem(format!("needs `{key}`")))
    }

    pub fn text(&self) -> Result<String> {
        let Content::Text(text) = &*self.node.content else { return Err(self.problem("must be text")) };
        self.variables().expand(text).map_err(|error| self.problem(error))
    }

    pub fn text_at(&self, path: &str) -> Result<Option<String>> {
        self.get(path).map(|field| field.text()).transpose()
    }

    pub fn flag_at(&self, path: &str, default: bool) -> Result<bool> {
        let Some(field) = self.get(path) else { return Ok(default) };
        match field.text()?.to_lowercase().as_str() {
            "true" | "yes" | "on" => Ok(true),
            "false" | "no" | "off" => Ok(false),
            _ => Err(field.problem("must be true or false")),
        }
    }

    pub fn entries(&self) -> Result<Vec<(String, Field<'a>)>> {
        match &*self.node.content {
            Content::Map(fields) => Ok(fields.keys().filter_map(|key| Some((key.clone(), self.entry(key)?))).collect()),
            Content::Null => Ok(Vec::new()),
            _ => Err(self.problem("must be `KEY: VALUE` pairs")),
        }
    }

    /// The items of a list, or the one value that stands in its place.
    pub fn items(&self) -> Vec<Field<'a>> {
        match &*self.node.content {
            Content::List(items) => items.iter().map(|node| Field { node, ..self.clone() }).collect(),
            _ => vec![self.clone()],
        }
    }

    pub fn items_at(&self, path: &str) -> Vec<Field<'a>> {
        self.get(path).map(|field| field.items()).unwrap_or_default()
    }

    pub fn texts_at(&self, path: &str) -> Result<Vec<String>> {
        self.items_at(path).iter().map(Field::text).collect()
    }

    /// A list of names, or a mapping from names to their options.
    pub fn named_at(&self, path: &str) -> Result<Vec<(String, Field<'a>)>> {
        match self.get(path) {
            Some(field) if field.is_map() => field.entries(),
            _ => self.items_at(path).into_iter().map(|item| Ok((item.text()?, item))).collect(),
        }
    }

    /// A list of `NAME[=VALUE]`, or a mapping. A name without a value gets that of its variable, if that is set.
    pub fn pairs(&self) -> Result<Vec<(String, Option<String>)>> {
        let mut pairs = self.written_pairs()?;
        for (name, value) in &mut pairs {
            *value = value.take().or_else(|| self.variables().get(name).cloned());
        }
        Ok(pairs)
    }

    fn written_pairs(&self) -> Result<Vec<(String, Option<String>)>> {
        if self.is_map() {
            return self
                .entries()?
                .into_iter()
                .map(|(name, value)| Ok((name, (!value.is_null()).then(|| value.text()).transpose()?)))
                .collect();
        }
        let split = |text: String| match text.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => (text, None),
        };
        self.items().iter().map(|item| item.text().map(split)).collect()
    }

    /// A list, or text that is split as a shell would do it.
    pub fn words(&self) -> Result<Vec<String>> {
        if self.is_list() {
            return self.items().iter().map(Field::text).collect();
        }
        // Compose knows no comments here. YAML has no zero bytes, so one can stand in for `#`.
        let words =
            shlex::split(&self.text()?.replace('#', "\0")).ok_or_else(|| self.problem("lacks a closing quote"))?;
        Ok(words.into_iter().map(|word| word.replace('\0', "#")).collect())
    }

    /// With all scalars as text, which a manifest accepts.
    pub fn json(&self) -> Result<Value> {
        match &*self.node.content {
            Content::Null => Ok(Value::Null),
            Content::Text(_) => self.text().map(Value::from),
            Content::List(_) => self.items().iter().map(Field::json).collect(),
            Content::Map(_) => self.entries()?.into_iter().map(|(key, field)| Ok((key, field.json()?))).collect(),
        }
    }
}
