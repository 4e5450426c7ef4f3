//! Everything that goes into a build, read and checked before any VM starts.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use compose::{Build, BuildSecret, Dockerfile};
use images::{Dockerignore, Folder, Packing};
use rpc::{OpError, human};
use textfiles::files;

use crate::image::folder::refusal;

/// This folder of the guest is in memory. `build.sh` names it too.
const PRIVATE: &str = "dev/shm/build";
const DEFAULT_NAMES: [&str; 3] = ["Dockerfile", "dockerfile", "Containerfile"];

pub(crate) struct Input {
    pub build: Build,
    /// As with BuildKit's cache, the values of secrets do not count.
    pub fingerprint: String,
    pub context: Folder,
    context_fingerprint: String,
    dockerfile: String,
    pub(super) secrets: BTreeMap<String, Vec<u8>>,
}

fn unreadable(path: &Path, error: &io::Error) -> OpError {
    OpError::invalid_argument(human::one_line(&format!("cannot read {}: {error}", path.display())))
}

pub(super) fn read_text(path: &Path) -> Result<String, OpError> {
    let bytes = files::read_small(path).map_err(|error| unreadable(path, &error))?;
    Ok(files::text(&bytes).map_err(|error| unreadable(path, &error))?.replace('\r', "\n"))
}

impl Input {
    /// Links may lead anywhere in `project`; without one, only within the context.
    pub fn read(build: Build, project: Option<&Path>) -> Result<Input, OpError> {
        let root = build.context.join(".").canonicalize().map_err(|error| unreadable(&build.context, &error))?;
        let (dockerfile, path) = dockerfile(&build)?;
        let own_rules = path.map(|path| path.with_added_extension("dockerignore"));
        let ignore = match own_rules.into_iter().chain([root.join(".dockerignore")]).find(|path| path.exists()) {
            Some(path) => Dockerignore::parse(&read_text(&path)?).map_err(|error| unreadable(&path, &error))?,
            None => Dockerignore::default(),
        };
        let refuse = |error| refusal(&error, "").hint("list what the build does not need in .dockerignore");
        let mut context = Folder::list(&root, project.unwrap_or(&root), &ignore).map_err(refuse)?;
        let secrets = build
            .secrets
            .iter()
            .map(|(id, it)| Ok((id.clone(), secret(id, it, &mut context)?)))
            .collect::<Result<BTreeMap<_, _>, OpError>>()?;
        build.secret_files.iter().filter_map(|path| path.metadata().ok()).for_each(|file| context.remove(&file));
        let context_fingerprint = context.fingerprint().map_err(refuse)?;
        let all = serde_json::json!([
            context_fingerprint,
            dockerfile,
            build.arguments,
            build.target,
            Vec::from_iter(secrets.keys())
        ]);
        let fingerprint = blake3::hash(all.to_string().as_bytes()).to_string();
        Ok(Input { build, fingerprint, context, context_fingerprint, dockerfile, secrets })
    }

    /// The arguments of `buildctl build` that differ between builds.
    pub(super) fn arguments(&self) -> Vec<String> {
        let arguments = self.build.arguments.iter().map(|(name, value)| format!("--opt=build-arg:{name}={value}"));
        let target = self.build.target.iter().map(|target| format!("--opt=target={target}"));
        let secrets = self.secrets.keys().map(|id| format!("--secret=id={id},src=/{PRIVATE}/secret-{id}"));
        arguments.chain(target).chain(secrets).chain(self.build.no_cache.then(|| "--no-cache".to_owned())).collect()
    }

    /// Writes a tar archive for the root of the guest.
    pub(super) fn pack(
        &self,
        builder_config: &str,
        network: &super::network::Network,
        mut out: impl Write,
    ) -> io::Result<()> {
        // BuildKit takes a file with the same size and time as in the last build for unchanged.
        let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let mentions = self.build.arguments.values().map(String::as_str).chain([&self.dockerfile, builder_config]);
        let logins = crate::image::credentials::docker_config(mentions).to_string();
        let own = [
            ("dockerfile/Dockerfile", self.dockerfile.as_str()),
            // This keeps BuildKit from applying the context's rules where the Dockerfile has its own.
            ("dockerfile/Dockerfile.dockerignore", "# The context is filtered already.\n"),
            ("buildkitd.toml", builder_config),
            ("config.json", &logins),
        ];
        let secrets = self.secrets.iter().map(|(id, value)| (format!("secret-{id}"), value.as_slice()));
        let network = network.files();
        let network = network.iter().map(|(name, text)| ((*name).to_owned(), text.as_bytes()));
        let mut private = tar::Builder::new(Vec::new());
        for (name, content) in
            own.map(|(name, text)| (name.to_owned(), text.as_bytes())).into_iter().chain(network).chain(secrets)
        {
            let mut header = tar::Header::new_gnu();
            header.set_mode(0o600);
            header.set_mtime(time);
            header.set_size(content.len() as u64);
            private.append_data(&mut header, format!("{PRIVATE}/{name}"), content)?;
        }
        // That archive has no end yet, so the context continues it.
        out.write_all(private.get_ref())?;
        self.context.pack(
            &self.context_fingerprint,
            &Packing { top: "build/context", keeps_owners: false, time: Some(time) },
            &mut out,
        )?;
        out.flush()
    }
}

/// Its text, and its path if it has one.
fn dockerfile(build: &Build) -> Result<(String, Option<PathBuf>), OpError> {
    let path = match &build.dockerfile {
        Dockerfile::Inline(text) => return Ok((text.clone(), None)),
        Dockerfile::Path(path) => path.clone(),
        Dockerfile::Default => {
            DEFAULT_NAMES.iter().map(|name| build.context.join(name)).find(|path| path.exists()).ok_or_else(|| {
                OpError::invalid_argument(format!("there is no Dockerfile in {}", build.context.display()))
                    .hint("name it with --file, or with `dockerfile` in a Compose file")
            })?
        }
    };
    Ok((read_text(&path)?, Some(path)))
}

/// Reads a secret. Its file leaves the context, or `COPY . .` would put it into the image.
fn secret(id: &str, secret: &BuildSecret, context: &mut Folder) -> Result<Vec<u8>, OpError> {
    if !(1..=128).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    {
        return Err(OpError::invalid_argument(format!(
            "the id of a build's secret has letters, digits and `._-`, unlike {:?}",
            human::shorten(id, 40)
        )));
    }
    match secret {
        BuildSecret::Value(value) => Ok(value.clone()),
        BuildSecret::File(path) => {
            context.remove(&path.metadata().map_err(|error| unreadable(path, &error))?);
            files::read_small(path).map_err(|error| unreadable(path, &error))
        }
    }
}
