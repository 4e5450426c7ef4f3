//! A cluster that can build images, in a network of its own: it has BuildKit, and a registry stands in for Docker Hub.

use std::time::Duration;

use anyhow::ensure;

use crate::{Process, Shell, in_own_network};

/// Five steps on top of busybox. Only the last one reads the file `last`.
pub const FIVE_STEPS: &str = "FROM busybox\nRUN mkdir /app\nCOPY first /app/\nRUN sha256sum /app/first >/app/sum\n\
                              RUN head -c 16 /dev/urandom | md5sum >/app/random\nCOPY last /app/\n";

const PREPARE: &str = r#"
ip address add 192.0.2.1/32 dev lo
echo '{version: 0.1, storage: {filesystem: {rootdirectory: registry}}, http: {addr: "192.0.2.1:5000"}}' >registry.yaml
printf '[registry."docker.io"]\nmirrors = ["192.0.2.1:5000"]\n[registry."192.0.2.1:5000"]\nhttp = true\n' >mirror.toml
muster image import buildkit "$IMAGES/buildkit"
"#;
const PUSH: &str = r#"push() { skopeo copy -q --dest-tls-verify=false "oci:$IMAGES/layout:${1%:*}" docker://192.0.2.1:5000/library/$1; }"#;

/// Returns the registry, which has `busybox`. The new shell has `$IMAGES` of `scripts/project-images`, and `push NAME:TAG`.
///
/// # Errors
/// Outside a network of its own, or if that script has not run.
pub fn prepare(shell: &Shell) -> anyhow::Result<(Process, Shell)> {
    ensure!(in_own_network(), "this needs a network of its own");
    let images = images()?;
    let settings = format!(
        "export IMAGES='{}' MUSTER_BUILDER=buildkit MUSTER_BUILDER_CONFIG=$PWD/mirror.toml no_proxy='*'",
        images.display()
    );
    let shell = shell.with(&settings).with(PUSH).with_patience(Duration::from_secs(900));
    shell.run(PREPARE)?;
    let registry = shell.start("registry", "exec docker-registry serve registry.yaml")?;
    shell.soon_says("push busybox:latest; echo pushed", "pushed")?;
    Ok((registry, shell))
}

/// The output of `scripts/project-images`.
///
/// # Errors
/// If that script has not run.
pub fn images() -> anyhow::Result<std::path::PathBuf> {
    let images = crate::target_directory()?.join("project-images");
    ensure!(images.join("stamp").exists(), "run `scripts/project-images {}` first", images.display());
    Ok(images)
}
