//! People log in, with a browser or in a terminal. The issuer has a private authority.

use std::net::TcpStream;
use std::process::{Command, Stdio};

use anyhow::ensure;
use testkit::{Cluster, Folder, Node, Process, free_port, muster_binary, run, wait_until};

use super::issuer::{Browser, Issuer, between};
use super::{LIMIT, authority, file, says, shows};
use crate::access::{enable, with_token};

const CLIENT_SECRET: &str = "top:secret+%/";

struct Scene<'a> {
    folder: &'a Folder,
    node: &'a Node,
    /// The URLs of that node and another.
    site: String,
    other: String,
    authorities: String,
}

#[test]
fn people_log_in_with_a_browser_and_in_a_terminal() {
    Folder::scenario("sso-logins", |folder| {
        let cluster = Cluster::start(folder, 2)?;
        let (node, port) = (&cluster.nodes[0], free_port()?);
        let [site, other] = [0, 1].map(|at| format!("https://{}", cluster.nodes[at].api));
        let [ca, certificate, key] = private_authority(folder)?;
        let redirects = [format!("{site}/login/callback"), format!("http://127.0.0.1:{port}/callback")];
        let issuer = Issuer::start(folder.path(), &redirects, &[&certificate, &key])?;
        let secret = file(folder, "secret", &format!("\u{feff}{CLIENT_SECRET}\r\n"))?;
        let configure = format!("sso configure {} --client-id muster --client-secret-file {secret}", issuer.url);
        says(node, &configure, "muster access enable")?;
        let password = enable(node)?;
        says(node, &configure, "unknown authority")?;
        says(node, &format!("{configure} --ca {key}"), "no private key")?;
        says(node, &format!("{configure} --ca {ca}"), &redirects[0])?;
        says(node, "sso grant shop operator:shop-", "operator:shop-")?;
        let authorities = file(folder, "all.pem", &(std::fs::read_to_string(&ca)? + &authority(node)?))?;
        let scene = Scene { folder, node, site, other, authorities };
        for site in [&scene.site, &scene.other] {
            let page = format!("{site}/login");
            wait_until(LIMIT, "the login page", || shows(&scene.browser()?.visit(&page, &[])?, &["single sign-on"]))?;
        }
        scene.through_the_issuer()?;
        scene.refusals()?;
        scene.by_password(&password)?;
        scene.in_a_terminal("bob", None)?;
        says(node, "sso logout bob@example.org", "is logged out")?;
        shows(&scene.laptop("ended", &["whoami"])?.wait(LIMIT)?.text(), &["revoked"])?;
        says(node, &format!("sso configure {} --client-id public --ca {ca}", issuer.url), "public")?;
        scene.in_a_terminal("eve", Some(port))?;
        says(node, "sso disable", "is off")?;
        says(node, &format!("{configure} --ca {ca}"), "nobody can log in")?;
        says(node, "sso grant shop viewer", "viewer")?;
        shows(&scene.laptop("disabled", &["whoami"])?.wait(LIMIT)?.text(), &["revoked"])?;

        wait_until(LIMIT, "the login is audited", || says(node, "audit --who sso:eve@example.org", "sso.finish"))?;
        let shown = node.cli(&["audit"])?.text() + &node.cli_json(&["sso", "show"])?.to_string() + &node.log();
        ensure!(!shown.contains(CLIENT_SECRET) && !shown.contains(&password), "{shown}");
        let search = run("grep", &["-rlF", CLIENT_SECRET, &node.data_dir.to_string_lossy()], Stdio::null(), LIMIT)?;
        ensure!(search.stdout.is_empty(), "the client secret is in {}", search.text());
        Ok(())
    });
}

/// The paths of an authority, of its certificate for 127.0.0.1, and of that one's key.
fn private_authority(folder: &Folder) -> anyhow::Result<[String; 3]> {
    let new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    let leaf = "-CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
    for (name, more) in [("ca", ""), ("issuer", leaf)] {
        let arguments = format!("{new} -subj /CN={name} -out {name}.pem -keyout {name}.key {more}");
        let made = Command::new("openssl").args(arguments.split_whitespace()).current_dir(folder.path()).output()?;
        ensure!(made.status.success(), "{made:?}");
    }
    Ok(["ca.pem", "issuer.pem", "issuer.key"].map(|name| folder.path().join(name).to_string_lossy().into_owned()))
}

