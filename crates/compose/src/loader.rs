//! Makes one tree of all files of a project: those that the user names, and those of `include` and `extends`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use textfiles::files;
use textfiles::yaml::{Content, Node};

use crate::field::{Field, Problem, Result};
use crate::limits::{COMPOSE_FILES_MAX, COMPOSE_NESTING_MAX, COMPOSE_VALUES_MAX};
use crate::merge::{fields, merge};
use crate::sources::{Scope, Sources};

pub(crate) struct Loader<'a> {
    sources: &'a mut Sources,
    /// The files that services extend, by their paths and variables.
    extended: BTreeMap<(PathBuf, usize), Node>,
}

/// One item of `include`.
struct Include {
    paths: Vec<PathBuf>,
    directory: PathBuf,
    env_files: Vec<PathBuf>,
}

pub(crate) fn directory_of(file: &Path) -> PathBuf {
    let path = std::path::absolute(file).unwrap_or_default();
    path.parent().and_then(|parent| parent.canonicalize().ok()).unwrap_or_default()
}

fn with_fields(node: &Node, fields: BTreeMap<String, Node>) -> Node {
    let mut changed = node.clone();
    changed.content = Content::Map(fields).into();
    changed
}

impl<'a> Loader<'a> {
    pub fn new(sources: &'a mut Sources) -> Loader<'a> {
        Loader { sources, extended: BTreeMap::new() }
    }

    /// Later files override earlier ones, and each overrides those that it includes.
    pub fn merge_files(&mut self, files: &[Node], depth: usize) -> Result<Node> {
        let mut all = Node::new(0, Content::Null);
        for file in files {
            let includes: Vec<_> =
                Field::root(file, self.sources).items_at("include").iter().map(|it| it.node().clone()).collect();
            let mut included = Node::new(0, Content::Null);
            for item in includes {
                let next = self.include(&item, depth + 1)?;
                self.check_no_conflict(&included, &next)?;
                included = merge(self.sources, &[], &included, &next);
            }
            let own = self.extend_services(file, &included)?;
            all = merge(self.sources, &[], &all, &merge(self.sources, &[], &included, &own));
        }
        all.line = files.first().map_or(0, |file| file.line);
        Ok(all)
    }

    /// Two included files may only have the same service if both have it from a third.
    fn check_no_conflict(&self, one: &Node, other: &Node) -> Result<()> {
        let [one, other] = [one, other].map(|file| Field::root(file, self.sources));
        for (name, service) in other.named_at("services")? {
            if let Some(first) = one.get("services").and_then(|all| all.entry(&name))
                && first.place() != service.place()
            {
                return Err(service.problem(format!("is also in {}; rename one", first.place())));
            }
        }
        Ok(())
    }

    fn include(&mut self, item: &Node, depth: usize) -> Result<Node> {
        let problem = |text| Problem::new(item.line, "include", text);
        let Include { paths, directory, env_files } = Include::parse(&Field::at(item, "include", self.sources))?;
        if depth > COMPOSE_NESTING_MAX {
            return Err(problem(too_deep()));
        }
        let mut variables = Field::root(item, self.sources).variables().inherited();
        let mut defaults = BTreeMap::new();
        self.sources.env_files.extend_from_slice(&env_files);
        for path in env_files {
            defaults = variables
                .read_file(&path, false, &BTreeMap::new(), defaults)
                .map_err(|error| problem(format!("{} {error}", path.display())))?;
        }
        variables.add_defaults(defaults);
        let scope = Scope { directory, variables: self.sources.variables.len() };
        self.sources.variables.push(variables);
        let files: Vec<_> = paths.iter().map(|path| self.read(path, scope.clone(), &problem)).collect::<Result<_>>()?;
        self.merge_files(&files, depth)
    }

    fn extend_services(&mut self, file: &Node, included: &Node) -> Result<Node> {
        Field::root(file, self.sources).entries()?;
        let mut sections = fields(file);
        if let Some(section) = sections.get_mut("services")
            && let Content::Map(services) = &*section.content
        {
            let with_included = merge(self.sources, &[], included, file);
            let extended =
                services.iter().map(|(name, it)| Ok((name.clone(), self.extend(&with_included, name, it, 0)?)));
            *section = with_fields(section, extended.collect::<Result<_>>()?);
        }
        Ok(with_fields(file, sections))
    }

    fn extend(&mut self, file: &Node, name: &str, service: &Node, depth: usize) -> Result<Node> {
        let Some(extends) = Field::at(service, &format!("services.{name}"), self.sources).get("extends") else {
            return Ok(service.clone());
        };
        let line = extends.line();
        let problem = |text| Problem::new(line, &format!("services.{name}.extends"), text);
        if depth >= COMPOSE_NESTING_MAX {
            return Err(problem(too_deep()));
        }
        let base_name = if extends.is_map() { extends.require("service")?.text()? } else { extends.text()? };
        let base_file = match extends.get("file").map(|file| file.local_path()).transpose()? {
            Some(path) => self.read_extended(path, self.sources.scope(line).variables, &problem)?,
            None => file.clone(),
        };
        let base = Field::root(&base_file, self.sources).get("services").and_then(|all| all.entry(&base_name));
        let base =
            base.ok_or_else(|| problem(format!("names {base_name}, which is no service of that file")))?.node().clone();
        let base = self.extend(&base_file, &base_name, &base, depth + 1)?;
        self.sources.values += values_in(&base);
        self.check_size(&problem)?;
        let mut merged = fields(&merge(self.sources, &["services", name], &base, service));
        merged.remove("extends");
        Ok(with_fields(service, merged))
    }

    fn read_extended(&mut self, path: PathBuf, variables: usize, problem: &dyn Fn(String) -> Problem) -> Result<Node> {
        let key = (path, variables);
        if !self.extended.contains_key(&key) {
            let file = self.read(&key.0, Scope { directory: directory_of(&key.0), variables }, problem)?;
            self.extended.insert(key.clone(), file);
        }
        Ok(self.extended[&key].clone())
    }

    fn read(&mut self, path: &Path, scope: Scope, problem: &dyn Fn(String) -> Problem) -> Result<Node> {
        self.check_size(problem)?;
        let unreadable = |reason: String| problem(format!("cannot read {}: {reason}", self.sources.shown(path)));
        let text = files::read_small(path)
            .and_then(|bytes| files::text(&bytes))
            .map_err(|error| unreadable(error.to_string()))?;
        let tree = crate::parse(&text).map_err(|error| unreadable(error.message))?;
        Ok(self.sources.add(path, scope, &tree))
    }

    fn check_size(&self, problem: &dyn Fn(String) -> Problem) -> Result<()> {
        if self.sources.count() >= COMPOSE_FILES_MAX || self.sources.values > COMPOSE_VALUES_MAX {
            return Err(problem(format!(
                "gives the project more than {COMPOSE_FILES_MAX} files or {COMPOSE_VALUES_MAX} values; split it"
            )));
        }
        Ok(())
    }
}

fn too_deep() -> String {
    format!("leads in a circle, or through more than {COMPOSE_NESTING_MAX} levels")
}

/// A long text counts as several values.
fn values_in(node: &Node) -> usize {
    1 + match &*node.content {
        Content::List(items) => items.iter().map(values_in).sum(),
        Content::Map(fields) => fields.values().map(values_in).sum(),
        Content::Text(text) => text.len() / 64,
        Content::Null => 0,
    }
}

impl Include {
    fn parse(item: &Field<'_>) -> Result<Include> {
        let local_paths = |fields: Vec<Field<'_>>| fields.iter().map(Field::local_path).collect::<Result<Vec<_>>>();
        let paths = local_paths(if item.is_map() { item.items_at("path") } else { item.items() })?;
        let first = paths.first().ok_or_else(|| item.problem("needs `path`"))?;
        let directory = match item.get("project_directory") {
            Some(field) => {
                field.local_path()?.canonicalize().map_err(|error| field.problem(format!("cannot be read: {error}")))?
            }
            None => directory_of(first),
        };
        let mut env_files = local_paths(item.items_at("env_file"))?;
        env_files.extend(Some(directory.join(".env")).filter(|path| item.get("env_file").is_none() && path.is_file()));
        Ok(Include { paths, directory, env_files })
    }
}
