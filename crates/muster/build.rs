//! Prepares what becomes part of the binary: the console's files, the query engine and the allocator.

use std::io;
use std::path::{Path, PathBuf};

const DIST: &str = "../../console/dist";

/// Smaller pages for the allocator. docs/contribute/design/memory.md explains each.
const ALLOCATOR_PAGES: [(&str, &str); 4] = [
    ("MI_ENABLE_LARGE_PAGES", "0"),
    ("MI_ARENA_SLICE_SHIFT", "14"),
    ("MI_BCHUNK_BITS_SHIFT", "9"),
    ("MI_PAGE_META_IS_SEPARATED", "0"),
];
/// What `libmimalloc-sys` defines for an optimized build with the feature `no_thp`.
const ALLOCATOR_DEFAULTS: [(&str, &str); 4] =
    [("MI_NO_THP", "1"), ("MI_DEBUG", "0"), ("MI_BUILD_RELEASE", "1"), ("NDEBUG", "1")];

fn main() -> io::Result<()> {
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("Cargo sets it"));
    std::fs::write(out.join("console.rs"), console_files()?)?;
    std::fs::write(out.join("query_engine.rs"), query_engine())?;
    compile_allocator();
    Ok(())
}

/// An expression with the built files of the console. Their names change with their contents.
fn console_files() -> io::Result<String> {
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
    Ok(format!("&[{}]", entries.join(",\n")))
}

/// An expression with the bytes of the file in `MUSTER_QUERY_ENGINE`, or with none.
fn query_engine() -> String {
    println!("cargo::rerun-if-env-changed=MUSTER_QUERY_ENGINE");
    std::env::var("MUSTER_QUERY_ENGINE").map_or("&[]".to_owned(), |path| format!("include_bytes!({path:?})"))
}

/// Compiles mimalloc with our constants. The linker sees this copy before that of `libmimalloc-sys`, and so takes it.
///
/// That crate takes constants only from `CFLAGS`, which a project cannot set for `cargo install --git`.
fn compile_allocator() {
    let headers = PathBuf::from(std::env::var_os("DEP_MIMALLOC_INCLUDE_DIR").expect("libmimalloc-sys sets it"));
    let sources = headers.with_file_name("src");
    let mut build = cc::Build::new();
    for (name, value) in ALLOCATOR_PAGES.into_iter().chain(ALLOCATOR_DEFAULTS) {
        build.define(name, value);
    }
    build.include(&headers).include(&sources).file(sources.join("static.c"));
    build.opt_level(3).flag("-ftls-model=initial-exec").warnings(false).compile("mimalloc_small_pages");
}
