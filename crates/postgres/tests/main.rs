//! The order of the protocol's messages. `make test WHAT=sql` tries real clients and the real engine.

use std::sync::Arc;

use base::ErrorCode;
use futures::StreamExt;
use futures::future::BoxFuture;
use rpc::{Invocation, OpError, Output};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Knows the user `a` with the password `b`, and answers `select` with two rows.
struct Node;

impl postgres::Backend for Node {
    fn access_mode(&self) -> auth::AccessMode {
        auth::AccessMode::Enforced
    }

    fn has_user(&self, name: &str) -> bool {
        name == "a"
    }

    fn invoke(&self, call: Invocation) -> BoxFuture<'_, Result<Output, OpError>> {
        let items = [json!({ "columns": [{ "name": "n", "type": "bigint" }] }), json!({ "rows": [["1"], [null]] })];
        Box::pin(std::future::ready(match call.input["query"].as_str() {
            _ if call.credentials.token.as_deref() != Some("Basic YTpi") => {
                Err(OpError::new(ErrorCode::Unauthenticated, "wrong password"))
            }
            None => Ok(Output::Value(json!({}))),
            Some("select") => Ok(Output::Stream(futures::stream::iter(items).map(Ok).boxed())),
            Some(_) => Err(OpError::invalid_argument("wrong query")),
        }))
    }
}

/// Each message is its letter and its body. Returns the letters of the answers, except those of the server's settings.
async fn converse(messages: &[&str]) -> std::io::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let mut client = TcpStream::connect(listener.local_addr()?).await?;
    let mut bytes = b"\0\0\0\x10\0\x03\0\0user\0a\0\0".to_vec();
    for (letter, body) in messages.iter().chain(&["X"]).map(|it| it.as_bytes().split_at(1)) {
        bytes.extend([letter, &(body.len() as u32 + 4).to_be_bytes(), body].concat());
    }
    client.write_all(&bytes).await?;
    tokio::spawn(postgres::serve(listener, tls::Acceptor::with_clock(|| base::Wall(0)), Arc::new(Node), false));
    let mut letters = String::new();
    while let Ok(letter) = client.read_u8().await {
        let mut body = vec![0; client.read_u32().await? as usize - 4];
        client.read_exact(&mut body).await?;
        letters.push(letter.into());
    }
    Ok(letters.replace('S', ""))
}

const LOGIN: &str = "pb\0";
const BIND: &str = "B\0\0\0\0\0\0\0\0";
const ONE_ROW: &str = "E\0\0\0\0\x01";

#[tokio::test]
async fn nothing_runs_without_the_password() {
    assert_eq!(converse(&["pc\0", "Qselect\0"]).await.unwrap(), "RE");
    assert_eq!(converse(&["Qselect\0"]).await.unwrap(), "RE");
}

#[tokio::test]
async fn a_script_and_its_transaction_end_at_the_first_error() {
    let answers = converse(&[LOGIN, "Qbegin; select; wrong; select\0", "Qselect\0", "Qrollback; select\0"]).await;
    assert_eq!(answers.unwrap(), ["RRKZ", "CTDDCEZ", "EZ", "CTDDCZ"].concat());
}

#[tokio::test]
async fn a_portal_is_read_in_steps_and_an_error_skips_to_the_sync() {
    let messages = [
        LOGIN,
        "P\0wrong\0\0\0",
        BIND,
        "DP\0",
        ONE_ROW,
        "S",
        "P\0select\0\0\0",
        BIND,
        "DP\0",
        ONE_ROW,
        ONE_ROW,
        ONE_ROW,
        "S",
    ];
    assert_eq!(converse(&messages).await.unwrap(), ["RRKZ", "12EZ", "12TDsDsCZ"].concat());
}
