//! `muster login --sso`. Only the node and the browser talk to the issuer, so this machine needs no client secret.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use auth::sso::{TERMINAL_CALLBACK_PORT, terminal_redirect_uri};
use base::ErrorCode;
use clap::ArgMatches;
use frontends::render::Format;
use operations::outputs::{IssuedLogin, StartedLogin};
use rpc::{OpError, human};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::client::Client;
use crate::client::route::variable;
use crate::requests::{SsoFinishDevice, SsoFinishRedirect, SsoStart};
use crate::{remote, terminal};

/// How long the user may take at the issuer.
const PATIENCE: Duration = Duration::from_secs(15 * 60);
const TOO_LATE: &str = "the login was not completed within 15 minutes: start again";
/// Added to the pause when the issuer asks for fewer requests (RFC 8628, section 3.5).
const SLOW_DOWN: Duration = Duration::from_secs(5);
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_BYTES_MAX: u64 = 64 << 10;
const CONNECTIONS_MAX: usize = 64;

type Query = BTreeMap<String, String>;

pub(super) fn obtain(client: &Client, args: &ArgMatches) -> anyhow::Result<IssuedLogin> {
    if args.get_flag("device") {
        return by_device(client, remote::format(args));
    }
    let port = args.get_one("callback-port").copied().unwrap_or(TERMINAL_CALLBACK_PORT);
    by_redirect(client, port, remote::format(args))
}

fn by_device(client: &Client, format: Format) -> anyhow::Result<IssuedLogin> {
    let started = client.request(&SsoStart { redirect_uri: None })?;
    let began = Instant::now();
    let code = human::optional(started.user_code.as_ref(), "");
    invite(&started, format, &format!("On any device, open this page and confirm the code {code}"));
    let mut pause = Duration::from_secs(started.interval_s.unwrap_or_default().clamp(1, 60));
    let mut answered = Instant::now();
    while began.elapsed() < PATIENCE {
        std::thread::sleep(pause);
        match client.request(&SsoFinishDevice { secret: &started.secret }) {
            Err(error) if error.code == ErrorCode::NotFound => {}
            // The code stays valid while the issuer is briefly away.
            Err(error) if error.code == ErrorCode::Unreachable && answered.elapsed() < OUTAGE_MAX => continue,
            Err(error) if error.code == ErrorCode::Busy => pause += SLOW_DOWN,
            login => return Ok(login?),
        }
        answered = Instant::now();
    }
    bail!(TOO_LATE)
}

fn by_redirect(client: &Client, port: u16, format: Format) -> anyhow::Result<IssuedLogin> {
    // Only the exchange with the browser runs in this runtime, because calls to the node block.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, port))).map_err(|error| {
        OpError::failed_precondition(format!("cannot wait for the browser on port {port}: {error}"))
            .hint("end the other login, or use --device or --callback-port")
    })?;
    let redirect_uri = terminal_redirect_uri(listener.local_addr()?.port());
    let started = client.request(&SsoStart { redirect_uri: Some(&redirect_uri) })?;
    invite(&started, format, "Log in with a browser on this machine (over SSH, use --device instead)");
    open_browser(&started.url);
    let state = started.state.as_deref().unwrap_or_default();
    let redirected = runtime.block_on(async { timeout(PATIENCE, callback(&listener, state)).await });
    let (browser, query) = redirected.ok().context(TOO_LATE)??;
    let code = query.get("code").map(String::as_str);
    let finish = SsoFinishRedirect { secret: &started.secret, code, state, redirect_uri: &redirect_uri };
    let login = match query.get("error").map(|error| human::shorten(error, 40)) {
        Some(error) => Err(OpError::new(ErrorCode::Unauthenticated, format!("the issuer refused the login: {error}"))
            .hint(auth::sso::remedy(&error))),
        None => client.request(&finish),
    };
    match &login {
        Ok(_) => runtime.block_on(answer(browser, "200 OK", "You are logged in to muster. You can close this tab.")),
        Err(error) => runtime.block_on(answer(browser, "403 Forbidden", &error.message)),
    }
    Ok(login?)
}

/// On stderr, because stdout is for the result.
fn invite(started: &StartedLogin, format: Format, text: &str) {
    terminal::complain(&match format {
        Format::Json => json!({ "url": started.url, "user_code": started.user_code }).to_string(),
        _ => format!("{text}:\n\n  {}\n", human::one_line(&started.url)),
    });
}

fn open_browser(url: &str) {
    let desktop = variable("DISPLAY").or(variable("WAYLAND_DISPLAY")).map(|_| "xdg-open".to_owned());
    // The node chooses the URL, and xdg-open would also open files.
    let web = url.starts_with("https://") || url.starts_with("http://");
    if let Some(program) = variable("BROWSER").or(desktop).filter(|_| web) {
        // If it fails, the user has the link.
        let _ = Command::new(program).arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    }
}

/// Waits for the request with this `state`. Browsers also open connections that stay silent, and ask for icons.
async fn callback(listener: &TcpListener, state: &str) -> std::io::Result<(TcpStream, Query)> {
    let mut requests = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if requests.len() < CONNECTIONS_MAX => {
                requests.spawn(timeout(REQUEST_TIMEOUT, read_request(accepted?.0)));
            }
            Some(request) = requests.join_next() => {
                let Ok(Ok(Some((stream, query)))) = request else { continue };
                if query.get("state").is_some_and(|given| given == state) {
                    return Ok((stream, query));
                }
                answer(stream, "404 Not Found", "This is not the login that muster is waiting for.").await;
            }
        }
    }
}

async fn read_request(mut stream: TcpStream) -> Option<(TcpStream, Query)> {
    let mut lines = BufReader::new((&mut stream).take(REQUEST_BYTES_MAX)).split(b'\n');
    let first = lines.next_segment().await.ok()??;
    while !lines.next_segment().await.ok()??.trim_ascii().is_empty() {}
    let query = first.strip_prefix(b"GET /callback?").unwrap_or_default().split(|byte| *byte == b' ').next()?;
    Some((stream, url::form_urlencoded::parse(query).into_owned().collect()))
}

async fn answer(mut stream: TcpStream, status: &str, text: &str) {
    let headers = "content-type: text/plain; charset=utf-8\r\nx-content-type-options: nosniff\r\nconnection: close";
    let _ = stream.write_all(format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n{text}\n").as_bytes()).await;
}
