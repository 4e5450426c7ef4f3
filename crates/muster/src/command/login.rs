//! The commands that store and remove logins.

use auth::sso::TERMINAL_CALLBACK_PORT;
use clap::{Arg, Command, value_parser};

use super::{examples, option, switch};

pub(super) fn commands() -> [Command; 2] {
    let address =
        || Arg::new("address").value_name("HOST[:PORT]").help("A node's API [default: the node that commands go to]");
    let login = Command::new("login")
        .about("Log in to a cluster")
        .long_about(
            "Run the line that `muster user invite` printed, or log in with a password. The login is stored in \
             ~/.config/muster/logins.json, and later commands go to this cluster unless --api names another node. Without \
             options, it switches back to a stored login. Scripts need no login: set MUSTER_API, MUSTER_FINGERPRINT and \
             MUSTER_TOKEN.",
        )
        .arg(address())
        .arg(
            option("fingerprint", "SHA256", "The cluster's authority, from `muster tls status`; needed the first time")
                .value_parser(|text: &str| text.parse::<tls::Fingerprint>()),
        )
        .arg(option("invitation", "SECRET", "The one-time secret; - reads it from standard input").group("method"))
        .arg(
            option("user", "NAME", "Ask for this user's password, or read it from standard input")
                .short('u')
                .group("method"),
        )
        .arg(switch("sso", "Log in at the cluster's identity provider, in a browser").group("method"))
        .arg(switch("device", "With --sso: confirm a code in a browser on any device").requires("sso"))
        .arg(
            option("callback-port", "PORT", format!("With --sso: where the browser returns to [default: {TERMINAL_CALLBACK_PORT}]"))
                .value_parser(value_parser!(u16))
                .requires("sso")
                .conflicts_with("device"),
        )
        .after_help(examples(&[
            ("muster login node1.example.org --sso", "with single sign-on"),
            ("muster login node1.example.org --user ann", "with a password"),
            ("muster login staging.example.org", "switch to another stored login"),
        ]));
    let logout = Command::new("logout")
        .about("End a login")
        .long_about(
            "Revokes the login's token, and deletes it from this machine even if the cluster cannot be reached.",
        )
        .arg(address())
        .after_help(examples(&[("muster logout", "of the cluster that commands go to")]));
    [login, logout]
}
