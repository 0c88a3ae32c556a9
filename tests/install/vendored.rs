//! The program of `tests/install/vendored`. It passes a record between two embedded nodes, prints
//! it, and waits for a line of input.

use std::io;

use weft::{Message, Options, Settings, blocking::Node};

fn settings(number: u32) -> Settings {
    let settings = Settings::loopback().set("node.socket", format!("/{number}.sock"));
    settings.set("security.key_file", "/key").set("log.level", "error")
}

fn main() -> io::Result<()> {
    assert!(weft::LICENSES.contains("== libsodium 1.") && weft::LICENSES.contains("ISC License"));
    let error = Node::start(settings(1).set("admin.bind", "127.0.0.1:0")).unwrap_err();
    assert!(error.to_string().contains("libmicrohttpd"), "{error}");

    let first = Node::start(settings(1))?;
    let second = Node::start(settings(2).set("cluster.seed", first.gossip_address()))?;
    let (mut tx, _rx) = first.open("greetings", Options::new())?;
    let (_tx, mut rx) = second.open("greetings", Options::new())?;
    tx.list(2)?;
    tx.send_to(second.id(), b"hello")?;
    if let Some((_, Message::Record(text))) = rx.recv()? {
        println!("{}", String::from_utf8_lossy(text));
    }
    io::stdin().read_line(&mut String::new()).map(drop)
}
