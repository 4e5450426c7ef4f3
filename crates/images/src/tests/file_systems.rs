//! Layers, attributes, and the corners of ext4.

use super::*;
use crate::tree::{Content, Inode, ROOT, Tree};

#[test]
fn layers_add_replace_and_hide() {
    let bench = Bench::new();
    for (lower, upper, expect) in [
        ("a=1 b=1 d/x=1", "a=2 .wh.b= d/ d/y=2", "a=2 d/ d/x=1 d/y=2"),
        ("d/x=1 d/e/y=1", "d/e/z=2 d/.wh..wh..opq=", "d/ d/e/ d/e/z=2"),
        ("a=1", "a=2 .wh.a= .wh.= .wh...= no/.wh.x=", "a=2"),
        ("d/x=1 f=1", "d=2 f/ f/x=2", "d=2 f/ f/x=2"),
        ("a=1 b&a", "c&./b a=2", "a=2 b=1 c=1"),
        ("usr/bin/ bin>usr/bin", "bin/x=2", "bin> usr/ usr/bin/ usr/bin/x=2"),
        ("t/x=1 l>t", "l/ l/.wh..wh..opq=", "l/ t/ t/x=1"),
        ("a=1 p|", "a# dev/mem# dev/alias&dev/mem", "dev/ p|"),
        ("d/up>../../.. d/abs>/e", "d/up/x=2 d/abs/y=2 /z=2", "d/ d/abs> d/up> e/ e/y=2 x=2 z=2"),
    ] {
        let image = bench.ext4(&layout(&[tar(lower), tar(upper)], gzip));
        assert_eq!(contents(&image, "").join(" "), expect, "{lower}, then {upper}");
    }
}

#[test]
fn owners_modes_and_capabilities_survive() {
    // CAP_DAC_OVERRIDE with CAP_FOWNER is a newline. Revision 3, as a rootless build writes it.
    let capability = [&[1, 0, 0, 3, b'\n'][..], &[0; 15], &[0xa0, 0x86, 1, 0]].concat();
    let records: [(&str, &[u8]); 8] = [
        ("SCHILY.xattr.security.capability", &capability),
        ("SCHILY.xattr.trusted.overlay.redirect", b"/x"),
        ("SCHILY.xattr.user.note", b"hello"),
        ("SCHILY.xattr.user.z", b""),
        ("path", b"tool"),
        ("uid", b"100000"),
        ("gid", b"70000"),
        ("mtime", b"2222222222.5"),
    ];
    let bench = Bench::new();
    let image = bench.ext4(&Tar::new().add(b'0', 0o6755, &records, b"x").finish());
    let said = debugfs(&image, "stat tool");
    // Linux writes these bytes for that time in 2040. The debugfs of e2fsprogs 1.47.2 prints them as the year 2176.
    let mtime = "mtime: 0x84746b8e:00000001";
    for part in ["Mode: 06755", "User: 100000 Group: 70000", mtime, "capability (20) = 01 00 00 02 0a", "\"hello\""] {
        assert!(said.contains(part) && !said.contains("trusted"), "{part}: {said}");
    }
}

#[test]
fn a_directory_gives_the_same_image_as_its_archives() {
    let bench = Bench::new();
    bench.sh("mkdir -p root/d; cd root; long=$(printf %0200d 1); echo 1 > d/$long; ln d/$long hard; mkfifo pipe
        ln -s d//$long/ soft; echo 2 > \"$(printf 'odd\\377\\nname')\"; chmod 4750 hard; echo 3 > .wh.kept");
    let (root, mut packed) = (bench.folder.path().join("root"), Vec::new());
    crate::pack(&root, &mut packed).unwrap();
    let image = bench.ext4(&packed);
    for format in ["gnu", "posix"] {
        assert_eq!(bench.ext4(&bench.sh(&format!("tar -C root --owner 0 --group 0 --format {format} -c ."))), image);
    }
    assert!(debugfs(&image, "stat hard").contains("Links: 2"));
    assert_eq!(debugfs(&image, "cat .wh.kept"), "3");
    let before = crate::fingerprint(&root).unwrap();
    assert_eq!(crate::fingerprint(&root).unwrap(), before);
    bench.sh("echo more >> root/d/0*");
    assert_ne!(crate::fingerprint(&root).unwrap(), before);
}

fn write(bench: &Bench, tree: Tree) -> Scratch {
    let mut image = bench.store.scratch().unwrap();
    crate::ext4::write(tree, &mut image, &Job::default()).unwrap();
    fsck(&image.path);
    image
}

#[test]
fn a_large_file_has_a_tree_of_extents() {
    let (bench, mut tree, last_block) = (Bench::new(), Tree::new(), 4 * 32_768 + 7);
    let mut data = bench.upload(b"");
    data.write_at(last_block * 4096, b"the end").unwrap();
    tree.create(ROOT, b"large", Inode { content: Content::File(data.since(0)), ..Inode::directory(0o644) }).unwrap();
    let image = write(&bench, tree);
    let block: u64 = debugfs(&image.path, &format!("bmap large {last_block}")).parse().unwrap();
    assert_eq!(image.since(block * 4096).head(7).unwrap(), b"the end");
    assert!(image.bytes < data.bytes + (256 << 10), "{} bytes", image.bytes);
}

#[test]
fn many_inodes_take_several_groups() {
    let (bench, mut tree) = (Bench::new(), Tree::new());
    for number in 0..33_000 {
        let link = Inode { content: Content::Symlink(format!("to{number}").into()), ..Inode::directory(0) };
        tree.create(ROOT, number.to_string().as_bytes(), link).unwrap();
    }
    tree.resolve(b"last/directory", true).unwrap();
    assert!(debugfs(&write(&bench, tree).path, "stat 9999").contains("\"to9999\""));
}
