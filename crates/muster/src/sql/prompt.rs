//! The interactive prompt. Its history stays in memory, because queries can name secrets.

use std::time::Duration;

use query_protocol::text::statements;
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;

use super::Runner;
use crate::signals::Signals;
use crate::terminal;

const HELP: &str = "End a statement with a semicolon. Try `show tables;` and `describe TABLE;`.\n\
                    Ctrl-C cancels a query, and Ctrl-D leaves.";

pub(super) fn run(runner: &Runner) -> anyhow::Result<()> {
    let mut editor = DefaultEditor::new()?;
    let signals = Signals::catch_interrupt()?;
    terminal::complain(HELP);
    let mut typed = String::new();
    loop {
        let line = match editor.readline(if typed.is_empty() { "sql> " } else { "...> " }) {
            Err(ReadlineError::Eof) => return Ok(()),
            Err(ReadlineError::Interrupted) => {
                typed.clear();
                continue;
            }
            line => line?,
        };
        typed += &line;
        let script = match typed.trim().trim_end_matches(';') {
            "exit" | "quit" | "\\q" => return Ok(()),

            "\\d" | "\\dt" => "show tables".to_owned(),
            short if short.starts_with("\\d ") => short.replacen("\\d", "describe", 1),
            other if other == "help" || other.starts_with('\\') => {
                terminal::complain(HELP);
                String::new()
            }
            _ if statements(&typed).is_open => {
                typed.push('\n');
                continue;
            }
            _ => typed.clone(),
        };
        editor.add_history_entry(std::mem::take(&mut typed))?;
        signals.forget();
        let is_cancelled = || signals.came_within(Duration::ZERO);
        if let Err(error) =
            statements(&script).all.iter().try_for_each(|statement| runner.run(statement, &is_cancelled))
        {
            // The prompt goes on, so the exit code does not matter.
            let _ = terminal::fail(&error, runner.format);
        }
    }
}
