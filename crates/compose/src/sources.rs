//! The files of a project. Their lines are numbered through, so that after merging, each value still leads to its own file: for
//! its relative paths, its variables, and its errors.

use std::path::{Path, PathBuf};

use textfiles::yaml::{Content, Node};

use crate::variables::Variables;

/// A line of one of the user's files.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Place {
    /// `None` for the first file.
    pub file: Option<String>,
    pub line: usize,
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "line {}", self.line)?;
        self.file.iter().try_for_each(|file| write!(f, " of {file}"))
    }
}

/// The surroundings in which a file is read.
#[derive(Clone)]
pub(crate) struct Scope {
    /// Relative paths begin here. It is canonical.
    pub directory: PathBuf,
    /// An index into [`Sources::variables`].
    pub variables: usize,
}

struct Source {
    path: PathBuf,
    scope: Scope,
}

/// No file has more lines than bytes.
const LINES_PER_FILE: usize = 2 * textfiles::limits::TEXT_FILE_BYTES_MAX as usize;

#[derive(Default)]
pub(crate) struct Sources {
    files: Vec<Source>,
    /// Those of the project, and then those of each `include`.
    pub variables: Vec<Variables>,
    /// The files from which those come.
    pub env_files: Vec<PathBuf>,
    /// The values of all files, with their aliases expanded.
    pub values: usize,
}

impl Sources {
    /// Returns the tree with its new line numbers.
    pub fn add(&mut self, path: &Path, scope: Scope, tree: &Node) -> Node {
        let renumbered = self.renumber(tree);
        self.files.push(Source { path: path.to_owned(), scope });
        renumbered
    }

    fn renumber(&mut self, node: &Node) -> Node {
        self.values += 1;
        let mut copy = node.clone();
        copy.line += self.files.len() * LINES_PER_FILE;
        match &*node.content {
            Content::List(items) => {
                copy.content = Content::List(items.iter().map(|it| self.renumber(it)).collect()).into()
            }
            Content::Map(fields) => {
                copy.content =
                    Content::Map(fields.iter().map(|(key, it)| (key.clone(), self.renumber(it))).collect()).into()
            }
            Content::Null | Content::Text(_) => {}
        }
        copy
    }

    pub fn count(&self) -> usize {
        self.files.len()
    }

    pub fn scope(&self, line: usize) -> &Scope {
        &self.files[line / LINES_PER_FILE].scope
    }

    pub fn place(&self, line: usize) -> Place {
        let file = (line >= LINES_PER_FILE).then(|| self.shown(&self.files[line / LINES_PER_FILE].path));
        Place { file, line: line % LINES_PER_FILE }
    }

    /// A path as it is in every checkout of the project, such as `./data` or `../common`.
    pub fn shown(&self, path: &Path) -> String {
        let mut bases = self.scope(0).directory.ancestors().enumerate();
        match bases.find_map(|(levels, base)| Some((levels, path.strip_prefix(base).ok()?))) {
            Some((0, rest)) => format!("./{}", rest.display()),
            Some((levels, rest)) => format!("{}{}", "../".repeat(levels), rest.display()),
            None => path.display().to_string(),
        }
    }

    /// Whether a path lies in the folder of one of the files.
    pub fn contain(&self, path: &Path) -> bool {
        self.files.iter().any(|file| path.starts_with(&file.scope.directory))
    }
}
