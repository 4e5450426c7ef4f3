//! Compiles mimalloc with smaller pages. The linker sees this copy before that of `libmimalloc-sys`, and so takes it.
//!
//! That crate takes constants only from the environment, which a project cannot set for `cargo install --git`.

use std::path::PathBuf;

/// docs/contribute/design/memory.md explains each.
const SMALL_PAGES: [(&str, &str); 6] = [
    ("MI_ARENA_SLICE_SHIFT", "14"),
    ("MI_BCHUNK_BITS_SHIFT", "9"),
    ("MI_PAGE_META_IS_SEPARATED", "0"),
    ("MI_FREE_USE_PAGEMAP", "1"),
    ("MI_NO_THP", "1"),
    ("MI_DEFAULT_ALLOW_THP", "1"),
];
/// What `libmimalloc-sys` defines for an optimized build.
const DEFAULTS: [(&str, &str); 3] = [("MI_DEBUG", "0"), ("NDEBUG", "1"), ("MI_NO_CXX_NEW_HANDLER", "1")];

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let headers = PathBuf::from(std::env::var_os("DEP_MIMALLOC_INCLUDE_DIR").expect("libmimalloc-sys sets it"));
    let sources = headers.with_file_name("src");
    let mut build = cc::Build::new();
    for (name, value) in SMALL_PAGES.into_iter().chain(DEFAULTS) {
        build.define(name, value);
    }
    build.include(&headers).include(&sources).file(sources.join("static.c"));
    build.opt_level(3).flag("-ftls-model=initial-exec").warnings(false).compile("mimalloc_small_pages");
}
