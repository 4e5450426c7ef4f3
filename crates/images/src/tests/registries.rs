//! What Debian's registry does not do in the tests with real processes: tokens, redirects and misbehaviour.

use std::io::{self, BufRead, BufReader};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use base::ErrorCode;

use super::*;
use crate::Remote;

/// Pulls from a registry on loopback that answers as Docker Hub does. `send` writes each body, and is given its path.
fn pull(send: impl Fn(&str, &[u8], &mut TcpStream) -> io::Result<()> + Sync) -> Result<ImageRef> {
    pull_as("a", |_| None, send)
}

/// The same with another user. `interfere` gets each path, and may replace the response by a status.
fn pull_as(
    user: &str,
    interfere: impl Fn(&str) -> Option<&'static str> + Sync,
    send: impl Fn(&str, &[u8], &mut TcpStream) -> io::Result<()> + Sync,
) -> Result<ImageRef> {
    let (bench, listener, layers) = (Bench::new(), TcpListener::bind("127.0.0.1:0").unwrap(), [tar("a=1")]);
    let (address, config) = (listener.local_addr().unwrap(), config("amd64", &layers));
    let manifest = json!({ "config": Tar::new().blob(&config), "layers": [Tar::new().blob(&layers[0])] }).to_string();
    let challenge = format!("401 No\r\nwww-authenticate: Bearer realm=\"http://{address}/token\",service=\"test\"");
    let answer = |mut stream: TcpStream| {
        let mut request = BufReader::new(&stream);
        // Not an attempt at TLS.
        if !request.fill_buf()?.first().is_some_and(u8::is_ascii_uppercase) {
            return Ok(());
        }
        let lines: Vec<String> =
            (&mut request).lines().map_while(io::Result::ok).take_while(|line| !line.is_empty()).collect();
        let has = |credentials| lines.iter().any(|line| line.ends_with(credentials));
        let path = lines[0].split([' ', '?']).nth(1).unwrap();
        let number = |name| lines.iter().find_map(|line| line.strip_prefix(name)?.trim_end_matches('-').parse().ok());
        let mut form = vec![0; number("content-length: ").unwrap_or(0)];
        io::Read::read_exact(&mut request, &mut form)?;
        let refreshes =
            String::from_utf8_lossy(&form).contains("service=test&grant_type=refresh_token&refresh_token=b&");
        let from = number("range: bytes=").unwrap_or(0);
        let other = interfere(path);
        let (status, body): (&str, &[u8]) = match path {
            _ if other == Some("401") => (&challenge, b""),
            _ if other == Some("206") => ("206 Part", &layers[0][from..]),
            _ if other.is_some() => (other.unwrap_or_default(), b""),
            "/token" if refreshes => ("200 OK", br#"{"access_token": "opaque"}"#),
            "/token" if has("Basic YTpi") => ("200 OK", br#"{"token": "opaque"}"#),
            "/layer" => ("200 OK", &layers[0]),
            _ if !has("Bearer opaque") => (&challenge, b""),
            "/v2/app/manifests/latest" => ("200 OK", manifest.as_bytes()),
            _ if path.ends_with(&sha256(config.as_bytes())) => ("200 OK", config.as_bytes()),
            _ => ("307 Elsewhere\r\nlocation: /layer", b""),
        };
        write!(stream, "HTTP/1.1 {status}\r\nconnection: close\r\n\r\n")?;
        send(path, body, &mut stream)
    };
    let (job, over) = (Job::default(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            listener.incoming().take_while(|_| !over.load(Ordering::SeqCst)).for_each(|it| drop(it.and_then(answer)))
        });
        let pull = || {
            Remote::find(&format!("{address}/app"), Some((user.into(), "b".into())), false, &job)?.pull(&bench.store)
        };
        let built = scope.spawn(pull).join();
        over.store(true, Ordering::SeqCst);
        drop(TcpStream::connect(address));
        built.unwrap()?.store(&bench.store)
    })
}

#[test]
fn a_download_that_breaks_off_is_repeated() {
    let tries = AtomicUsize::new(0);
    let image = pull(|path, body, stream| {
        let breaks = path == "/layer" && tries.fetch_add(1, Ordering::SeqCst) == 0;
        stream.write_all(if breaks { &body[..100] } else { body })
    });
    assert_eq!(image.unwrap(), Bench::new().import(&layout(&[tar("a=1")], gzip), None).unwrap());
    assert_eq!(tries.into_inner(), 2);
}

#[test]
fn endless_answers_are_cut_off() {
    for (endless, code) in [("/v2/app/manifests/latest", ErrorCode::TooLarge), ("/layer", ErrorCode::InvalidArgument)] {
        let (mebibyte, sent) = (vec![b' '; 1 << 20], AtomicUsize::new(0));
        let refused = pull(|path, body, stream| {
            while path == endless && sent.fetch_add(1, Ordering::SeqCst) < 512 {
                stream.write_all(&mebibyte)?;
            }
            stream.write_all(body)
        });
        assert_eq!(refused.unwrap_err().code(), code);
        assert!(sent.into_inner() < 512, "all of {endless} was read");
    }
}

fn whole(_: &str, body: &[u8], stream: &mut TcpStream) -> io::Result<()> {
    stream.write_all(body)
}

#[test]
fn a_layer_is_resumed_however_often_it_breaks_off() {
    let in_parts = |path: &str, body: &[u8], stream: &mut TcpStream| {
        stream.write_all(if path == "/layer" { &body[..body.len().min(200)] } else { body })
    };
    let image = pull_as("a", |path| (path == "/layer").then_some("206"), in_parts);
    assert_eq!(image.unwrap(), pull(whole).unwrap());
}

