//! Tests the idle limits on real sockets. The clock is paused, and each test moves it by hand.

use std::{io, net::SocketAddr, time::Duration};

use futures::StreamExt;
use ringfence_stopping::Stopping;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::{JoinHandle, spawn_blocking},
    time::advance,
};

use crate::{
    Incoming, PortKind,
    http::{Answers, Kind, serve},
    limits::{FIRST_BYTE_TIMEOUT, IDLE_TIMEOUT, KEEPALIVE_INTERVAL, MONITORING_IDLE_TIMEOUT},
    seats::{ANSWER_GRACE, FIRST_BYTES_GRACE, Seats},
};

const SECOND: Duration = Duration::from_secs(1);
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const ACK: u8 = 1;
const WHOLE_REQUEST: u8 = 5;

/// Keeps tokio from moving the clock while a task waits for a socket, until the result is dropped.
fn hold_clock() -> impl Drop {
    let (holding, held) = std::sync::mpsc::channel::<()>();
    spawn_blocking(move || held.recv());
    Box::new(holding)
}

async fn open(kind: PortKind) -> (Incoming, SocketAddr) {
    let port = Incoming::bind(([127, 0, 0, 1], 0).into(), kind).await.unwrap();
    let address = port.address().unwrap();
    (port, address)
}

/// Whether the task ends without more time or input.
async fn has_ended<T>(task: &JoinHandle<T>) -> bool {
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    task.is_finished()
}

#[tokio::test(start_paused = true)]
async fn monitors_and_peers_lose_a_connection_that_falls_silent() {
    let _clock = hold_clock();
    for (kind, idle_max) in [(PortKind::Monitoring, MONITORING_IDLE_TIMEOUT), (PortKind::Peers, IDLE_TIMEOUT)] {
        let (mut port, address) = open(kind).await;
        let mut client = TcpStream::connect(address).await.unwrap();
        let (mut reading, mut writing) = tokio::io::split(port.next().await.unwrap().unwrap());
        let echo = tokio::spawn(async move { tokio::io::copy(&mut reading, &mut writing).await });
        for _ in 0..3 {
            client.write_u8(7).await.unwrap();
            assert_eq!(client.read_u8().await.unwrap(), 7);
            advance(idle_max - SECOND).await;
            assert!(!has_ended(&echo).await, "{kind:?}");
        }
        advance(2 * SECOND).await;
        assert!(has_ended(&echo).await, "{kind:?}");
        assert_eq!(echo.await.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_port_spares_new_connections_and_open_requests_for_a_while() {
    let context = std::task::Context::from_waker(std::task::Waker::noop());
    let mut seats = Seats::default();
    let [asking, silent, answered] = [seats.add(), seats.add(), seats.add()];
    let evicted = || [&asking, &silent, &answered].map(|seat| seat.poll_evicted(&context).is_ready());
    asking.note_request();
    answered.note_request();
    assert!(!seats.make_room(1));
    answered.note_answer();
    assert!(seats.make_room(1) && !seats.make_room(1));
    assert_eq!(evicted(), [false, false, true]);
    advance(FIRST_BYTES_GRACE).await;
    assert!(seats.make_room(1) && !seats.make_room(1));
    assert_eq!(evicted(), [false, true, true]);
    silent.note_request();
    assert_eq!(evicted(), [false, false, true], "a request that arrives in time keeps the seat");
    advance(ANSWER_GRACE - FIRST_BYTES_GRACE).await;
    asking.note_request();
    assert!(seats.make_room(1) && !seats.make_room(1));
    assert_eq!(evicted(), [true, false, true], "a request that trickles in gains no time");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_stops_within_its_first_word_loses_its_connection() {
    let _clock = hold_clock();
    let (mut port, address) = open(PortKind::Clients).await;
    let mut client = TcpStream::connect(address).await.unwrap();
    client.write_all(b"P").await.unwrap();
    let mut connection = port.next().await.unwrap().unwrap();
    assert!(connection.begins_with(b"P").await.unwrap());
    let sorting = tokio::spawn(async move { connection.begins_with(b"PRI").await });
    assert!(!has_ended(&sorting).await);
    advance(FIRST_BYTE_TIMEOUT + SECOND).await;
    assert!(has_ended(&sorting).await);
}

/// An HTTP/2 client that answers pings, of a server whose requests never end.
struct Http2(TcpStream);

impl Http2 {
    async fn connect() -> Self {
        let (port, address) = open(PortKind::Clients).await;
        let requests = axum::Router::new().fallback(std::future::pending::<()>);
        let answers = Answers {
            check: |_, _| Ok(()),
            calls: |_| std::future::pending(),
            kind: |_| Kind::Lasting,
            is_unary: |_| false,
            requests,
            identify: std::sync::Arc::new(|_| Box::new(|_| ())),
            refused: |_| (),
        };
        tokio::spawn(serve(port, answers, |_, _| async {}, Stopping::new()));
        let mut client = Self(TcpStream::connect(address).await.unwrap());
        client.0.set_nodelay(true).unwrap();
        client.0.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        client.send(SETTINGS, 0, 0, b"").await;
        client
    }

    async fn send(&mut self, kind: u8, flags: u8, stream: u8, payload: &[u8]) {
        let head = [0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream];
        self.0.write_all(&[&head, payload].concat()).await.unwrap();
    }

    /// Makes a round trip. Returns false if the server says that it closes the connection.
    async fn is_welcome(&mut self) -> bool {
        self.send(PING, 0, 0, b"anybody?").await;
        loop {
            let mut head = [0; 9];
            self.0.read_exact(&mut head).await.unwrap();
            let mut payload = vec![0; usize::from(head[2])];
            self.0.read_exact(&mut payload).await.unwrap();
            match (head[3], head[4]) {
                (GO_AWAY, _) => return false,
                (PING, ACK) => return true,
                (PING, _) => self.send(PING, ACK, 0, &payload).await,
                _ => {}
            }
        }
    }

    /// Lets this time pass. Returns whether the connection has lasted.
    async fn lasts(&mut self, time: Duration) -> bool {
        for _ in 0..time.as_secs() / KEEPALIVE_INTERVAL.as_secs() {
            if !self.is_welcome().await {
                return false;
            }
            advance(KEEPALIVE_INTERVAL).await;
        }
        true
    }
}

#[tokio::test(start_paused = true)]
async fn an_open_request_keeps_an_http2_connection_and_pings_do_not() {
    let _clock = hold_clock();
    let mut client = Http2::connect().await;
    assert!(client.lasts(IDLE_TIMEOUT / 2).await);
    // GET http://a/
    client.send(HEADERS, WHOLE_REQUEST, 1, b"\x82\x86\x84\x01\x01a").await;
    assert!(client.lasts(2 * IDLE_TIMEOUT).await);
    client.send(RESET, 0, 1, &8_u32.to_be_bytes()).await;
    assert!(client.lasts(IDLE_TIMEOUT * 3 / 4).await, "the time counts from the request's end");
    assert!(!client.lasts(IDLE_TIMEOUT / 2).await);
}
