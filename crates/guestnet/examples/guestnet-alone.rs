//! `guestnet-alone SOCKET PORT`: the network of one guest with a published port, as a shim runs it. `make bench WHAT=paths` measures it.

use guestnet::{Config, Network};

#[global_allocator]
static ALLOCATOR: allocator::MiMalloc = allocator::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, socket, port] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: guestnet-alone SOCKET PORT".into());
    };
    let config = Config {
        inherits: false,
        directory: ".".into(),
        epoch: 1,
        incarnation: 1,
        uses_cluster: false,
        plain_names: false,
        publish: vec![port.clone()],
        egress: None,
        name_servers: Some(Vec::new()),
    };
    let network = Network::bind(config)?;
    let (frames, _) = tokio::net::UnixListener::bind(socket)?.accept().await?;
    Ok(network.run(frames).await?)
}
