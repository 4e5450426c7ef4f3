//! Credentials for a registry: from standard input, or those that `docker login` and `podman login` have saved.
//!
//! containers-auth.json(5) describes the files, and the manual of `docker login` the protocol of credential helpers.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use images::IDENTITY_TOKEN_USER;
use rpc::{OpError, human};
use serde_json::Value;
use textfiles::files;

const HELPER_ANSWER_BYTES_MAX: u64 = 1 << 20;
/// A helper prints this if it has no login for a registry.
const HELPER_HAS_NONE: &str = "credentials not found";
const DOCKER_HUB: &str = "docker.io";
/// Docker saves the login to Docker Hub under this name.
const DOCKER_HUB_KEY: &str = "https://index.docker.io/v1/";

/// A user name and a password.
type Login = (String, String);

#[derive(Debug, PartialEq)]
enum Source {
    Saved(Login),
    /// The program `docker-credential-NAME` knows the login to `server`.
    Helper {
        name: String,
        server: String,
    },
}

/// Completes the input of `image.pull`. Returns why saved logins could not be read: public images do not need them, so
/// that only matters if the registry refuses.
pub(super) fn add(input: &mut Value) -> Result<Vec<String>, OpError> {
    let reference = input["reference"].as_str().unwrap_or_default();
    let repository = images::repository_of(reference)
        .map_err(|error| OpError::invalid_argument(format!("cannot pull {reference:?}: {error}")))?;
    if input["password"] == "-" {
        input["password"] = crate::stdin::password(io::stdin())?.into();
    }
    let mut problems = Vec::new();
    if input["username"].is_null()
        && input["password"].is_null()
        && let Some((user, password)) = find(&repository, &mut problems)
    {
        input["username"] = user.into();
        input["password"] = password.into();
    }
    Ok(problems)
}

/// Docker's `config.json` with the saved logins for Docker Hub, and for the registries that these texts mention.
pub(crate) fn docker_config<'a>(texts: impl Iterator<Item = &'a str>) -> Value {
    let words =
        texts.flat_map(|text| text.split(|c: char| c.is_whitespace() || "=,\"'".contains(c))).chain([DOCKER_HUB]);
    let mut auths = serde_json::Map::new();
    let mut asked = std::collections::BTreeSet::new();
    let saved = saved_registries();
    for word in words {
        let host = word.split('/').next().unwrap_or(word);
        // Asking a credential helper starts a program.
        if !(host == DOCKER_HUB || saved.contains(host)) || !asked.insert(host) {
            continue;
        }
        let login = match find(
            &images::repository_of(word).ok().filter(|it| it.starts_with(host)).unwrap_or(host.to_owned()),
            &mut Vec::new(),
        ) {
            Some((user, token)) if user == IDENTITY_TOKEN_USER => serde_json::json!({ "identitytoken": token }),
            Some((user, password)) => {
                serde_json::json!({ "auth": data_encoding::BASE64.encode(format!("{user}:{password}").as_bytes()) })
            }
            None => continue,
        };
        auths.insert(if host == DOCKER_HUB { DOCKER_HUB_KEY } else { host }.to_owned(), login);
    }
    serde_json::json!({ "auths": auths })
}

fn saved_registries() -> std::collections::BTreeSet<String> {
    let configs: Vec<_> = own_paths().iter().filter_map(|path| read(path).ok()).collect();
    let entries = configs
        .iter()
        .flat_map(|config| [config, &config["auths"], &config["credHelpers"]])
        .filter_map(Value::as_object);
    entries.flatten().filter_map(|(key, _)| Some(prefix(key).split('/').next()?.to_owned())).collect()
}

fn own_paths() -> Vec<PathBuf> {
    let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    paths(variable, rustix::process::getuid().as_raw())
}

fn find(repository: &str, problems: &mut Vec<String>) -> Option<Login> {
    for path in own_paths() {
        let config = read(&path).unwrap_or_else(|error| {
            if error.kind() != ErrorKind::NotFound {
                problems.push(format!("cannot read {}: {error}", path.display()));
            }
            Value::Null
        });
        for source in sources(&config, repository) {
            match source {
                Source::Saved(login) => return Some(login),
                Source::Helper { name, server } => {
                    match ask(Command::new(format!("docker-credential-{name}")), &server) {
                        Ok(None) => {}
                        Ok(login) => return login,
                        Err(error) => problems.push(format!("docker-credential-{name} failed: {error}")),
                    }
                }
            }
        }
    }
    None
}

/// The files with logins, in the order in which they count.
fn paths(variable: impl Fn(&str) -> Option<PathBuf>, user_id: u32) -> Vec<PathBuf> {
    let under = |name: &str, rest: &str| variable(name).map(|path| path.join(rest));
    let paths = [
        variable("REGISTRY_AUTH_FILE"),
        under("DOCKER_CONFIG", "config.json").or(under("HOME", ".docker/config.json")),
        under("XDG_RUNTIME_DIR", "containers/auth.json")
            .or(Some(format!("/run/containers/{user_id}/auth.json").into())),
        under("XDG_CONFIG_HOME", "containers/auth.json").or(under("HOME", ".config/containers/auth.json")),
        under("HOME", ".dockercfg"),
    ];
    paths.into_iter().flatten().collect()
}

fn read(path: &Path) -> io::Result<Value> {
    Ok(serde_json::from_str(&rpc::decode_text(&files::read_small(path)?))?)
}

