//! Reads YAML into a tree of text with line numbers. Types come later, from a schema, so `no` and `0644` stay as written.
//!
//! Aliases share their nodes, and count against the limits as if they were copies.

use std::collections::BTreeMap;
use std::sync::Arc;

use rpc::{OpError, human};
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, StrInput};

use crate::limits::{MANIFEST_DEPTH_MAX, MANIFEST_EXPANDED_BYTES_MAX};

/// What a node counts for, besides its text.
const NODE_BYTES: usize = 32;
const MERGE_KEY: &str = "<<";

#[derive(Clone)]
pub struct Node {
    /// Of a field, the line of its key.
    pub line: usize,
    pub content: Arc<Content>,
    pub tag: Option<Tag>,
    /// Levels below it.
    height: usize,
}

/// Compose's instructions for merging a value with that of an earlier file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tag {
    Reset,
    Override,
}

pub enum Content {
    Null,
    Text(String),
    List(Vec<Node>),
    Map(BTreeMap<String, Node>),
}

impl Node {
    #[must_use]
    pub fn new(line: usize, content: Content) -> Node {
        let below = match &content {
            Content::List(items) => items.iter().map(|item| item.height + 1).max(),
            Content::Map(fields) => fields.values().map(|field| field.height + 1).max(),
            Content::Null | Content::Text(_) => None,
        };
        Node { line, content: Arc::new(content), tag: None, height: below.unwrap_or(0) }
    }

    /// The line of a path such as `topics[1].config.retention.ms`, or of as much of it as there is.
    pub fn line_of(&self, path: &str) -> usize {
        let path = path.trim_start_matches('.');
        let inner = match &*self.content {
            Content::List(items) => path
                .strip_prefix('[')
                .and_then(|rest| rest.split_once(']'))
                .and_then(|(index, rest)| Some((items.get(index.parse::<usize>().ok()?)?, rest))),
            Content::Map(fields) => fields
                .iter()
                .filter_map(|(key, node)| Some((node, path.strip_prefix(key.as_str())?)))
                .rfind(|(_, rest)| rest.is_empty() || rest.starts_with(['.', '['])),
            Content::Null | Content::Text(_) => None,
        };
        inner.map_or(self.line, |(node, rest)| node.line_of(rest))
    }
}

pub fn at_line(line: usize, problem: impl std::fmt::Display) -> OpError {
    OpError::invalid_argument(format!("line {line}: {problem}"))
}

/// The one document in `text`.
///
/// # Errors
/// If it is malformed or too large, with the line.
pub fn read(text: &str) -> Result<Node, OpError> {
    read_document(text, false)
}

/// The same, but a value may have a [`Tag`].
///
/// # Errors
/// As [`read`].
pub fn read_tagged(text: &str) -> Result<Node, OpError> {
    read_document(text, true)
}

fn read_document(text: &str, takes_tags: bool) -> Result<Node, OpError> {
    // The parser would take it for the end of the file.
    if let Some(index) = text.lines().position(|line| line.contains('\0')) {
        return Err(at_line(index + 1, "this is not text"));
    }
    let events = Parser::new_from_str(text.trim_start_matches('\u{feff}'));
    let (mut reader, mut root) = (Reader { events, anchors: BTreeMap::new(), bytes: 0, takes_tags }, None);
    while let Some(document) = reader.node(0).map_err(|error| with_invisible_cause(error, text))? {
        let line = document.line;
        if !matches!(*document.content, Content::Null) && root.replace(document).is_some() {
            return Err(at_line(line, "a second document begins").hint("remove the `---`, and merge the lists"));
        }
    }
    root.ok_or_else(|| OpError::invalid_argument("the file is empty").hint("`muster export` writes one to start from"))
}

/// Text that was copied from a web page has no-break spaces, which look like the spaces that YAML needs.
fn with_invisible_cause(error: OpError, text: &str) -> OpError {
    match text.lines().position(|line| line.contains('\u{a0}')) {
        Some(index) if error.hint.is_none() => {
            error.hint(format!("line {} has a no-break space; replace it with an ordinary one", index + 1))
        }
        _ => error,
    }
}

struct Reader<'a> {
    events: Parser<'a, StrInput<'a>>,
    /// Each with its expanded size.
    anchors: BTreeMap<usize, (Node, usize)>,
    /// The expanded size so far.
    bytes: usize,
    takes_tags: bool,
}

