//! Lists the built files of the console for `include!`. Their names change with their contents.
//! Also names the query engine to embed, which is the file in `MUSTER_QUERY_ENGINE`, or none.

use std::io;
use std::path::{Path, PathBuf};

const DIST: &str = "../../console/dist";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={DIST}");
    let mut entries = Vec::new();
    for folder in ["", "assets/"] {
        for entry in Path::new(DIST).join(folder).read_dir()? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                let path = format!("{folder}{}", entry.file_name().to_string_lossy());
                let file = format!(r#"concat!(env!("CARGO_MANIFEST_DIR"), "/{DIST}/", {path:?})"#);
                entries.push(format!("({path:?}, include_bytes!({file}))"));
            }
        }
    }
    entries.sort();
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("Cargo sets it"));
    println!("cargo::rerun-if-env-changed=MUSTER_QUERY_ENGINE");
    let engine =
        std::env::var("MUSTER_QUERY_ENGINE").map_or("&[]".to_owned(), |path| format!("include_bytes!({path:?})"));
    std::fs::write(out.join("query_engine.rs"), engine)?;
    std::fs::write(out.join("console.rs"), format!("&[{}]", entries.join(",\n")))
}
