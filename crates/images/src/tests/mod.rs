//! Imports from bytes to a file, which `e2fsck` and `debugfs` then judge.

mod bad_input;
mod disks;
mod file_systems;
mod formats;
mod random;
mod registries;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use compute::ImageRef;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tar::{EntryType, Header};

use crate::error::Result;
use crate::{Job, Scratch, Store};

/// Writes any archive, also one that no tool would.
struct Tar(tar::Builder<Vec<u8>>);

impl Tar {
    fn new() -> Tar {
        Tar(tar::Builder::new(Vec::new()))
    }

    fn add(&mut self, kind: u8, mode: u32, records: &[(&str, &[u8])], data: &[u8]) -> &mut Tar {
        self.0.append_pax_extensions(records.iter().copied()).unwrap();
        self.0.append(&header(kind, mode, data.len() as u64), data).unwrap();
        self
    }

    fn file(&mut self, path: &str, data: impl AsRef<[u8]>) -> &mut Tar {
        self.add(b'0', 0o644, &[("path", path.as_bytes())], data.as_ref())
    }

    /// Adds a blob of a layout, and returns its descriptor.
    fn blob(&mut self, data: impl AsRef<[u8]>) -> Value {
        let hash = sha256(data.as_ref());
        self.file(&format!("blobs/sha256/{hash}"), &data);
        json!({ "digest": format!("sha256:{hash}"), "size": data.as_ref().len() })
    }

    /// Adds an image of a layout, and returns the descriptor of its manifest.
    fn image(&mut self, architecture: &str, layers: &[Vec<u8>], pack: fn(&[u8]) -> Vec<u8>) -> Value {
        let config = self.blob(config(architecture, layers));
        let layers: Vec<Value> = layers.iter().map(|layer| self.blob(pack(layer))).collect();
        self.blob(json!({ "config": config, "layers": layers }).to_string())
    }

    fn finish_layout(&mut self, manifests: &[Value]) -> Vec<u8> {
        self.file("oci-layout", "{}").file("index.json", json!({ "manifests": manifests }).to_string()).finish()
    }

    fn finish(&mut self) -> Vec<u8> {
        self.0.finish().unwrap();
        self.0.get_ref().clone()
    }
}

fn header(kind: u8, mode: u32, size: u64) -> Header {
    let mut header = Header::new_ustar();
    header.set_entry_type(EntryType::new(kind));
    header.set_mode(mode);
    header.set_size(size);
    header.set_cksum();
    header
}

/// An archive of words: `directory/`, `file=content`, `symlink>target`, `hard-link&target`, `fifo|`, `device#`.
fn tar(entries: &str) -> Vec<u8> {
    let mut tar = Tar::new();
    for entry in entries.split_whitespace() {
        let kinds = [('=', b'0'), ('>', b'2'), ('&', b'1'), ('|', b'6'), ('#', b'3')];
        match kinds
            .iter()
            .find_map(|(sign, kind)| Some((*kind, entry.split_once(*sign)?)))
            .unwrap_or((b'5', (entry, "")))
        {
            (b'0', (path, content)) => tar.file(path, content),
            (kind, (path, link)) => {
                tar.add(kind, 0o755, &[("path", path.as_bytes()), ("linkpath", link.as_bytes())], b"")
            }
        };
    }
    tar.finish()
}

fn layout(layers: &[Vec<u8>], pack: fn(&[u8]) -> Vec<u8>) -> Vec<u8> {
    let mut tar = Tar::new();
    let image = tar.image("amd64", layers, pack);
    tar.finish_layout(&[image])
}

fn config(architecture: &str, layers: &[Vec<u8>]) -> String {
    let diff_ids: Vec<String> = layers.iter().map(|layer| format!("sha256:{}", sha256(layer))).collect();
    // Docker ignores the case of these names.
    let config = json!({ "EntryPoint": ["e"], "Cmd": null, "Env": ["A=1"], "user": "app", "StopSignal": "SIGQUIT" });
    json!({ "os": "linux", "architecture": architecture, "config": config, "rootfs": { "diff_ids": diff_ids } })
        .to_string()
}

fn sha256(data: &[u8]) -> String {
    Sha256::digest(data).iter().map(|byte| format!("{byte:02x}")).collect()
}

fn gzip(data: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(data).unwrap();
    encoder.finish().unwrap()
}

/// Two frames, each followed by a skippable one.
fn zstd(data: &[u8]) -> Vec<u8> {
    let frame = |part| ruzstd::encoding::compress_to_vec(part, ruzstd::encoding::CompressionLevel::Fastest);
    data.chunks(data.len().div_ceil(2))
        .flat_map(|part| [&frame(part)[..], b"\x50\x2a\x4d\x18\x02\0\0\0no"].concat())
        .collect()
}

struct Bench {
    folder: tempfile::TempDir,
    store: Store,
}

impl Bench {
    fn new() -> Bench {
        let folder = tempfile::tempdir().unwrap();
        Bench { store: Store::open(folder.path().join("a:b,c")), folder }
    }

    fn upload(&self, bytes: &[u8]) -> Scratch {
        let mut upload = self.store.scratch().unwrap();
        upload.append(bytes).unwrap();
        upload
    }

    fn import(&self, bytes: &[u8], tag: Option<&str>) -> Result<ImageRef> {
        let image =
            crate::import(&self.store, self.upload(bytes), tag, &Job::default()).and_then(|it| it.store(&self.store));
        assert_eq!(self.folder.path().join("a:b,c/scratch").read_dir().unwrap().count(), 0, "left after {image:?}");
        image
    }

    /// Imports a container image and checks its file system.
    fn ext4(&self, bytes: &[u8]) -> PathBuf {
        let image = self.import(bytes, None).unwrap();
        let path = self.store.find(&image.digest, image.bytes).unwrap();
        fsck(&path);
        path
    }

    #[track_caller]
    fn refuses(&self, bytes: &[u8], says: &str) {
        let error = self.import(bytes, None).expect_err(says).to_string();
        assert!(error.contains(says), "expected {says:?}: {error}");
    }

    /// Runs shell commands in its folder, and returns their output.
    fn sh(&self, script: &str) -> Vec<u8> {
        output(Command::new("sh").args(["-ec", script]).current_dir(&self.folder))
    }
}

fn output(command: &mut Command) -> Vec<u8> {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    output.stdout
}

fn fsck(image: &Path) {
    let said = String::from_utf8(output(Command::new("/sbin/e2fsck").arg("-fn").arg(image))).unwrap();
    assert!(!said.contains("? no"), "{said}");
}

/// With single spaces.
fn debugfs(image: &Path, request: &str) -> String {
    let said = output(Command::new("/sbin/debugfs").args(["-R", request]).arg(image));
    String::from_utf8_lossy(&said).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// What is below `directory` in the words of [`tar`], but without the targets of links.
fn contents(image: &Path, directory: &str) -> Vec<String> {
    let mut found = Vec::new();
    for line in debugfs(image, &format!("ls -p /{directory}")).split(' ') {
        let [_, _, mode, _, _, name, ..] = line.split('/').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let path = format!("{directory}{name}");
        match &mode[..2] {
            _ if [".", "..", "lost+found"].contains(&name) => {}
            "04" => found.extend([format!("{path}/")].into_iter().chain(contents(image, &format!("{path}/")))),
            "10" => found.push(format!("{path}={}", debugfs(image, &format!("cat /{path}")))),
            "12" => found.push(format!("{path}>")),
            "01" => found.push(format!("{path}|")),
            _ => found.push(format!("{path}#")),
        }
    }
    found
}