impl Scene<'_> {
    fn browser(&self) -> anyhow::Result<Browser> {
        Browser::new(&self.authorities)
    }

    fn through_the_issuer(&self) -> anyhow::Result<()> {
        let (Scene { site, other, .. }, browser) = (self, self.browser()?);
        let page = browser.log_in(&format!("{site}/login/sso?next=/v1/whoami"), "ann.shop.chess")?;
        shows(&page, &["HttpOnly; SameSite=Strict; Secure", "url=/v1/whoami"])?;
        shows(
            &browser.visit(&format!("{other}/login?next=/v1/whoami"), &[])?,
            &["sso:ann@example.org", "operator:shop-"],
        )?;
        let create = |name: &str, origin: &str| {
            let (body, origin) = (format!(r#"{{"name": "{name}"}}"#), format!("origin: {origin}"));
            browser.visit(
                &format!("{other}/v1/topics"),
                &["-H", "content-type: application/json", "-H", &origin, "-d", &body],
            )
        };
        shows(&create("shop-orders", other)?, &["200 OK"])?;
        shows(&create("payroll", other)?, &["403 Forbidden"])?;
        shows(&create("shop-forged", "https://elsewhere.example")?, &["other sites"])?;

        let copy = with_token(self.node, between(&page, "__Host-muster_session=", ";")?);
        let logout =
            |origin: &str| browser.visit(&format!("{site}/logout"), &["-d", "", "-H", &format!("origin: {origin}")]);
        ensure!(!logout("https://elsewhere.example")?.contains("set-cookie"));
        copy.get("/v1/whoami")?.ok()?;
        shows(&logout(site)?, &["Max-Age=0", "Password"])?;
        ensure!(copy.get("/v1/whoami")?.status == 401, "a copy of the cookie outlives the logout");
        Ok(())
    }

    fn refusals(&self) -> anyhow::Result<()> {
        let start = format!("{}/login/sso", self.site);
        let refused = |page: String, reason: &str| {
            ensure!(!page.contains("muster_session="), "{page}");
            shows(&page, &[reason])
        };
        refused(
            self.browser()?.log_in(&start, "<b>.chess")?,
            "sso:&lt;b&gt;@example.org is in no group that has a role",
        )?;
        let browser = self.browser()?;
        let redirect = browser.visit(&start, &["--no-location"])?;
        let url = between(&redirect, "location: ", "\r")?;
        refused(self.browser()?.log_in(url, "ann.shop")?, "not started in this browser")?;
        let challenge = url.replace(between(url, "code_challenge=", "&")?, &"A".repeat(43));
        refused(browser.log_in(&challenge, "ann.shop")?, "expired or was used already")?;
        refused(browser.log_in(&url.replace("state=", "state=x"), "ann.shop")?, "`state`")?;
        refused(browser.log_in(&url.replace("nonce=", "nonce=x"), "ann.shop")?, "`nonce`")
    }

    fn by_password(&self, password: &str) -> anyhow::Result<()> {
        let log_in = |password: &str, origin: &str| {
            let (password, origin) = (format!("password={password}"), format!("origin: {origin}"));
            let form = ["-d", "user=admin&next=/v1/whoami", "--data-urlencode", &password, "-H", &origin];
            self.browser()?.visit(&format!("{}/login", self.site), &form)
        };
        shows(&log_in("wrong", &self.site)?, &["401 Unauthorized", "wrong user name or password"])?;
        shows(&log_in(&"x".repeat(100_000), &self.site)?, &["too_large"])?;
        shows(&log_in(password, "https://elsewhere.example")?, &["other sites"])?;
        shows(&log_in(password, &self.site)?, &["HttpOnly; SameSite=Strict; Secure", r#""name":"admin""#])
    }

    /// Without a port, by the device flow.
    fn in_a_terminal(&self, user: &str, port: Option<u16>) -> anyhow::Result<()> {
        let how = port.map_or("--device".to_owned(), |port| format!("--callback-port={port}"));
        let mut login = self.laptop(user, &["login", &self.node.api.to_string(), "--sso", &how])?;
        let url = wait_until(LIMIT, "a link", || Ok(format!("https{}", between(&login.log(), "  https", "\n")?)))?;
        let _silent = port.map(|port| TcpStream::connect(("127.0.0.1", port))).transpose()?;
        if let Some(port) = port {
            shows(&self.browser()?.visit(&format!("http://127.0.0.1:{port}/callback?state=x&code=y"), &[])?, &["404"])?;
        }
        shows(&self.browser()?.log_in(&url, &format!("{user}.shop"))?, &["200 OK"])?;
        let name = format!("sso:{user}@example.org");
        shows(&login.wait(LIMIT)?.text(), &["logged in", &name])?;
        shows(&self.laptop(&format!("{user}-whoami"), &["whoami"])?.wait(LIMIT)?.text(), &[&name, "operator:shop-"])
    }

    fn laptop(&self, name: &str, arguments: &[&str]) -> anyhow::Result<Process> {
        let mut command = Command::new(muster_binary()?);
        command.args(arguments).env("XDG_CONFIG_HOME", self.folder.path().join("laptop")).env("BROWSER", "true");
        Process::start(&mut command, name, self.folder.path())
    }
}