/// Where one file says that the login for `REGISTRY/NAME` is, best first.
fn sources(config: &Value, repository: &str) -> Vec<Source> {
    let registry = repository.split('/').next().unwrap_or(repository);
    let helper = |name: &Value, server: &str| {
        let name = name.as_str().filter(|name| !name.is_empty() && !name.contains('/'))?;
        Some(Source::Helper { name: name.to_owned(), server: server.to_owned() })
    };
    let own_helpers = matching(&config["credHelpers"], repository);
    let mut sources: Vec<_> = own_helpers.iter().filter_map(|(key, name)| helper(name, key)).collect();
    if own_helpers.is_empty() {
        sources.extend(helper(&config["credsStore"], if registry == DOCKER_HUB { DOCKER_HUB_KEY } else { registry }));
    }
    // `.dockercfg` has its entries at the top.
    let entries = matching(config.get("auths").unwrap_or(config), repository);
    sources.extend(entries.into_iter().filter_map(|(_, entry)| login(entry)).map(Source::Saved));
    sources
}

/// The entries whose key is the repository, one of its namespaces, or its registry, in that order.
fn matching<'a>(entries: &'a Value, repository: &str) -> Vec<(&'a String, &'a Value)> {
    let mut entries: Vec<_> = entries.as_object().into_iter().flatten().collect();
    entries.retain(|(key, _)| format!("{repository}/").starts_with(&prefix(key)));
    entries.sort_by_key(|(key, _)| (std::cmp::Reverse(prefix(key).len()), key.contains("://")));
    entries
}

/// The repositories that a key stands for begin with this. Older keys are URLs, whose path is no namespace.
fn prefix(key: &str) -> String {
    let key = key.split_once("://").and_then(|(_, rest)| rest.split('/').next()).unwrap_or(key);
    let is_hub = |part: &str| ["index.docker.io", "registry-1.docker.io"].contains(&part);
    key.trim_end_matches('/').split('/').flat_map(|part| [if is_hub(part) { DOCKER_HUB } else { part }, "/"]).collect()
}

fn login(entry: &Value) -> Option<Login> {
    let field = |name: &str| entry[name].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    if let Some(token) = field("identitytoken") {
        return Some((IDENTITY_TOKEN_USER.to_owned(), token));
    }
    let Some(pair) = field("auth") else { return field("username").zip(field("password")) };
    let pair = String::from_utf8(data_encoding::BASE64_MIME.decode(pair.as_bytes()).ok()?).ok()?;
    pair.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
}

/// Runs a credential helper. There is no timeout, because the helper may ask the user to unlock a keyring.
fn ask(mut helper: Command, server: &str) -> io::Result<Option<Login>> {
    let mut child = helper.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    // A helper may answer without reading.
    let _ = child.stdin.take().expect("it is piped").write_all(server.as_bytes());
    let answer = files::read_at_most(child.stdout.take().expect("it is piped"), HELPER_ANSWER_BYTES_MAX);
    let status = child.wait()?;
    let answer = rpc::decode_text(&answer?);
    if answer.starts_with(HELPER_HAS_NONE) {
        return Ok(None);
    }
    if !status.success() {
        return Err(io::Error::other(format!("{} ({status})", human::shorten(&human::one_line(answer.trim()), 200))));
    }
    let answer: Value = serde_json::from_str(&answer)?;
    let field = |name: &str| answer[name].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    Ok(field("Username").zip(field("Secret")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_closest_login_of_the_same_registry_counts() {
        let saved = |user: &str, password: &str| Some(Source::Saved((user.into(), password.into())));
        let helper = |name: &str, server: &str| Some(Source::Helper { name: name.into(), server: server.into() });
        let plain = json!({ "auths": {
            DOCKER_HUB_KEY: { "auth": "YTpi" },
            "r.example:5000": { "auth": "YzpkOmU=" },
            "r.example:5000/team": { "username": "t", "password": "u" },
            "r.example:5000/team/app": {},
            "azure.example": { "auth": "MDo=", "identitytoken": "refresh" },
        }});
        let helped = json!({ "credsStore": "pass", "credHelpers": { "ecr.example": "ecr-login", "r.example": "" } });
        for (config, repository, expected) in [
            (&plain, "docker.io/library/nginx", saved("a", "b")),
            (&plain["auths"], "docker.io/library/nginx", saved("a", "b")),
            (&plain, "r.example:5000/team/app", saved("t", "u")),
            (&plain, "r.example:5000/teammate/app", saved("c", "d:e")),
            (&plain, "azure.example/app", saved("<token>", "refresh")),
            (&plain, "r.example/app", None),
            (&plain, "docker.io.example/app", None),
            (&helped, "docker.io/library/nginx", helper("pass", DOCKER_HUB_KEY)),
            (&helped, "ecr.example/app", helper("ecr-login", "ecr.example")),
            (&helped, "r.example/app", None),
        ] {
            assert_eq!(sources(config, repository).into_iter().next(), expected, "{repository}");
        }
    }

    #[test]
    fn the_files_of_docker_and_podman_are_searched() {
        let expected = [
            "/h/.docker/config.json",
            "/run/containers/7/auth.json",
            "/h/.config/containers/auth.json",
            "/h/.dockercfg",
        ];
        assert_eq!(paths(|name| (name == "HOME").then(|| "/h".into()), 7), expected.map(PathBuf::from));
    }

    #[test]
    fn a_helper_has_a_login_or_none_or_fails() {
        let run = |script: &str| {
            let mut helper = Command::new("sh");
            helper.args(["-c", script]);
            ask(helper, "r.example").map_err(|error| error.to_string())
        };
        let echoes = r#"printf '{"Username": "%s", "Secret": "%s"}' $0 $(cat)"#;
        assert_eq!(run(echoes), Ok(Some(("get".into(), "r.example".into()))));
        assert_eq!(run("echo credentials not found in native keychain; exit 1"), Ok(None));
        assert_eq!(run("echo locked; exit 1"), Err("locked (exit status: 1)".into()));
    }
}
