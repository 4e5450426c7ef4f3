//! The rules of `.dockerignore` (<https://docs.docker.com/build/concepts/context/#dockerignore-files>).
//!
//! Libraries for Git's rules do not fit. Here every pattern begins at the top, and an exception also works in an ignored folder.

use std::io;
use std::path::Path;

use regex::Regex;

const RULES_MAX: usize = 4_096;

/// The default ignores nothing.
#[derive(Default)]
pub struct Dockerignore(Vec<Rule>);

struct Rule {
    /// It also matches everything below a path that the pattern matches.
    matcher: Regex,
    /// The pattern up to its first wildcard.
    fixed_start: String,
    has_one_level: bool,
    is_exception: bool,
}

impl Dockerignore {
    /// # Errors
    /// Names the line that is no pattern.
    pub fn parse(text: &str) -> io::Result<Dockerignore> {
        let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.starts_with('#') && !line.trim().is_empty());
        if lines.clone().count() > RULES_MAX {
            return Err(io::Error::other(format!("it has more than {RULES_MAX} patterns")));
        }
        let rule = |(number, line): (usize, &str)| {
            Rule::parse(line.trim()).ok_or_else(|| io::Error::other(format!("line {number} is no valid pattern")))
        };
        lines.map(rule).collect::<io::Result<_>>().map(Dockerignore)
    }

    pub(crate) fn ignores(&self, path: &Path) -> bool {
        self.deciding_rule(path).is_some_and(|index| !self.0[index].is_exception)
    }

    fn deciding_rule(&self, path: &Path) -> Option<usize> {
        let path = path.to_string_lossy();
        self.0.iter().rposition(|rule| rule.matcher.is_match(&path))
    }

    /// Whether an exception may bring back something in this ignored folder.
    pub(crate) fn may_keep_below(&self, folder: &Path) -> bool {
        let later = &self.0[self.deciding_rule(folder).unwrap_or(0)..];
        let inside = format!("{}/", folder.display());
        let mut exceptions = later.iter().filter(|rule| rule.is_exception && !rule.has_one_level);
        exceptions.any(|rule| inside.starts_with(&rule.fixed_start) || rule.fixed_start.starts_with(&inside))
    }
}

impl Rule {
    fn parse(line: &str) -> Option<Rule> {
        let mut names = Vec::new();
        for name in line.strip_prefix('!').unwrap_or(line).trim().split('/') {
            match name {
                "" | "." => {}
                ".." if names.last().is_some_and(|last| *last != "..") => _ = names.pop(),
                _ => names.push(name),
            }
        }
        let pattern = names.join("/");
        Some(Rule {
            matcher: Regex::new(&format!("(?s)^{}(/|$)", expression(&pattern)?)).ok()?,
            fixed_start: pattern.split(['*', '?', '[', '\\']).next()?.to_owned(),
            has_one_level: names.len() == 1 && !pattern.contains("**"),
            is_exception: line.starts_with('!'),
        })
    }
}

fn expression(pattern: &str) -> Option<String> {
    // Docker takes `**.log` for any path with that ending.
    if let Some(ending) =
        pattern.strip_prefix("**").filter(|it| !it.starts_with('/') && !it.contains(['*', '?', '[', '\\']))
    {
        return Some(format!(".*{}", regex::escape(ending)));
    }
    let mut expression = String::new();
    let mut letters = pattern.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '*' if letters.next_if_eq(&'*').is_some() => {
                letters.next_if_eq(&'/');
                expression += if letters.peek().is_some() { "(.*/)?" } else { ".*" };
            }
            '*' => expression += "[^/]*",
            '?' => expression += "[^/]",
            '[' if letters.next_if_eq(&'^').is_some() => expression += "[^",
            '[' | ']' | '-' => expression.push(letter),
            '\\' => expression += &regex::escape(&letters.next()?.to_string()),
            _ => expression += &regex::escape(&letter.to_string()),
        }
    }
    Some(expression)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_mean_what_they_do_for_docker() {
        for (rules, ignored, kept) in [
            ("*.md", "a.md a.md/b", "docs/a.md amd"),
            ("/build/\n./x/../tmp", "build/a tmp", "builder a/build x"),
            ("**/*.o\n**.log", "a.o a/b/c.o a/b.log", "a.os"),
            ("*\n!*/*.txt", "a.txt a/b.md", "recipes/cake.txt"),
            ("**\n!app/", "a apple", "app app/a/b"),
            ("*.md\n!READ*\nREADME-secret.md", "a.md README-secret.md", "README.md"),
            ("# a\n [Bb]in \ntemp?\na+\\*\n[^a-x]1", "Bin tempä a+* z1", "a temp aa b1"),
            (".\n/\n../a", "", "a"),
        ] {
            let parsed = Dockerignore::parse(rules).unwrap();
            assert!(ignored.split_whitespace().all(|path| parsed.ignores(path.as_ref())), "{rules}");
            assert!(!kept.split_whitespace().any(|path| parsed.ignores(path.as_ref())), "{rules}");
        }
        assert!(Dockerignore::parse("a\n[b").is_err_and(|error| error.to_string().contains("line 2")));
    }

    #[test]
    fn an_ignored_folder_is_entered_only_for_a_later_exception() {
        let rules = Dockerignore::parse("data\n!**/keep\nlogs\nvendor\n!*.md\n!vendor/a/b").unwrap();
        assert_eq!(
            ["data", "logs", "vendor", "vendor/c"].map(|it| rules.may_keep_below(it.as_ref())),
            [true, false, true, false]
        );
    }
}
