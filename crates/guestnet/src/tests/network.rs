//! The whole network. Unless a test plays the daemon, there is none.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use base::{VmEpoch, VmId};
use simple_dns::{CLASS, Name, Question, RCODE, TYPE};
use smoltcp::wire::UDP_HEADER_LEN;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use super::guest::Guest;
use crate::dns::{self, Query};
use crate::limits::{BATCH_BYTES, LARGE_CONNECTIONS_MAX, QUERIES_MAX};
use crate::packet::{GATEWAY, NAME_SERVER, PAYLOAD_BYTES_MAX, udp_datagram};
use crate::protocol::{self, Payload, ToDaemon, ToShim};
use crate::protocol::{read_datagram, write_datagram};
use crate::publish::Listener;
use crate::tcp::End;

fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(Duration::from_secs(60), test).await }).expect("the test hangs");
}

fn pattern(length: usize) -> Vec<u8> {
    (0..=250).collect::<Vec<u8>>().repeat(length / 251 + 1)[..length].to_vec()
}

async fn read_all(stream: &mut (impl AsyncRead + Unpin)) -> Result<Vec<u8>, ErrorKind> {
    let mut all = Vec::new();
    stream.read_to_end(&mut all).await.map(|_| all).map_err(|error| error.kind())
}

fn query(name: &str) -> Vec<u8> {
    let mut query = simple_dns::Packet::new_query(7);
    query.questions.push(Question::new(Name::new_unchecked(name), TYPE::A.into(), CLASS::IN.into(), false));
    query.build_bytes_vec().unwrap()
}

async fn next_answer(guest: &mut Guest) -> (RCODE, Option<Ipv4Addr>) {
    let answer = guest.next().await.1.bytes.split_off(UDP_HEADER_LEN);
    (simple_dns::Packet::parse(&answer).unwrap().rcode(), dns::addresses(&answer).first().map(|found| found.0))
}

#[test]
fn either_side_can_close_first_and_still_receive() {
    run(async {
        let (mut guest, data) = (Guest::start(&[], &[]), pattern(1 << 20));
        for guest_first in [true, false] {
            let mut client = TcpStream::connect(guest.tcp).await.unwrap();
            let (mut server, end) = guest.accept().await;
            if guest_first {
                server.shutdown().await.unwrap();
                assert_eq!(read_all(&mut client).await, Ok(Vec::new()));
            }
            let send = async { client.write_all(&data).await.and(client.shutdown().await).unwrap() };
            assert!(tokio::join!(send, read_all(&mut server)).1.unwrap() == data);
            if !guest_first {
                let send = async { server.write_all(&data).await.and(server.shutdown().await).unwrap() };
                assert!(tokio::join!(send, read_all(&mut client)).1.unwrap() == data);
            }
            assert_eq!(end.await.unwrap(), End::Closed);
        }
    });
}

#[test]
fn a_slow_reader_holds_up_its_sender_and_nobody_else() {
    run(async {
        let (mut guest, data) = (Guest::start(&[], &[]), pattern(1 << 20));
        let stalled = TcpStream::connect(guest.tcp).await.unwrap();
        let (mut slow, _) = guest.accept().await;
        let (mut sent, mut open) = (0, Vec::new());
        for _ in 0..LARGE_CONNECTIONS_MAX + 20 {
            sent += stalled.try_write(&data[sent % 251..]).unwrap_or(0);
            let mut client = TcpStream::connect(guest.tcp).await.unwrap();
            let ((mut server, _), mut received) = (guest.accept().await, vec![0; 20_000]);
            tokio::try_join!(server.write_all(&data[..20_000]), client.read_exact(&mut received)).unwrap();
            assert!(data.starts_with(&received));
            open.push((client, server));
        }
        assert!(sent < 100 << 20, "{sent} bytes is more than the kernel buffers");
        drop(stalled);
        assert!(read_all(&mut slow).await.unwrap() == pattern(sent));
    });
}

#[test]
fn a_reset_stays_a_reset() {
    run(async {
        let mut guest = Guest::start(&[], &[]);
        let mut client = TcpStream::connect(guest.tcp).await.unwrap();
        let (_, syn, _) = guest.next().await;
        guest.send(syn.refusal().unwrap()).await;
        assert_eq!(read_all(&mut client).await, Err(ErrorKind::ConnectionReset));

        let client = TcpStream::connect(guest.tcp).await.unwrap();
        let (_server, end) = guest.accept().await;
        rustix::net::sockopt::set_socket_linger(client, Some(Duration::ZERO)).unwrap();
        assert_eq!(end.await.unwrap(), End::Reset);

        // The VM ends in the middle of a connection.
        let mut client = TcpStream::connect(guest.tcp).await.unwrap();
        let _server = guest.accept().await;
        guest.network.abort();
        assert_eq!(read_all(&mut client).await, Err(ErrorKind::ConnectionReset));
    });
}

#[test]
fn connections_beyond_the_limit_are_refused() {
    run(async {
        let (mut guest, mut open) = (Guest::start(&[], &[]), Vec::new());
        for port in 1..=QUERIES_MAX as u16 {
            open.push(guest.connect(port, NAME_SERVER).await);
        }
        assert_eq!(guest.connect(4000, NAME_SERVER).await.1.await.unwrap(), End::Reset);
        for (stream, end) in open {
            drop(stream);
            assert_eq!(end.await.unwrap(), End::Closed);
        }
        let (_, end) = guest.connect(4001, NAME_SERVER).await;
        assert_eq!(end.await.unwrap(), End::Closed, "those that have ended make room");
    });
}

