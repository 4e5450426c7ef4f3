//! The forms that an image comes in, and the store.

use super::*;

#[test]
fn every_form_gives_the_same_image() {
    let (bench, layers) = (Bench::new(), [tar("a=1 b=1"), tar(".wh.a= c=2")]);
    let image = bench.import(&layout(&layers, gzip), None).unwrap();
    let defaults = &image.config;
    assert_eq!(
        [&defaults.entrypoint[0], &defaults.env[0], &defaults.user, &defaults.stop_signal],
        ["e", "A=1", "app", "SIGQUIT"]
    );

    let (mut old, config) = (Tar::new(), config("amd64", &layers));
    let name = format!("{}.json", sha256(config.as_bytes()));
    let manifest = json!([{ "Config": name, "RepoTags": null, "Layers": ["1/layer.tar", "2/layer.tar"] }]).to_string();
    old.file(&name, config)
        .file("1/layer.tar", &layers[0])
        .file("shared.tar", &layers[1])
        .file("manifest.json", manifest);
    let old = old.add(b'2', 0, &[("path", b"2/layer.tar"), ("linkpath", b"../shared.tar")], b"").finish();

    // As Docker writes it now: an index of all platforms, of which only one was saved.
    let mut new = Tar::new();
    let (mut own, mut other) = (new.image("amd64", &layers, <[u8]>::to_vec), Tar::new().blob("absent"));
    own["platform"] = json!({ "os": "linux", "architecture": "amd64" });
    other["platform"] = json!({ "os": "linux", "architecture": "arm64" });
    let index = new.blob(json!({ "manifests": [other, own] }).to_string());

    for (number, form) in
        [layout(&layers, zstd), gzip(&old), zstd(&old), old, new.finish_layout(&[index])].iter().enumerate()
    {
        assert_eq!(bench.import(form, None).unwrap(), image, "form {number}");
    }
}

#[test]
fn a_tag_chooses_among_several_images() {
    let (bench, mut archive) = (Bench::new(), Tar::new());
    let images = ["v1", "v11"].map(|tag| {
        let mut image = archive.image("amd64", &[tar(&format!("tag={tag}"))], gzip);
        image["annotations"] = json!({ "io.containerd.image.name": format!("docker.io/library/app:{tag}") });
        image
    });
    let archive = archive.finish_layout(&images);
    bench.refuses(&archive, "app:v11\"; choose one with");
    for (tag, expect) in [("v1", "v1"), ("app:v11", "v11")] {
        let image = bench.import(&archive, Some(tag)).unwrap();
        assert_eq!(debugfs(&bench.store.find(&image.digest, image.bytes).unwrap(), "cat tag"), expect);
    }
    assert!(bench.import(&archive, Some("1")).unwrap_err().to_string().contains("no image with the tag"));
}

#[test]
fn the_store_keeps_only_what_matches_its_digest() {
    let bench = Bench::new();
    let digest = bench.store.insert(bench.upload(b"good"), None).unwrap();
    assert!(bench.store.insert(bench.upload(b"evil"), Some(&digest)).is_err());
    assert!(bench.store.is_sound(&digest).unwrap());
    assert_eq!(bench.store.list().unwrap(), [(digest.clone(), 4)].into());
    bench.sh("printf four > outside; cd a:b,c; for file in [0-9a-f]*; do rm -f $file; printf evil > $file; done");
    assert_eq!((bench.store.find(&digest, 3), bench.store.find("blake3:../outside", 4)), (None, None));
    assert!(!bench.store.is_sound(&digest).unwrap());
    bench.store.remove(&digest).unwrap();
    assert_eq!(bench.store.find(&digest, 4), None);
}
