//! Every input that is read from a file or standard input, in every way that people save files.
//!
//! Inputs that need real processes are tested in `testkit`, by the callers of `save_in_every_way()`.

use std::ffi::OsString;
use std::path::Path;

use rpc::Local;
use serde_json::json;

use super::*;

/// The same text from different editors and shells.
fn saved(text: &str) -> Vec<(String, Vec<u8>)> {
    let mut all = Vec::new();
    for (ends, text) in [
        ("LF", text.to_owned()),
        ("CRLF", text.replace('\n', "\r\n")),
        ("CR", text.replace('\n', "\r")),
        ("no last line end", text.trim_end().to_owned()),
    ] {
        for mark in ["", "\u{feff}"] {
            let text = format!("{mark}{text}");
            let encodings = [
                ("UTF-8", text.clone().into_bytes()),
                ("UTF-16LE", text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
                ("UTF-16BE", text.encode_utf16().flat_map(u16::to_be_bytes).collect()),
            ];
            all.extend(encodings.map(|(encoding, bytes)| (format!("{encoding}, {ends}, mark {mark:?}"), bytes)));
        }
    }
    all
}

/// One place that reads input.
struct Reader<'a> {
    name: String,
    sample: String,
    /// What the sample means; `None` if its bytes must arrive unchanged.
    meaning: Option<String>,
    read: Box<dyn Fn(&Path) -> Outcome + 'a>,
}

type Outcome = anyhow::Result<Vec<u8>>;

fn reader<'a>(name: &str, sample: &str, meaning: Option<&str>, read: impl Fn(&Path) -> Outcome + 'a) -> Reader<'a> {
    Reader { name: name.into(), sample: sample.into(), meaning: meaning.map(str::to_owned), read: Box::new(read) }
}

fn piped(path: &Path) -> impl BufRead {
    io::BufReader::new(std::fs::File::open(path).unwrap())
}

/// The bytes that a node takes from a field, with `|` between records.
fn received(input: &Value, field: &str) -> Vec<u8> {
    let text = input[field].as_str().unwrap();
    let decode = |text: &str| {
        if input["encoding"] == "base64" { BASE64.decode(text.as_bytes()).unwrap() } else { text.into() }
    };
    if input["lines"] == true { text.lines().map(decode).collect::<Vec<_>>().join(&b'|') } else { decode(text) }
}

fn of_stdin<'a>(spec: &'a Spec, field: &'a str) -> Vec<Reader<'a>> {
    let has = |wanted| spec.fields().any(|(name, _)| name == wanted);
    let read = |lines: bool| {
        move |path: &Path| Ok(received(&fill(spec, json!({ field: "-", "lines": lines }), piped(path))?, field))
    };
    let mut readers = vec![reader(spec.name, "\n word \n\n", (!has("encoding")).then_some("word"), read(false))];
    if has("lines") {
        readers.push(reader("--lines", "one \n\nGrüße 锦\n", Some("one ||Grüße 锦"), read(true)));
        readers.push(reader("--lines", "one\n\x1b[32mok\na\x0cb\n", Some("one|\x1b[32mok|a\x0cb"), read(true)));
    }
    readers
}

