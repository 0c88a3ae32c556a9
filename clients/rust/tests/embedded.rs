//! Nodes inside the program. The first five tests are the stories that LaminarDB tells about its
//! own transport. This file needs neither an installed Weft nor the other tests' support, so
//! `tests/install/rust` also runs it in a project of its own.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use weft::tokio::{Node, Receiver, Sender};
use weft::{Embedded, LogLevel, Message, Options, Settings};

/// How long a test waits for something that should happen within seconds.
const LIMIT: Duration = Duration::from_secs(60);

fn settings(id: u64) -> Settings {
    Settings::loopback().set("node.id", id).set("log.level", "warn")
}

/// Starts a node with a peer. The peer comes last, so that its variables are dropped first.
async fn start(settings: Settings) -> io::Result<(Embedded<Node>, Sender, Receiver)> {
    let node = Node::start(settings).await?;
    let (tx, rx) = node.open("shuffle", Options::new().timeout(LIMIT)).await?;
    Ok((node, tx, rx))
}

/// Asks the kernel for the remote addresses of the established connections to this server.
fn clients_of(server: SocketAddr) -> Vec<String> {
    let port = format!(":{:04X}", server.port());
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let rows = table.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    rows.filter(|row| row[3] == "01" && row[1].ends_with(&port))
        .map(|row| row[2].to_owned())
        .collect()
}

#[tokio::test]
async fn receiver_learns_who_has_sent_a_record() -> io::Result<()> {
    let (first, mut tx, _rx) = start(settings(1)).await?;
    let (second, _tx, mut rx) = start(settings(2)).await?;

    first.register_peer(2, second.shuffle_address()).await?;
    tx.send_to(2, b"hello").await?;
    assert_eq!(rx.recv().await?, Some((1, Message::Record(b"hello"))));
    tx.flush().await
}

#[tokio::test]
async fn many_sends_share_one_connection() -> io::Result<()> {
    let (first, mut tx, _rx) = start(settings(1)).await?;
    let (second, _tx, mut rx) = start(settings(2)).await?;

    first.register_peer(2, second.shuffle_address()).await?;
    let mut used = BTreeSet::new();
    for number in 0..20 {
        tx.send_to(2, &[number]).await?;
        assert_eq!(rx.recv().await?, Some((1, Message::Record(&[number]))));
        used.extend(clients_of(second.shuffle_address()));
    }
    assert_eq!(used.len(), 1, "{used:?}");
    tx.flush().await
}

#[tokio::test]
async fn address_is_found_in_the_kv_store() -> io::Result<()> {
    let (first, mut tx, _rx) = start(settings(1)).await?;
    let seeded = settings(2).set("cluster.seed", first.gossip_address());
    let (second, _tx, mut rx) = start(seeded).await?;

    tx.list(2).await?;
    tx.send_to(2, b"found").await?;
    assert_eq!(rx.recv().await?, Some((1, Message::Record(b"found"))));
    assert_eq!(first.get(2, "shuffle:addr").await?, Some(second.shuffle_address().to_string()));
    tx.flush().await
}

#[tokio::test]
async fn unknown_peer_is_not_found() -> io::Result<()> {
    let (_node, mut tx, _rx) = start(settings(1)).await?;

    assert_eq!(tx.send_to(99, b"hello").await.unwrap_err().kind(), ErrorKind::NotFound);
    Ok(())
}

#[tokio::test]
async fn peer_is_reached_after_it_restarts_at_a_new_address() -> io::Result<()> {
    let (first, mut tx, _rx) = start(settings(1)).await?;
    let (old, old_tx, mut old_rx) = start(settings(2)).await?;
    let old_address = old.shuffle_address();
    first.register_peer(2, old_address).await?;
    tx.send_to(2, b"old").await?;
    assert_eq!(old_rx.recv().await?, Some((1, Message::Record(b"old"))));
    tx.flush().await?;

    drop((old_tx, old_rx));
    old.stop().await;
    let _occupant = std::net::TcpListener::bind(old_address);
    let (new, mut new_tx, mut rx) = start(settings(2)).await?;
    assert_ne!(new.shuffle_address(), old_address);

    first.register_peer(2, new.shuffle_address()).await?;
    new_tx.list(2).await?;
    tx.list(2).await?;
    tx.send_to(2, b"new").await?;
    assert_eq!(rx.recv().await?, Some((1, Message::Record(b"new"))));
    tx.flush().await
}

#[tokio::test]
async fn failed_start_has_its_kind_and_the_text_of_weft_run() -> io::Result<()> {
    let running = Node::start(settings(1)).await?;
    let busy = running.shuffle_address().to_string();

    for (settings, kind, text) in [
        (settings(2).set("gossip.intervall", "1s"), ErrorKind::InvalidInput, "gossip.interval"),
        (settings(2).set("security.key_file", "/none"), ErrorKind::InvalidInput, "/none"),
        (settings(2).file("/none.ini"), ErrorKind::InvalidInput, "/none.ini"),
        (settings(2).set("node.name", "a\0b"), ErrorKind::InvalidInput, "nul"),
        (settings(2).set("shuffle.bind", &busy), ErrorKind::AddrInUse, &busy),
    ] {
        let error = Node::start(settings).await.unwrap_err();
        assert!(error.kind() == kind && error.to_string().contains(text), "{error:?}");
    }
    Ok(())
}

