//! A page of the manual as the steps that its reader takes. How pages are written is said in the module above.

use std::ops::Range;

use anyhow::{Context, bail, ensure};

/// Begins a note to the test, an HTML comment, which readers do not see.
const NOTE: &str = "<!-- test: ";

/// What a reader does.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Saves a file.
    Save { name: String, text: String },
    /// Types a command.
    Run(Command),
}

/// A command and what becomes of it.
#[derive(Debug, PartialEq, Eq)]
pub struct Command {
    /// Its line in the page, from 1.
    pub line: usize,
    pub text: String,
    pub shown: Option<Shown>,
    pub end: End,
}

/// What the page says that a command prints.
#[derive(Debug, PartialEq, Eq)]
pub struct Shown {
    pub text: String,
    /// Where it stands: the lines of the page, from 0.
    pub lines: Range<usize>,
}

/// How a command ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    ByItself,
    /// With Ctrl-C, once it has printed what is shown.
    Interrupted,
    /// When the page starts another one like it, or is over. It is ready once it has printed this, and what is shown.
    KeepsRunning(String),
}

/// The steps of a page.
///
/// # Errors
/// If a block is written so that it could not be run, with its line.
pub fn steps(page: &str) -> anyhow::Result<Vec<Step>> {
    let lines: Vec<&str> = page.lines().collect();
    let (mut steps, mut note, mut at) = (Vec::new(), None, 0);
    while at < lines.len() {
        let line = lines[at].trim();
        at += 1;
        if let Some(text) = line.strip_prefix(NOTE) {
            note = Some(text.strip_suffix("-->").with_context(|| format!("line {at}: the note has no end"))?.trim());
        } else if let Some(language) = line.strip_prefix("```") {
            let end = lines[at..].iter().position(|line| line.trim() == "```");
            let block = at..at + end.with_context(|| format!("line {at}: the block has no end"))?;
            let read = read_block(language, note.take(), &lines, block.clone());
            steps.extend(read.with_context(|| format!("the block in line {at}"))?);
            at = block.end + 1;
        } else if !line.is_empty() {
            ensure!(note.is_none(), "line {at}: a note to the test stands before a block, not before text");
        }
    }
    Ok(steps)
}

fn read_block(language: &str, note: Option<&str>, lines: &[&str], block: Range<usize>) -> anyhow::Result<Vec<Step>> {
    let end = match note.map(|note| note.split_once(' ').unwrap_or((note, ""))) {
        None => End::ByItself,
        Some(("skip", reason)) => {
            ensure!(!reason.is_empty(), "a block that is not run needs a reason: `{NOTE}skip REASON -->`");
            return Ok(Vec::new());
        }
        Some(("background", ready)) => End::KeepsRunning(ready.to_owned()),
        Some((other, _)) => bail!("a note to the test is `skip REASON` or `background TEXT`, not {other:?}"),
    };
    match language {
        "sh" => commands(lines, block, &end),
        "console" => session(lines, block, &end),
        "" | "bash" | "shell" | "shell-session" | "zsh" => {
            bail!("call it `sh` (commands), `console` (commands after `$ `, with their output), or `text`")
        }
        _ => Ok(file(&lines[block]).into_iter().collect()),
    }
}

/// Commands only. One that ends in `\` goes on in the next line.
fn commands(lines: &[&str], block: Range<usize>, end: &End) -> anyhow::Result<Vec<Step>> {
    let (mut steps, mut text, mut first) = (Vec::new(), String::new(), 0);
    for number in block {
        if text.is_empty() {
            first = number + 1;
        }
        text.push_str(lines[number].trim_end());
        if text.ends_with('\\') {
            text.push('\n');
            continue;
        }
        let text = std::mem::take(&mut text).trim().to_owned();
        if !text.is_empty() && !text.starts_with('#') {
            steps.push(Step::Run(Command { line: first, text, shown: None, end: end.clone() }));
        }
    }
    ensure!(text.is_empty(), "its last command goes on in a line that is not there");
    Ok(steps)
}

