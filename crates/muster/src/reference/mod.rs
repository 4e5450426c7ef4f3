//! The tables in docs/reference that the code knows are written by the code. A page has prose of its own around them:
//!
//! ```text
//! <!-- generated: requests -->
//! ...
//! <!-- end -->
//! ```
//!
//! Each module below renders the parts of one page and compares them with what is committed.
//! `UPDATE=1 cargo test -p muster reference` rewrites them.

mod command_line;
mod configuration;
mod errors;
mod events;
mod http_api;
mod kafka;
mod limits;
mod metrics;

use std::path::Path;

use parking_lot::Mutex;

const END: &str = "<!-- end -->";
/// Parts of one page are compared, and rewritten, by tests that run at the same time.
static PAGES: Mutex<()> = Mutex::new(());

/// A text that is part of a sentence elsewhere, as a sentence of its own.
fn sentence(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| format!("{}{}.", first.to_uppercase(), letters.as_str()))
}

/// Compares the part called `part` of `docs/reference/PAGE.md` with `expected`, or writes it there.
#[track_caller]
fn check(page: &str, part: &str, expected: &str) {
    let _alone = PAGES.lock();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(page).with_extension("md");
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let begin = format!("<!-- generated: {part} -->\n");
    let (before, rest) = text.split_once(&begin).unwrap_or_else(|| panic!("docs/reference/{page}.md has no {begin}"));
    let (committed, after) = rest.split_once(END).unwrap_or_else(|| panic!("{begin} of {page}.md has no {END}"));
    let expected = format!("\n{}\n\n", expected.trim());
    if committed == expected {
        return;
    }
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, format!("{before}{begin}{expected}{END}{after}")).expect("the page can be written");
        return;
    }
    let line = committed.lines().zip(expected.lines()).position(|(a, b)| a != b).unwrap_or_default();
    panic!(
        "docs/reference/{page}.md, part {part}, differs from the code from its line {} on. If the change is meant, run \
         `UPDATE=1 cargo test -p muster reference`",
        line + 1
    );
}