impl Reader<'_> {
    /// `None` at the end of a collection or of the file.
    fn node(&mut self, depth: usize) -> Result<Option<Node>, OpError> {
        while let Some(event) = self.events.next() {
            let (event, span) =
                event.map_err(|error| at_line(error.marker().line(), format!("this is not YAML: {}", error.info())))?;
            let (line, before) = (span.start.line(), self.bytes);
            let tag = self.tag(&event, line)?;
            let (anchor, content) = match event {
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } | Event::StreamEnd { .. } => break,
                Event::Alias { anchor_id, .. } => return self.alias(line, depth, anchor_id).map(Some),
                Event::Scalar { value, style, anchor_id, .. } => {
                    self.count(line, depth, value.len())?;
                    let is_plain = matches!(style, ScalarStyle::Plain { .. });
                    let is_null = is_plain && matches!(&*value, "" | "~" | "null" | "Null" | "NULL");
                    (anchor_id, if is_null { Content::Null } else { Content::Text(value.into_owned()) })
                }
                Event::SequenceStart { anchor_id, .. } => (anchor_id, Content::List(self.children(line, depth)?)),
                Event::MappingStart { anchor_id, .. } => (anchor_id, map(&self.children(line, depth)?)?),
                _ => continue,
            };
            let node = Node { tag, ..Node::new(line, content) };
            if anchor != 0 {
                self.anchors.insert(anchor, (node.clone(), self.bytes - before));
            }
            return Ok(Some(node));
        }
        Ok(None)
    }

    fn tag(&self, event: &Event<'_>, line: usize) -> Result<Option<Tag>, OpError> {
        let (Event::Scalar { tag: Some(tag), .. }
        | Event::SequenceStart { tag: Some(tag), .. }
        | Event::MappingStart { tag: Some(tag), .. }) = event
        else {
            return Ok(None);
        };
        match tag.suffix() {
            "reset" if self.takes_tags => Ok(Some(Tag::Reset)),
            "override" if self.takes_tags => Ok(Some(Tag::Override)),
            _ => Err(at_line(line, "tags are not supported").hint("put text that begins with `!` in quotes")),
        }
    }

    fn children(&mut self, line: usize, depth: usize) -> Result<Vec<Node>, OpError> {
        self.count(line, depth, 0)?;
        std::iter::from_fn(|| self.node(depth + 1).transpose()).collect()
    }

    fn alias(&mut self, line: usize, depth: usize, anchor: usize) -> Result<Node, OpError> {
        let found = self.anchors.get(&anchor).cloned();
        let (node, bytes) = found.ok_or_else(|| at_line(line, "an alias cannot be inside of its own anchor"))?;
        self.count(line, depth + node.height, bytes)?;
        Ok(Node { line, ..node })
    }

    fn count(&mut self, line: usize, depth: usize, bytes: usize) -> Result<(), OpError> {
        self.bytes += NODE_BYTES + bytes;
        if depth > MANIFEST_DEPTH_MAX {
            return Err(at_line(line, format!("more than {MANIFEST_DEPTH_MAX} levels are nested")));
        }
        if self.bytes > MANIFEST_EXPANDED_BYTES_MAX {
            let problem = format!("the file expands to more than {}", human::bytes(MANIFEST_EXPANDED_BYTES_MAX));
            return Err(at_line(line, problem).hint("use fewer aliases, or split the file"));
        }
        Ok(())
    }
}

/// From keys and values in turn.
fn map(children: &[Node]) -> Result<Content, OpError> {
    let mut fields = BTreeMap::new();
    for [key, value] in children.as_chunks().0 {
        let Content::Text(name) = &*key.content else { return Err(at_line(key.line, "a key must be text")) };
        if let Some(first) = fields.insert(name.clone(), Node { line: key.line, ..value.clone() }) {
            let name = human::shorten(name, 64);
            return Err(at_line(key.line, format!("`{name}` is already set in line {}", first.line)));
        }
    }
    let Some(merged) = fields.remove(MERGE_KEY) else { return Ok(Content::Map(fields)) };
    let sources = match &*merged.content {
        Content::List(sources) => &sources[..],
        _ => std::slice::from_ref(&merged),
    };
    for source in sources {
        let Content::Map(more) = &*source.content else { return Err(at_line(source.line, "`<<` needs a mapping")) };
        for (name, node) in more {
            fields.entry(name.clone()).or_insert_with(|| node.clone());
        }
    }
    Ok(Content::Map(fields))
}