/// Commands after `$ `, each followed by what it prints, and by `^C` if that is how it ends.
fn session(lines: &[&str], block: Range<usize>, end: &End) -> anyhow::Result<Vec<Step>> {
    let mut steps = Vec::new();
    let mut at = block.start;
    while at < block.end {
        let line = at + 1;
        let mut text = lines[at].trim_start().strip_prefix("$ ").context("it begins without `$ `")?.trim().to_owned();
        at += 1;
        while text.ends_with('\\') && at < block.end {
            text.push('\n');
            text.push_str(lines[at].trim_start().trim_start_matches("> ").trim_end());
            at += 1;
        }
        let begin = at;
        while at < block.end && !lines[at].trim_start().starts_with("$ ") {
            at += 1;
        }
        let interrupted = at > begin && lines[at - 1].trim() == "^C";
        let shown = begin..at - usize::from(interrupted);
        let shown = Shown { text: lines[shown.clone()].join("\n"), lines: shown };
        let end = if interrupted { End::Interrupted } else { end.clone() };
        steps.push(Step::Run(Command { line, text, shown: Some(shown), end }));
    }
    Ok(steps)
}

/// The file that the reader is to save: a block whose first line is a comment with nothing but its name.
fn file(lines: &[&str]) -> Option<Step> {
    let first = lines.first()?.trim();
    let name = ["# ", "// ", "% "].iter().find_map(|comment| first.strip_prefix(comment))?;
    let is_plain = |part: &str| part.chars().all(|char| char.is_ascii_alphanumeric() || "._-".contains(char));
    let is_name = name.contains('.') && name.split('/').all(|part| !matches!(part, "" | "..") && is_plain(part));
    is_name.then(|| Step::Save { name: name.to_owned(), text: lines.join("\n") + "\n" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(line: usize, text: &str, shown: Option<(&str, Range<usize>)>, end: End) -> Step {
        let shown = shown.map(|(text, lines)| Shown { text: text.to_owned(), lines });
        Step::Run(Command { line, text: text.to_owned(), shown, end })
    }

    #[test]
    fn commands_their_output_and_files_are_steps() -> anyhow::Result<()> {
        let page = "text\n```sh\n# a remark\nmuster a \\\n  b   # more\n```\n\n<!-- test: background is ready -->\n```sh\nup\n\
                    ```\n```console\n$ get k\nv\n$ watch\n1 put\n^C\n$ quiet\n```\n```toml\n# m.toml\na = 1\n```\n\
                    ```text\nnothing\n```\n";
        let expect = [
            run(4, "muster a \\\n  b   # more", None, End::ByItself),
            run(10, "up", None, End::KeepsRunning("is ready".into())),
            run(13, "get k", Some(("v", 13..14)), End::ByItself),
            run(15, "watch", Some(("1 put", 15..16)), End::Interrupted),
            run(18, "quiet", Some(("", 18..18)), End::ByItself),
            Step::Save { name: "m.toml".into(), text: "# m.toml\na = 1\n".into() },
        ];
        assert_eq!(steps(page)?, expect);
        Ok(())
    }

    #[test]
    fn no_block_is_left_out_without_a_reason() {
        assert_eq!(steps("<!-- test: skip it needs apt -->\n```sh\na\n```").expect("it has a reason"), []);
        for page in [
            "<!-- test: skip -->\n```sh\na\n```",
            "<!-- test: later -->\n```sh\na\n```",
            "<!-- test: skip it needs apt -->\nBut:\n```sh\na\n```",
            "```\na\n```",
            "```bash\na\n```",
            "```console\na\n```",
            "```sh\na \\\n```",
            "```sh\na\n",
        ] {
            assert!(steps(page).is_err(), "{page}");
        }
    }
}
