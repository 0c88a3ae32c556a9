//! The blocking interface, on real nodes.

mod support;

use std::io::ErrorKind;
use std::process::Command;
use std::thread;
use std::time::Duration;

use support::{Cluster, LIMIT, eventually, options, start_either};
use weft::blocking::{Node, Receiver, Sender};
use weft::{Barrier, MemberState, Message, Options};

fn open(cluster: &Cluster, id: u64, options: Options) -> (Sender, Receiver) {
    Node::at(cluster.socket(id)).open("stage", options).unwrap()
}

/// Opens a peer on each of the first `N` nodes, and waits until they all know each other.
fn open_all<const N: usize>(cluster: &Cluster, options: Options) -> [(Sender, Receiver); N] {
    let peers = std::array::from_fn(|index| open(cluster, index as u64 + 1, options));
    for (tx, _) in &peers {
        assert_eq!(tx.list(N).unwrap(), Vec::from_iter(1..=N as u64));
    }
    peers
}

fn next(rx: &mut Receiver) -> (u64, Message<'_>) {
    rx.recv().unwrap().unwrap()
}

#[test]
fn messages_arrive_in_order_with_their_sender() {
    let cluster = start_either(2);
    let [(tx, _), (_, mut rx)] = open_all(&cluster, options());
    let barrier = Barrier { checkpoint: 1, epoch: 2, flags: u64::MAX };
    let large = vec![7; 1 << 20];

    tx.send_to(2, b"").unwrap();
    tx.fan_out_barrier(&mut vec![2], barrier).unwrap();
    tx.send_to(2, &large).unwrap();
    tx.push();
    assert_eq!(next(&mut rx), (tx.id(), Message::Record(b"")));
    assert_eq!(next(&mut rx), (1, Message::Barrier(barrier)));
    assert_eq!(next(&mut rx), (1, Message::Record(&large)));
}

#[test]
fn one_connection_serves_many_sends() {
    let cluster = start_either(2);
    let [(tx, _), (_, mut rx)] = open_all(&cluster, options());
    let mut exchange = |number: u32| {
        tx.send_to(2, &number.to_le_bytes()).unwrap();
        assert_eq!(next(&mut rx), (1, Message::Record(&number.to_le_bytes())));
    };

    (0..500).for_each(&mut exchange);
    // After three seconds, node 1 checks its own port by asking node 2 to connect to it.
    assert!(matches!(cluster.connections(1), 1 | 2));
}