#[tokio::test]
async fn peer_receives_while_its_node_stops_and_then_outlives_it() -> io::Result<()> {
    let (node, mut tx, mut rx) = start(settings(1)).await?;
    let (socket, clone) = (node.socket(), Node::clone(&node));
    tx.send_to(1, b"last").await?;
    tx.flush().await?;

    let receiving = async {
        assert_eq!(rx.recv().await.unwrap(), Some((1, Message::Record(b"last"))));
        rx.recv().await.unwrap_err()
    };
    let ((), error) = tokio::join!(node.stop(), receiving);
    assert_eq!(error.kind(), ErrorKind::NotConnected);
    assert_eq!(tx.send_to(1, b"late").await.unwrap_err().kind(), ErrorKind::NotConnected);
    assert_eq!(clone.id().await.unwrap_err().kind(), ErrorKind::NotConnected);
    assert!(!socket.exists());
    Ok(())
}

#[test]
fn log_function_gets_the_messages_and_is_dropped_with_the_node() {
    let (lines, log) = mpsc::channel();
    let settings = settings(7)
        .set("log.level", "info")
        .log(move |level, text| lines.send((level, text.to_owned())).unwrap());
    let node = weft::blocking::Node::start(settings).unwrap();
    assert_eq!(node.id(), 7);

    drop(node);
    assert!(log.try_iter().any(|(level, text)| level == LogLevel::Info && text.contains("node 7")));
    log.try_iter().count();
    assert_eq!(log.try_recv(), Err(mpsc::TryRecvError::Disconnected));
}

#[tokio::test]
async fn send_to_an_address_that_refuses_reports_the_refusal() -> io::Result<()> {
    let (first, tx, _rx) = start(settings(1).set("log.level", "error")).await?;
    let (tx, stranger) =
        (tx.into_shared(), Node::start(settings(3).set("cluster.name", "other")).await?);
    // A socket that is bound but does not listen refuses connections, and keeps its port.
    let socket = tokio::net::TcpSocket::new_v4()?;
    socket.bind(([127, 0, 0, 1], 0).into())?;
    let (closed, foreign) = (socket.local_addr()?, stranger.shuffle_address());

    first.register_peer(2, closed).await?;
    first.register_peer(3, foreign).await?;
    let (two, three) = tokio::join!(tx.send_to(2, b"hello"), tx.send_to(3, b"hello"));
    let (two, three) = (two.unwrap_err(), three.unwrap_err());
    assert_eq!((two.kind(), three.kind()), (ErrorKind::NotFound, ErrorKind::NotFound));
    assert!(two.to_string().contains(&format!("{closed}: connection refused")), "{two}");
    assert!(three.to_string().contains(&format!("{foreign}: cluster")), "{three}");
    Ok(())
}

#[tokio::test]
async fn key_is_used_and_never_shown() -> io::Result<()> {
    let key = "5eed".repeat(16);
    let (lines, log) = mpsc::channel();
    let logged =
        settings(1).set("log.level", "debug").log(move |_, text| _ = lines.send(text.to_owned()));
    let keyed = logged.clone().key(&key);
    let mut shown = format!("{keyed:?}");

    for wrong in [format!("{key}?"), format!("{key}\0"), String::new()] {
        let error = Node::start(logged.clone().key(wrong)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        shown += &format!("{error:?}");
    }
    let (first, mut tx, _rx) = start(keyed).await?;
    let (same, _tx, _rx) = start(settings(2).key(format!("{key}\n"))).await?;
    let (keyless, _tx, _rx) = start(settings(3).set("log.level", "error")).await?;
    first.register_peer(2, same.shuffle_address()).await?;
    first.register_peer(3, keyless.shuffle_address()).await?;
    assert_eq!(tx.list(2).await?, [1, 2]);
    assert_eq!(tx.send_to(3, b"hello").await.unwrap_err().kind(), ErrorKind::NotFound);

    shown.extend(log.try_iter().chain([format!("{first:?}")]));
    assert!(!shown.contains("5eed5eed") && !shown.contains("53, 101"), "{shown}");
    Ok(())
}

/// Runs itself again, because changing the environment would disturb the other tests.
#[test]
fn loopback_ignores_the_environment() {
    if std::env::var("WEFT_NODE_ID").is_ok_and(|id| id == "77") {
        assert_ne!(weft::blocking::Node::start(Settings::loopback()).unwrap().id(), 77);
        let error = weft::blocking::Node::start(Settings::new()).unwrap_err();
        return assert!(error.to_string().contains("/none.ini"));
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.arg("loopback_ignores").env("WEFT_NODE_ID", "77").env("WEFT_CONFIG", "/none.ini");
    let output = child.output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
}

#[tokio::test]
async fn dropped_node_lets_tasks_run_and_its_successor_gets_the_port() -> io::Result<()> {
    let (node, mut tx, mut rx) = start(settings(1)).await?;
    let (address, socket) = (node.shuffle_address(), node.socket());
    tx.send_to(1, b"last").await?;

    drop(node);
    assert!(socket.exists(), "the drop has waited for a peer of its own thread");
    let receiving = async move {
        assert_eq!(rx.recv().await.unwrap(), Some((1, Message::Record(b"last"))));
        assert_eq!(rx.recv().await.unwrap_err().kind(), ErrorKind::NotConnected);
        drop(tx);
    };
    let starting = Node::start(settings(1).set("shuffle.bind", address));
    let (successor, ()) = tokio::join!(starting, receiving);
    assert_eq!(successor?.shuffle_address(), address);
    Ok(())
}

#[tokio::test]
async fn node_without_peers_has_stopped_when_its_drop_returns() -> io::Result<()> {
    let (node, tx, rx) = start(settings(1)).await?;
    let socket = node.socket();

    drop((tx, rx, node));
    assert!(!socket.exists());
    Ok(())
}
