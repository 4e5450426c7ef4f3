//! One thread carries a connection's requests from the socket to the disk and back.

use std::io::Write;
use std::net::TcpStream;

use kafka_protocol::messages::ApiKey;

use super::fetch::Fetcher;
use super::frames::{Inbox, Request};
use super::{Broker, admin};

pub fn serve(broker: &Broker, mut socket: &TcpStream) -> anyhow::Result<()> {
    socket.set_nodelay(true)?;
    let (mut inbox, mut fetcher, mut output) = (Inbox::new(), Fetcher::default(), Vec::new());
    while let Some(frames) = inbox.receive(socket)? {
        let requests = frames.into_iter().map(Request::parse).collect::<anyhow::Result<Vec<_>>>()?;
        for group in requests.chunk_by(|one, next| one.key == ApiKey::Produce && next.key == ApiKey::Produce) {
            match group[0].key {
                ApiKey::Produce => broker.writer.lock().produce(broker, group, &mut output)?,
                ApiKey::Fetch => fetcher.fetch(broker, &group[0], socket)?,
                _ => admin::answer(broker, &group[0], &mut output)?,
            }
            socket.write_all(&output)?;
            output.clear();
        }
    }
    Ok(())
}
