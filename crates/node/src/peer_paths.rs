//! Tells `node peers` by which path this node sends bulk data.

use ports::GetPeerPaths;
use transport::Transport;
use workers::Services;

pub(crate) fn serve(services: &Services, transport: Transport) {
    services.answer(move |GetPeerPaths| {
        let connected = transport.peers().into_iter().filter(|peer| peer.connected_since.is_some());
        std::future::ready(Ok(connected.map(|peer| (peer.node, peer.without_tcp.map(|why| why.to_string()))).collect()))
    });
}