#[test]
fn entries_and_addresses_are_found_in_the_kv_store() {
    let cluster = start_either(2);
    let [first, second] = [1, 2].map(|id| Node::at(cluster.socket(id)));

    let address = eventually(|| first.get(2, "shuffle:addr").ok().flatten());
    assert_eq!(address, cluster.address(2, "shuffle"));

    second.set("role:größe", "a \"large\" one").unwrap();
    let entry = eventually(|| first.list("role:").unwrap().pop());
    assert_eq!((entry.node, &*entry.key, &*entry.value), (2, "role:größe", "a \"large\" one"));
    assert_eq!(first.get(0, "role:größe").unwrap(), None);
    second.delete("role:größe").unwrap();
    assert_eq!(second.get(0, "role:größe").unwrap(), None);
    assert_eq!(first.set("a\0b", "").unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[test]
fn registered_address_replaces_an_advertised_one_that_is_wrong() {
    let mut cluster = Cluster::start(1);
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let advertised = format!("shuffle.advertise={}", silent.local_addr().unwrap());
    cluster.start_node(2, &[&advertised, &format!("shuffle.bind={free}")]);

    Node::at(cluster.socket(1)).register_peer(2, free).unwrap();
    let [(tx, _), (_, mut rx)] = open_all(&cluster, options());
    tx.send_to(2, b"found").unwrap();
    assert_eq!(next(&mut rx), (1, Message::Record(b"found")));
}

#[test]
fn unknown_peer_is_not_found_and_still_lacks_the_barrier() {
    let cluster = start_either(1);
    let [(tx, mut rx)] = open_all(&cluster, options());
    let mut unsent = vec![99, 1];

    let error = tx.fan_out_barrier(&mut unsent, Barrier::new(1)).unwrap_err();
    assert_eq!((error.kind(), unsent), (ErrorKind::NotFound, vec![99]));
    assert_eq!(next(&mut rx), (1, Message::Barrier(Barrier::new(1))));
    let error = tx.send_to(99, b"").unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotFound);
    assert!(error.to_string().contains("node 99"), "{error}");
}

#[test]
fn peer_is_reached_again_after_it_restarts_at_a_new_address() {
    let mut cluster = Cluster::start(2);
    let [(tx, mut notices), (_, mut rx)] = open_all(&cluster, options());
    tx.send_to(2, b"old").unwrap();
    assert_eq!(next(&mut rx), (1, Message::Record(b"old")));

    let occupied = cluster.address(2, "shuffle");
    cluster.kill_node(2);
    let _occupant = std::net::TcpListener::bind(&occupied);
    cluster.start_node(2, &[]);
    assert_ne!(cluster.address(2, "shuffle"), occupied);
    assert_eq!(rx.recv().unwrap_err().kind(), ErrorKind::NotConnected);

    let (_, mut rx) = open(&cluster, 2, options());
    assert!(matches!(next(&mut notices), (2, Message::Reset(reason)) if !reason.is_empty()));
    eventually(|| tx.send_to(2, b"new").ok());
    assert!(matches!(next(&mut rx), (1, Message::Lost(_))));
    assert_eq!(next(&mut rx), (1, Message::Record(b"new")));
}

#[test]
fn failures_have_their_kind_and_weft_s_text() {
    let cluster = start_either(1);
    let (node, absent) = (Node::at(cluster.socket(1)), Node::at(cluster.socket(2)));
    let expect = |error: std::io::Error, kind, text| {
        assert!(error.kind() == kind && error.to_string().contains(text), "{error:?}");
    };

    expect(absent.open("stage", options()).unwrap_err(), ErrorKind::NotConnected, "no node");
    expect(absent.get(0, "key").unwrap_err(), ErrorKind::NotConnected, "no node");
    expect(node.open("a b", options()).unwrap_err(), ErrorKind::InvalidInput, "name of a stage");
    let (tx, mut rx) = node.open("stage", Options::new().timeout(Duration::ZERO)).unwrap();
    expect(node.open("stage", options()).unwrap_err(), ErrorKind::AlreadyExists, "stage");
    expect(rx.recv().unwrap_err(), ErrorKind::TimedOut, "no message");
    expect(tx.list(usize::MAX).unwrap_err(), ErrorKind::TimedOut, "has only 1");
}

#[test]
fn wait_ends_when_the_node_has_started() {
    let mut cluster = Cluster::start(0);
    let node = Node::at(cluster.socket(7));
    assert_eq!(node.wait(Duration::ZERO).unwrap_err().kind(), ErrorKind::TimedOut);

    let waiting = thread::spawn(move || node.wait(LIMIT).and_then(|()| node.id()));
    cluster.start_node(7, &[]);
    assert_eq!(waiting.join().unwrap().unwrap(), 7);
}

#[test]
fn peer_without_a_receiver_leaves_unless_it_only_sends() {
    let cluster = start_either(3);
    let [(tx, _rx), (_kept, mut used), (mere_sender, _)] = open_all(&cluster, options());
    used.drain_available().unwrap().count();
    drop(used);
    eventually(|| (tx.list(1).unwrap() == [1, 3]).then_some(()));

    tx.send_to(3, b"unreadable").unwrap();
    assert_eq!(tx.flush().unwrap_err().kind(), ErrorKind::ConnectionReset);
    eventually(|| (tx.list(1).unwrap() == [1]).then_some(()));
    mere_sender.send_to(1, b"still sending").unwrap();
    mere_sender.flush().unwrap();
}

#[test]
fn peer_that_only_sends_is_not_listed() {
    let cluster = start_either(2);
    let (tx, mut rx) = open(&cluster, 1, options());
    let loader = Node::at(cluster.socket(2)).open_sender("stage", options()).unwrap();

    assert_eq!(loader.list(1).unwrap(), [1]);
    loader.send_to(1, b"row").unwrap();
    loader.flush().unwrap();
    assert_eq!(next(&mut rx), (2, Message::Record(b"row")));
    assert_eq!(tx.list(1).unwrap(), [1]);
}

#[test]
fn drained_record_that_was_never_taken_causes_reset() {
    let cluster = start_either(2);
    let [(tx, mut notices), (_kept, mut rx)] = open_all(&cluster, options());
    tx.send_to(2, b"unread").unwrap();
    eventually(|| (rx.drain_available().unwrap().len() == 1).then_some(()));
    tx.flush().unwrap();

    drop(rx);
    assert!(matches!(next(&mut notices), (2, Message::Reset(why)) if why.contains("unread")));
}

#[test]
fn panic_is_a_crash_unless_a_flush_follows() {
    let cluster = Cluster::start(1);
    for stage in ["survivor", "victim"] {
        let (tx, _rx) = Node::at(cluster.socket(1)).open(stage, options()).unwrap();
        let clone = tx.clone();
        thread::spawn(move || clone.list(1).map(|_| panic!("on purpose"))).join().unwrap_err();
        if stage == "survivor" {
            tx.flush().unwrap();
        }
    }

    let has_crashed = |stage| {
        cluster.logged(1).lines().any(|line| line.contains(stage) && line.contains("crash"))
    };
    eventually(|| has_crashed("victim").then_some(()));
    assert!(!has_crashed("survivor"));
}

#[test]
fn each_thread_gets_its_own_error() {
    let cluster = start_either(1);
    let [(tx, _)] = open_all(&cluster, options());
    let oversized = vec![0; (16 << 20) + 8];

    thread::scope(|scope| {
        for size in (16 << 20) + 1..=oversized.len() {
            let (tx, record) = (&tx, &oversized[..size]);
            scope.spawn(move || {
                for _ in 0..2000 {
                    let text = tx.send_to(1, record).unwrap_err().to_string();
                    assert!(text.contains(&size.to_string()), "{size}: {text}");
                }
            });
        }
    });
}

#[test]
fn peer_that_has_finished_causes_no_reset() {
    let cluster = start_either(2);
    let [(tx, mut notices), (other, mut rx)] = open_all(&cluster, options());
    tx.send_to(2, b"farewell").unwrap();
    next(&mut rx);
    other.flush().unwrap();
    drop((other, rx));

    // The flush ends only after the stream has, so a RESET would precede the record.
    eventually(|| (tx.list(1).unwrap() == [1]).then_some(()));
    tx.flush().unwrap();
    tx.send_to(1, b"next").unwrap();
    assert_eq!(next(&mut notices), (1, Message::Record(b"next")));
}

#[test]
fn drain_keeps_the_messages_that_were_not_taken() {
    let cluster = start_either(1);
    let [(tx, mut rx)] = open_all(&cluster, options());
    assert_eq!(rx.drain_available().unwrap().len(), 0);
    for number in 0..300u16 {
        tx.send_to(1, &number.to_le_bytes()).unwrap();
    }
    tx.flush().unwrap();

    assert_eq!(rx.drain_available().unwrap().next(), Some((1, Message::Record(&[0, 0]))));
    assert_eq!(next(&mut rx), (1, Message::Record(&[1, 0])));
    assert_eq!(rx.drain_available().unwrap().count(), 254);
    assert_eq!(rx.drain_available().unwrap().last(), Some((1, Message::Record(&[43, 1]))));
}

#[test]
fn peer_that_leaves_receives_everything_and_is_seen_to_leave() {
    let cluster = start_either(2);
    let (tx, mut changes) = open(&cluster, 1, options().watch(true));
    assert_eq!(next(&mut changes), (1, Message::Joined));
    let (leaver, mut rx) = open(&cluster, 2, options().pace(true));
    assert_eq!(next(&mut changes), (2, Message::Joined));

    tx.send_to(2, b"last").unwrap();
    leaver.leave().unwrap();
    assert_eq!(next(&mut rx), (1, Message::Record(b"last")));
    assert_eq!(rx.recv().unwrap(), None);
    assert_eq!(next(&mut changes), (2, Message::Left));
}

#[test]
fn borrowed_record_outlives_the_sender_and_the_node() {
    let mut cluster = Cluster::start(1);
    let [(tx, mut rx)] = open_all(&cluster, options());
    let record = vec![9; 200_000];
    // After this much traffic, records arrive in memory that is shared with the node.
    for _ in 0..100 {
        tx.send_to(1, &record).unwrap();
        next(&mut rx);
    }
    tx.send_to(1, &record).unwrap();
    let borrowed = next(&mut rx);

    cluster.kill_node(1);
    eventually(|| tx.list(1).err());
    drop(tx);
    assert_eq!(borrowed, (1, Message::Record(&record)));
}

/// Each peer sends its language to all peers, and to the owner of that word once more. It then
/// counts the records up to the barriers.
#[test]
fn job_runs_with_peers_in_c_python_and_rust() {
    const C: &str = r#"
        #include <stdio.h>
        #include <weft.h>

        int main(int argc, char **argv)
        {
            struct weft_peers *p = weft_peers_open_with(argv[1], "stage", WEFT_PEERS_ALIGN);
            struct weft_message m;
            uint64_t nodes[3];
            size_t count, records = 0;
            int rc = weft_peers_list(p, 3, nodes, 3, &count);

            for (size_t i = 0; i < count; i++) {
                rc |= weft_peers_send_to(p, nodes[i], "C", 1);
            }
            rc |= weft_peers_send_to(p, weft_peers_owner(nodes, count, "C", 1), "C", 1);
            rc |= weft_peers_fan_out_barrier(p, nodes, count, &(struct weft_barrier){7}, NULL);
            while (count > 0 && rc == WEFT_OK) {
                rc = weft_peers_recv(p, &m);
                records += m.kind == WEFT_MESSAGE_RECORD;
                count -= m.kind == WEFT_MESSAGE_BARRIER && m.barrier.checkpoint == 7;
            }
            printf("%zu\n", records);
            rc |= weft_peers_flush(p);
            weft_peers_close(p);
            return rc;
        }"#;
    const PYTHON: &str = r#"
import sys, weft
with weft.connect(sys.argv[1]).peers("stage", align=True) as peers:
    nodes = peers.list(wait=3)
    for node in [*nodes, peers.owner(nodes, "Python")]:
        peers.send_to(node, "Python")
    peers.fan_out_barrier(nodes, checkpoint=7)
    kinds = []
    while kinds.count("barrier") < 3:
        kinds.append(peers.recv().kind)
    print(kinds.count("record"))
"#;
    let cluster = start_either(3);
    let mut python = Command::new("python3");
    python.args(["-B", "-c", PYTHON]);
    python.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/../../build/release/python"));
    let others = [(1, Command::new(support::compile_c(C, "peer"))), (2, python)];
    let others = others.map(|(id, mut command)| {
        command.arg(cluster.socket(id));
        thread::spawn(move || command.output().unwrap())
    });

    let (tx, mut rx) = open(&cluster, 3, options().align(true));
    let nodes = tx.list(3).unwrap();
    let owner = |word: &str| weft::owner(&nodes, word.as_bytes()).unwrap();
    for node in [1, 2, 3, owner("Rust")] {
        tx.send_to(node, b"Rust").unwrap();
    }
    tx.fan_out_barrier(&mut nodes.clone(), Barrier::new(7)).unwrap();
    let (mut barriers, mut records) = (0, 0);
    while barriers < 3 {
        match next(&mut rx) {
            (from, Message::Record(word)) => {
                assert_eq!(word, ["C", "Python", "Rust"][from as usize - 1].as_bytes());
                records += 1;
            }
            (_, message) => {
                assert_eq!(message, Message::Barrier(Barrier::new(7)));
                barriers += 1;
            }
        }
    }
    tx.flush().unwrap();

    let expected = |id| 3 + ["C", "Python", "Rust"].iter().filter(|w| owner(w) == id).count();
    assert_eq!(records, expected(3));
    for (id, other) in (1..).zip(others) {
        let output = other.join().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(output.stdout, format!("{}\n", expected(id)).as_bytes());
    }
}

#[test]
fn requests_of_threads_and_clones_reach_a_node_that_has_restarted() {
    let mut cluster = Cluster::start(2);
    let node = Node::at(cluster.socket(2));

    for value in ["before", "after"] {
        std::thread::scope(|scope| {
            for key in 0..8 {
                let (node, key) = (node.clone(), key.to_string());
                scope.spawn(move || {
                    assert_eq!(node.get(0, &key).unwrap(), None);
                    node.set(&key, value).unwrap();
                    assert_eq!(node.get(0, &key).unwrap().as_deref(), Some(value));
                });
            }
        });
        cluster.start_node(2, &[]);
    }
}

#[test]
fn node_reports_its_members_health_and_metrics() {
    let cluster = start_either(2);
    let node = Node::at(cluster.socket(1));
    let members = eventually(|| {
        let members = node.members().unwrap();
        members
            .get(1)
            .is_some_and(|other| other.state == MemberState::Active && other.is_live)
            .then_some(members)
    });
    let seen = members.iter().map(|member| (member.id, member.is_self));
    assert_eq!(Vec::from_iter(seen), [(1, true), (2, false)]);
    assert_eq!(members[1].address.unwrap().to_string(), cluster.address(2, "shuffle"));

    let health = node.health().unwrap();
    assert!(health.is_healthy && !health.is_alone, "{health:?}");
    let health = node.stage_health("absent").unwrap();
    assert!(!health.is_healthy && health.reason.contains("no program"), "{health:?}");
    assert_eq!(node.stage_health("").unwrap_err().kind(), ErrorKind::InvalidInput);
    assert!(node.metrics().unwrap().contains("\nweft_node_healthy 1\n"));
}

#[test]
fn watches_report_changes_until_their_node_is_killed() {
    let mut cluster = Cluster::start(1);
    let node = Node::at(cluster.socket(1));
    node.set("colour", "madder").unwrap();
    let (mut members, mut entries) = (node.watch_members().unwrap(), node.watch("col").unwrap());

    assert_eq!(entries.recv().unwrap().value.as_deref(), Some("madder"));
    assert_eq!(entries.recv_timeout(Duration::ZERO).unwrap_err().kind(), ErrorKind::TimedOut);
    node.delete("colour").unwrap();
    let change = entries.recv_timeout(LIMIT).unwrap();
    assert_eq!((change.node, &*change.key, change.value), (1, "colour", None));

    assert!(members.recv().unwrap().is_self);
    cluster.start_node(2, &[]);
    while members.recv_timeout(LIMIT).unwrap().name != "n2" {}

    cluster.kill_node(1);
    for _ in 0..2 {
        assert_eq!(entries.recv().unwrap_err().kind(), ErrorKind::NotConnected);
    }
    assert_eq!(node.health().unwrap_err().kind(), ErrorKind::NotConnected);
}