#[test]
fn a_udp_port_carries_any_size_and_is_free_in_pauses() {
    run(async {
        let (mut guest, client) = (Guest::start(&[], &[]), UdpSocket::bind("127.0.0.1:0").await.unwrap());
        let mut first = None;
        for data in [0, 1_472, 1_473, PAYLOAD_BYTES_MAX - UDP_HEADER_LEN].map(pattern) {
            client.send_to(&data, guest.udp).await.unwrap();
            let (flow, packet, _) = guest.next().await;
            assert_eq!((*flow.remote.ip(), flow.guest_port, flow), (GATEWAY, 80, *first.get_or_insert(flow)));
            guest.send_udp(80, flow.remote, &packet.bytes[UDP_HEADER_LEN..]).await;
            let mut echo = Vec::with_capacity(PAYLOAD_BYTES_MAX);
            assert_eq!(client.recv_buf_from(&mut echo).await.unwrap().1, guest.udp);
            assert!(echo == data);
            guest.udp_ports.closed_during(|| drop(std::net::UdpSocket::bind(guest.udp).unwrap())).unwrap();
        }
    });
}

#[test]
fn a_name_server_hears_allowed_names_and_nothing_else() {
    run(async {
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let mut guest = Guest::start(&["a.test"], &[server.local_addr().unwrap(); 2]);
        guest.send_udp(4000, NAME_SERVER, &query("secret.a.test")).await;
        assert_eq!(next_answer(&mut guest).await, (RCODE::Refused, None));

        guest.send_udp(4000, NAME_SERVER, &[&query("A.tEsT")[..], b"secret"].concat()).await;
        let address = Some(Ipv4Addr::new(192, 0, 2, 1));
        // The second server is asked when the first one fails.
        for code in [RCODE::ServerFailure, RCODE::NoError] {
            let mut heard = Vec::with_capacity(512);
            let (_, from) = server.recv_buf_from(&mut heard).await.unwrap();
            assert_eq!(heard[4..], query("a.test")[4..]);
            server.send_to(&Query::parse(&heard).unwrap().answer(code, address).unwrap(), from).await.unwrap();
        }
        assert_eq!(next_answer(&mut guest).await, (RCODE::NoError, address));
    });
}

#[test]
fn a_query_over_tcp_is_passed_on_over_tcp() {
    run(async {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut guest = Guest::start(&["a.test"], &[server.local_addr().unwrap()]);
        let (mut stream, _) = guest.connect(4000, NAME_SERVER).await;
        write_datagram(&mut stream, &query("A.test")).await.unwrap();
        let answer = |query: &[u8]| Query::parse(query).unwrap().answer(RCODE::NameError, None).unwrap();
        let (mut upstream, _) = server.accept().await.unwrap();
        let heard = read_datagram(&mut upstream).await.unwrap();
        write_datagram(&mut upstream, &answer(&heard)).await.unwrap();
        assert_eq!(read_datagram(&mut stream).await.unwrap(), answer(&query("A.test")));
    });
}

#[test]
fn a_guest_without_egress_only_answers_other_vms() {
    run(async {
        let mut guest = Guest::start(&[], &[]);
        let mut daemon = protocol::connect(guest.directory.path()).await.unwrap();
        assert_eq!(protocol::read::<ToDaemon>(&mut daemon).await.unwrap(), ToDaemon::Hello(VmEpoch(3)));
        let other = SocketAddrV4::new(Ipv4Addr::new(240, 0, 1, 2), 4000);
        guest.send_udp(80, other, b"unasked").await;
        assert!(guest.next().await.1.is_error());

        let payload = |from, to| Payload { protocol: 17, bytes: udp_datagram(from, to, &pattern(60_000)).unwrap() };
        daemon.write_all(&protocol::encode(&(99, "a message of a later release"))).await.unwrap();
        daemon.write_all(&protocol::encode(&ToShim::Packet(VmId(258), payload(4000, 80)))).await.unwrap();
        let (flow, packet, _) = guest.next().await;
        assert_eq!(flow.remote, other);
        for port in [81, 80] {
            guest.send_udp(port, other, &packet.bytes[UDP_HEADER_LEN..]).await;
        }
        assert!(
            protocol::read::<ToDaemon>(&mut daemon).await.unwrap() == ToDaemon::Packet(VmId(258), payload(80, 4000))
        );
    });
}

#[test]
fn a_taken_port_and_an_endless_frame_are_clear_errors() {
    run(async {
        let guest = Guest::start(&[], &[]);
        let error = Listener::bind(&format!("{}:81", guest.tcp).parse().unwrap()).err().unwrap().to_string();
        assert!(error.starts_with(&format!("cannot publish {}:81: the port is in use", guest.tcp)), "{error}");
        guest.shared.send_frames(vec![0xff; BATCH_BYTES]).await;
        assert!(guest.network.await.unwrap().unwrap_err().to_string().contains("a frame of more than"));
    });
}