fn of_flag<'a>(spec: &'a Spec, field: &'a str, how: Local) -> Option<Reader<'a>> {
    let (id, suffix, sample, meaning) = match how {
        Local::Time => return None,
        Local::Text => (field, "", "one: ü\ntwo: 2\n", Some("one: ü\ntwo: 2")),
        Local::Secret => (field, "", "pass wörd #1\n\n", Some("pass wörd #1")),
        Local::Binary => (field, "", "one\ntwo\n", None),
        Local::Files => (field, ":/a", "one\ntwo\n", None),
        Local::Environment => {
            ("env_file", "", "# note\nA=x  # note\n  \nB=\"ü #\" # note\nC=3 \n\n", Some(r#"["A=x","B=ü #","C=3"]"#))
        }
    };
    let argument = frontends::cli::arguments(spec).into_iter().find(|argument| argument.get_id() == id).unwrap();
    Some(reader(&format!("{} {id}", spec.name), sample, meaning, move |path| {
        let flag = argument.get_long().map(|flag| format!("--{flag}=")).unwrap_or_default();
        let words = ["muster".to_owned(), format!("{flag}{}{suffix}", path.display())].map(OsString::from);
        let matches = clap::Command::new("muster").arg(argument.clone()).try_get_matches_from(words)?;
        Ok(match &frontends::cli::fields(spec, &matches)?[field] {
            Value::String(text) if how == Local::Binary => data_encoding::BASE64.decode(text.as_bytes())?,
            Value::String(text) => text.trim_end_matches('\n').into(),
            files if matches!(how, Local::Files) => received(&files[0], "content"),
            variables => variables.to_string().into(),
        })
    }))
}

/// The readers of commands that are no operations.
fn of_other_commands() -> Vec<Reader<'static>> {
    let report = include_str!("report.json");
    vec![
        reader("join -", "token\n", Some("token"), |path| Ok(first_line(piped(path))?.into())),
        reader("login", "pass wörd \n\nnote\n", Some("pass wörd "), |path| {
            Ok(crate::login::piped_secret("password", piped(path))?.into())
        }),
        reader("image pull --password -", "wörd\n", Some("wörd"), |path| Ok(password(piped(path))?.into())),
        reader("recover --others", report, Some("n1"), |path| Ok(crate::recover::read(&path.into())?.name.into())),
        reader("node --config", "# ü\nlabels = { zone = \"a\" } # note\n", Some("a"), |path| {
            Ok(node::Config::from_file(path)?.labels["zone"].clone().into())
        }),
        reader("MUSTER_CA", "one\ntwo\n", Some("one two"), |path| {
            let pem = node::read_pem(path)?;
            Ok(pem.lines().collect::<Vec<_>>().join(" ").into())
        }),
    ]
}

#[test]
fn every_input_is_read_however_it_was_saved() {
    let registry = operations::registry().unwrap();
    let mut readers = of_other_commands();
    for spec in registry.specs() {
        readers.extend(spec.stdin.into_iter().flat_map(|field| of_stdin(spec, field)));
        readers.extend(spec.local.iter().filter_map(|(field, how)| of_flag(spec, field, *how)));
    }
    let file = tempfile::Builder::new().prefix("my file (cöpy 2)").tempfile().unwrap();
    for Reader { name, sample, meaning, read } in readers {
        for (way, bytes) in saved(&sample) {
            std::fs::write(&file, &bytes).unwrap();
            let found = read(file.path()).unwrap_or_else(|error| panic!("{name}, {way}: {error:#}"));
            let expected = meaning.clone().map_or(bytes, String::into_bytes);
            assert_eq!(found.escape_ascii().to_string(), expected.escape_ascii().to_string(), "{name}, {way}");
        }
        let endless = format!("{:#}", read("/dev/zero".as_ref()).expect_err(&name));
        assert!(endless.contains("larger than") || endless.contains("at most"), "{name}: {endless}");
        if name == "MUSTER_CA" || name == "node --config" {
            // Their parsers allow any encoding in comments, and judge the rest.
            continue;
        }
        std::fs::write(&file, b"A=Gr\xfc\xdfe").unwrap();
        match read(file.path()) {
            Ok(found) => assert_eq!(found, b"A=Gr\xfc\xdfe", "{name}, Latin-1"),
            Err(error) => assert!(format!("{error:#}").contains("line 1 is not text"), "{name}, Latin-1: {error:#}"),
        }
    }
}

#[test]
fn data_keeps_its_bytes_and_its_key() {
    let registry = operations::registry().unwrap();
    for (operation, mut input, stdin, field, expected) in [
        ("topic.produce", json!({ "lines": true }), &b"a\n\xfc\r\n1%\r9%\n\n"[..], "value", &b"a|\xfc|1%\r9%|"[..]),
        ("topic.produce", json!({ "key": "abcd" }), b"\xff", "key", b"abcd"),
        ("topic.produce", json!({ "lines": true, "encoding": "base64" }), b"YQ==\r\nYg==", "value", b"a|b"),
        ("kv.cas", json!({ "expect": "blue" }), b"\0", "expect", b"blue"),
        ("kv.cas", json!({ "expect": "YQ==", "encoding": "base64" }), b"\0", "expect", b"a"),
        ("kv.put", json!({ "encoding": "base64" }), b"YWJj\nZA==\n", "value", b"abcd"),
        ("kv.put", json!({}), b"", "value", b""),
    ] {
        input["value"] = "-".into();
        let input = fill(registry.get(operation).unwrap().spec(), input, stdin).unwrap();
        assert_eq!(received(&input, field), expected, "{operation} {input}");
    }
    assert_eq!((first_line(&b" \n"[..]), password(&b"\n"[..])), (Err(empty()), Err(empty())));
}

#[test]
fn joined_files_keep_all_their_lines_and_sections() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let pem = "-----BEGIN X509 CRL-----\nAA==\n-----END X509 CRL-----\n";
    for (way, bytes) in saved(pem) {
        std::fs::write(&file, bytes.repeat(2)).unwrap();
        assert_eq!(node::read_pem(file.path()).unwrap().trim_end(), pem.repeat(2).trim_end(), "{way}");
    }
    for (way, bytes) in saved("one\ntwo\n").into_iter().filter(|(way, _)| !way.contains("no last line end")) {
        let joined = with_plain_line_ends(bytes.repeat(2)).unwrap();
        assert_eq!(lines(&joined).collect::<Vec<_>>().join(&b'|'), b"one|two|one|two", "{way}");
    }
}
