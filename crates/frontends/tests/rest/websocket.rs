//! Calls over a WebSocket.

use frontends::limits::{API_WEBSOCKET_CALLS_MAX, API_WEBSOCKET_MESSAGE_BYTES_MAX, API_WEBSOCKET_WINDOW};
use futures::SinkExt;
use tokio_websockets::{ClientBuilder, Message, WebSocketStream};

use super::*;

const LIMIT: Duration = Duration::from_secs(60);

struct Client(WebSocketStream<TcpStream>);

impl Client {
    async fn from_page(server: &Server, origin: &str) -> Result<Client, tokio_websockets::Error> {
        let builder = ClientBuilder::new().uri("ws://localhost/v1/calls").unwrap();
        let builder = builder.add_header("origin".parse().unwrap(), origin.parse().unwrap())?;
        Ok(Client(builder.connect_on(TcpStream::connect(server.address).await?).await?.0))
    }

    async fn new(server: &Server) -> Client {
        Client::from_page(server, "http://localhost").await.unwrap()
    }

    async fn send(&mut self, message: Value) {
        self.0.send(Message::text(message.to_string())).await.unwrap();
    }

    async fn call(&mut self, id: usize, operation: &str, size: u64) {
        self.send(json!({ "type": "call", "id": id, "operation": operation, "input": { "name": "a", "size": size } }))
            .await;
    }

    /// `None` once the server has closed the socket.
    async fn next(&mut self) -> Option<Value> {
        let message = timeout(LIMIT, self.0.next()).await.unwrap()?.ok()?;
        Some(serde_json::from_str(message.as_text()?).unwrap())
    }
}

async fn under_way(server: &Server, calls: usize) {
    timeout(LIMIT, server.world.under_way.subscribe().wait_for(|count| *count == calls)).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_stream_without_credit_holds_up_nothing_else() {
    let server = server(ServerLimits::default()).await;
    let mut client = Client::new(&server).await;
    client.call(1, "thing.follow", API_WEBSOCKET_WINDOW + 1).await;
    for item in 0..API_WEBSOCKET_WINDOW {
        assert_eq!(client.next().await, Some(json!({ "id": 1, "output": item })));
    }
    client.call(2, "thing.get", 7).await;
    assert_eq!(client.next().await.unwrap()["output"]["size"], 7);
    assert_eq!(client.next().await, Some(json!({ "id": 2, "end": true })));
    client.send(json!({ "type": "credit", "id": 1, "items": u64::MAX })).await;
    assert_eq!(client.next().await.unwrap()["output"], API_WEBSOCKET_WINDOW);
    assert_eq!(client.next().await.unwrap()["error"]["code"], "unreachable");
}

#[tokio::test]
async fn calls_end_when_cancelled_abandoned_or_stopped() {
    let server = server(ServerLimits::default()).await;
    let (mut leaves, mut stays) = (Client::new(&server).await, Client::new(&server).await);
    leaves.call(1, "thing.wait", 0).await;
    leaves.call(2, "thing.wait", 0).await;
    stays.call(1, "thing.wait", 0).await;
    under_way(&server, 3).await;
    leaves.send(json!({ "type": "cancel", "id": 1 })).await;
    under_way(&server, 2).await;
    drop(leaves);
    under_way(&server, 1).await;
    server.stop.send(()).unwrap();
    assert_eq!(stays.next().await.unwrap()["error"]["code"], "shutting_down");
    assert_eq!(stays.next().await, None);
    assert_eq!(server.served.await.unwrap().cut, 0);
}

#[tokio::test]
async fn sockets_count_as_connections_and_calls_free_their_places() {
    let server = server(ServerLimits { connections_max: 1, ..ServerLimits::default() }).await;
    let mut client = Client::new(&server).await;
    client.call(0, "thing.wait", 0).await;
    for id in 1..=API_WEBSOCKET_CALLS_MAX {
        client.call(id, "thing.unknown", 0).await;
        assert_eq!(client.next().await.unwrap()["error"]["code"], "not_found");
    }
    assert_eq!(server.send("GET /v1/things/a HTTP/1.1", "").await.0, 503);
    drop(client);
    server.until_ok("GET /v1/things/a HTTP/1.1").await;
}

#[tokio::test]
async fn other_sites_and_bad_messages_are_refused() {
    let server = server(ServerLimits::default()).await;
    assert!(Client::from_page(&server, "http://localhost:1").await.err().unwrap().to_string().contains("403"));
    let call = |id, operation: &str| json!({ "type": "call", "id": id, "operation": operation });
    for bad in [json!([]), call(1, "thing.get"), call(2, &"x".repeat(API_WEBSOCKET_MESSAGE_BYTES_MAX))] {
        let mut client = Client::new(&server).await;
        client.call(1, "thing.wait", 0).await;
        let _ = client.0.send(Message::text(bad.to_string())).await;
        assert_eq!(client.next().await, None);
    }
    let mut random = base::SplitMix64::new(1);
    for _ in 0..200 {
        let mut bytes = call(1, "thing.get").to_string().into_bytes();
        let at = random.next_u64() as usize % bytes.len();
        bytes[at] = random.next_u64() as u8;
        let mut client = Client::new(&server).await;
        client.0.send(Message::binary(bytes)).await.unwrap();
        let answer = timeout(LIMIT, client.0.next()).await.unwrap().unwrap().unwrap();
        assert!(answer.is_close() || answer.as_text().unwrap().contains("\"error\""), "{answer:?}");
    }
}