#[test]
fn a_pull_outlasts_trouble_at_every_step() {
    for (place, status, pause_ms) in [
        ("/v2/", "502 No", 100),
        ("/token", "503 No", 100),
        ("/v2/app/manifests/latest", "500 No", 100),
        ("/v2/app/manifests/latest", "401", 0),
        ("/layer", "429 No\r\nretry-after: 1", 1_000),
    ] {
        let times = std::sync::Mutex::new(Vec::new());
        let once = |path: &str| {
            let mut times = (path == place).then(|| times.lock().unwrap())?;
            times.push(std::time::Instant::now());
            (times.len() == 1).then_some(status)
        };
        pull_as("a", once, whole).unwrap();
        let times = times.into_inner().unwrap();
        assert!((times[1] - times[0]).as_millis() >= pause_ms, "{place}");
    }
}

#[test]
fn an_outage_of_the_token_service_is_no_wrong_login() {
    let outage = pull_as("a", |path| (path == "/token").then_some("503 No\r\nretry-after: 3600"), whole);
    let said = outage.unwrap_err().to_string();
    assert!(said.contains("token service") && said.ends_with("try again in 3600 s"), "{said}");
    assert_eq!(pull_as("stranger", |_| None, whole).unwrap_err().code(), ErrorCode::PermissionDenied);
}

#[test]
fn an_identity_token_is_exchanged() {
    pull_as(crate::IDENTITY_TOKEN_USER, |_| None, whole).unwrap();
}

#[test]
fn what_does_not_match_its_digest_is_refused() {
    let altered = pull(|path, body, stream| {
        stream.write_all(&if path == "/layer" { body.to_ascii_uppercase() } else { body.to_vec() })
    });
    assert!(altered.unwrap_err().to_string().contains("does not match its digest"));
    let digest = format!("sha256:{}", sha256(b"{}"));
    assert_eq!(crate::oci::digest_of(b"{}", None).unwrap(), digest);
    assert!(crate::oci::digest_of(b"[]", Some(&digest)).is_err());
}

#[test]
fn a_host_that_is_redirected_to_gives_its_own_token() {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = other.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in other.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(io::Result::ok);
            let head: String = lines.take_while(|line| !line.is_empty()).collect();
            let challenge =
                format!("401 No\r\nwww-authenticate: Bearer realm=\"http://{address}/token\",scope=\"there\"");
            let (status, body) = match (head.contains("/token?scope=there "), head.contains("authorization")) {
                (true, false) => ("200 OK", br#"{"token": "public"}"#.to_vec()),
                _ if head.contains("Bearer public") => ("200 OK", tar("a=1")),
                _ => (challenge.as_str(), Vec::new()),
            };
            write!(stream, "HTTP/1.1 {status}\r\nconnection: close\r\n\r\n").unwrap();
            stream.write_all(&body).unwrap();
        }
    });
    let redirect: &str = format!("307 On\r\nlocation: http://{address}/layer").leak();
    assert_eq!(pull_as("a", |path| (path == "/layer").then_some(redirect), whole).unwrap(), pull(whole).unwrap());
}

#[test]
fn the_host_that_fails_is_named_without_its_signature() {
    let plain = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = plain.local_addr().unwrap();
    std::thread::spawn(move || {
        let answer = |mut stream: TcpStream| stream.write_all(b"HTTP/1.1 400 No\r\n\r\n").map(|()| stream);
        Vec::from_iter(plain.incoming().flatten().map(answer))
    });
    let redirect: &str = format!("307 On\r\nlocation: https://{address}/layer?signature=private").leak();
    let said = pull_as("a", |path| (path == "/layer").then_some(redirect), whole).unwrap_err().to_string();
    assert!(said.contains(&format!("{address}: it does not offer TLS")) && !said.contains("private"), "{said}");
}

#[test]
fn a_redirect_takes_no_login_to_another_host() {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = other.local_addr().unwrap();
    // The other host redirects once more, and then asks for a login.
    let heard = std::thread::spawn(move || {
        let challenge = format!("401 No\r\nwww-authenticate: Bearer realm=\"http://{address}/token\"");
        let mut heard = Vec::new();
        for mut stream in other.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(io::Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let Some(first) = head.first() else { break };
            let status = if first.contains("/first") { "307 On\r\nlocation: /second" } else { &challenge };
            write!(stream, "HTTP/1.1 {status}\r\nconnection: close\r\n\r\n").unwrap();
            heard.extend(head.into_iter().filter(|line| line != "content-length: 0"));
        }
        heard.join("\n")
    });
    let redirect: &str = format!("307 On\r\nlocation: http://{address}/first").leak();
    for user in ["a", crate::IDENTITY_TOKEN_USER] {
        for place in ["/v2/", "/token", "/v2/app/manifests/latest", "/layer"] {
            let pulled = pull_as(user, |path| (path == place).then_some(redirect), whole);
            assert_eq!(pulled.is_ok(), place == "/v2/", "{place}: {pulled:?}");
        }
    }
    drop(TcpStream::connect(address));
    let heard = heard.join().unwrap();
    assert_eq!(heard.matches("/second HTTP").count(), 8, "{heard}");
    assert!(!heard.contains("authorization") && !heard.contains("content-length"), "{heard}");
    let endless = pull_as("a", |_| Some("307 On\r\nlocation: /v2/"), whole).unwrap_err();
    assert!(endless.to_string().contains("redirects more than 10 times"), "{endless}");
}
