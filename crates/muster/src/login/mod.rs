//! `muster login` and `muster logout`.

mod prompt;
mod sso;
pub(crate) mod store;

use anyhow::ensure;
use base::ErrorCode;
use clap::ArgMatches;
use frontends::render::Format;
use operations::outputs::IssuedLogin;
use rpc::{OpError, human};
use serde_json::json;
use tls::{Fingerprint, Trust};

#[cfg(test)]
pub(crate) use self::prompt::piped_secret;
use self::store::Login;
use crate::client::route::{self, Channel, Route};
use crate::client::{Client, handshake};
use crate::requests::{AccessLogin, AccessLogout, AccessRedeem, AccessWhoami};
use crate::{output, remote, terminal};

pub(crate) fn login(args: &ArgMatches) -> anyhow::Result<()> {
    let format = remote::format(args);
    let address = address(args)?;
    let known = store::load()?.into_iter().find(|login| login.address == address);
    // An invitation works only once, so find out first whether the login can be stored.
    store::update(|_| ())?;
    // Without options, it selects a login that still works.
    let works = |login: &Login| client(Route::of_login(login), args).request(&AccessWhoami {}).is_ok();
    let login = match known {
        Some(login) if !args.contains_id("method") && !args.contains_id("fingerprint") && works(&login) => login,
        known => {
            let trust = verify(&address, known.as_ref(), args)?;
            let route = Route { channel: Channel::Tls(trust.clone()), ..Route::anonymous(&address) };
            let IssuedLogin { user, token, .. } = obtain(route, args)?;
            ensure!(!user.is_empty(), "{address} sent no user");
            ensure!(!token.is_empty(), "{address} sent no token");
            let login = Login::new(&address, &trust, &user, &token);
            if let Some(replaced) = known {
                let _ = end(&replaced, args);
            }
            login
        }
    };
    store::update(|logins| {
        logins.retain(|other| other.address != address);
        logins.insert(0, login.clone());
    })?;
    // An older node does not name the others.
    let _ = Client::along(Route::of_login(&login)).remember_nodes();
    for name in [route::TOKEN_ENV, crate::command::API_ENV] {
        if route::setting(name).is_some_and(|value| value != address) && format == Format::Human {
            terminal::complain(&format!("note: {name} is set, and takes precedence over this login"));
        }
    }
    let text = format!("logged in to {address} as {}; commands now go to this cluster", login.user);
    output::print_result(format, &json!({ "address": address, "user": login.user }), human::one_line(&text))
}

pub(crate) fn logout(args: &ArgMatches) -> anyhow::Result<()> {
    let format = remote::format(args);
    let (address, logins) = (address(args)?, store::load()?);
    let Some(login) = logins.iter().find(|login| login.address == address) else {
        let others: String = logins.iter().map(|login| format!("; there is a login to {}", login.address)).collect();
        return Err(OpError::not_found(format!("not logged in to {address}{others}")).into());
    };
    let failure = end(login, args).err().filter(|error| error.code != ErrorCode::Unauthenticated);
    store::update(|logins| logins.retain(|other| other.address != address))?;
    if let Some(error) = failure.as_ref().filter(|_| format == Format::Human) {
        terminal::complain(&format!("warning: copies of the token stay valid until it expires: {}", error.message));
    }
    let next = store::load()?.first().map(|login| format!("; commands now go to {}", login.address));
    let text = format!("logged out of {address}{}", next.unwrap_or_default());
    output::print_result(format, &json!({ "address": address, "revoked": failure.is_none() }), human::one_line(&text))
}

fn address(args: &ArgMatches) -> anyhow::Result<String> {
    let route = Route::anonymous(&args.get_one::<String>("address").cloned().unwrap_or_else(|| remote::api(args)));
    route::check_address(&route.address)?;
    if route.address.contains(['/', '@', ' ']) {
        return Err(terminal::misuse("the address must be HOST or HOST:PORT; run an invitation's line without quotes"));
    }
    Ok(route::with_port(&route.address, node::API_PORT))
}

/// What to trust from now on. The node is verified before the user is asked for anything.
fn verify(address: &str, known: Option<&Login>, args: &ArgMatches) -> Result<Trust, OpError> {
    let targets = route::resolve(address);
    let given = args.get_one::<Fingerprint>("fingerprint").map(|pin| Trust::Pinned(vec![*pin]));
    // Nobody can be between this process and a node on the same host.
    let own_node = targets.iter().find(|target| frontends::socket::connect(**target).is_some());
    let (trust, targets) = match (given.or(route::trust_from_environment()?).or(known.map(Login::trust)), own_node) {
        (Some(trust), _) => (trust, targets),
        (None, Some(target)) => (Trust::Unverified, vec![*target]),
        (None, None) => (Trust::System, targets),
    };
    let authorities = handshake(&trust, address, &targets).map_err(|error| {
        Client::along(Route { channel: Channel::Tls(trust.clone()), ..Route::anonymous(address) })
            .no_answer(&error.into())
    })?;
    Ok(match trust {
        Trust::Pinned(_) | Trust::Unverified => Trust::Pinned(authorities),
        by_name => by_name,
    })
}

/// Logs in by the method that the command line names.
fn obtain(route: Route, args: &ArgMatches) -> anyhow::Result<IssuedLogin> {
    if args.get_flag("sso") {
        return sso::obtain(&client(route, args), args);
    }
    if let Some(invitation) = args.get_one::<String>("invitation") {
        let invitation = if invitation == "-" { prompt::secret("invitation")? } else { invitation.clone() };
        return Ok(client(route, args).request(&AccessRedeem { invitation: &invitation })?);
    }
    let user = args.get_one::<String>("user").cloned().map_or_else(prompt::user, Ok)?;
    let basic = data_encoding::BASE64.encode(format!("{user}:{}", prompt::secret("password")?).as_bytes());
    let route = Route { authorization: Some(format!("Basic {basic}")), ..route };
    Ok(client(route, args).request(&AccessLogin {})?)
}

fn end(login: &Login, args: &ArgMatches) -> Result<(), OpError> {
    client(Route::of_login(login), args).with_failover(true).request(&AccessLogout {}).map(drop)
}

fn client(route: Route, args: &ArgMatches) -> Client {
    Client::along(route).with_deadline(args.get_one("deadline").copied())
}
