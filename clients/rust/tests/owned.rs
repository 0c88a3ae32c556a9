//! Records in parts, lent buffers and kept records, on separate and on embedded nodes.

mod support;

use std::io::{ErrorKind, IoSlice};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use std::{panic, thread};

use support::{Cluster, LIMIT, embed_node, eventually, options, start_embedded};
use tokio::runtime::Runtime;
use tokio::time::timeout;
use weft::{Barrier, Message, Options, OwnedMessage, Record, blocking};

/// An embedded node borrows a record of this size.
const LARGE: usize = 100_000;
/// These sizes lie on both sides of the limits for lending and for a single frame.
const SIZES: [usize; 7] = [0, 1, 1000, (16 << 10) - 1, 16 << 10, LARGE, 1_500_001];
/// After a send has waited this long, the tests take the buffers for full.
const STALL: Duration = Duration::from_millis(300);

/// Makes parts, and counts how often each has been dropped.
#[derive(Default)]
struct Census(Mutex<Vec<Arc<AtomicUsize>>>);

struct Part {
    bytes: Vec<u8>,
    drops: Arc<AtomicUsize>,
    on_drop: Option<Box<dyn FnOnce() + Send>>,
}

impl Census {
    fn parts(&self, record: &[u8]) -> Vec<Part> {
        let part = |bytes: &[u8]| {
            let drops = Arc::new(AtomicUsize::new(0));
            self.0.lock().unwrap().push(drops.clone());
            Part { bytes: bytes.to_vec(), drops, on_drop: None }
        };
        split(record).map(part).into()
    }

    /// Returns the parts of a large record, the first of which runs `action` when it is dropped.
    fn parts_with(&self, action: impl FnOnce() + Send + 'static) -> Vec<Part> {
        let mut parts = self.parts(&content(0, LARGE));
        parts[0].on_drop = Some(Box::new(action));
        parts
    }

    fn living(&self) -> usize {
        let counts = Vec::from_iter(self.0.lock().unwrap().iter().map(|drops| drops.load(SeqCst)));
        assert!(!counts.is_empty() && counts.iter().all(|&count| count <= 1), "{counts:?}");
        counts.iter().filter(|&&count| count == 0).count()
    }
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // If Weft still read the bytes, the receiver would notice.
        std::hint::black_box(&mut self.bytes).fill(0xff);
        self.drops.fetch_add(1, SeqCst);
        if let Some(action) = self.on_drop.take() {
            action();
        }
    }
}

fn content(number: usize, size: usize) -> Vec<u8> {
    let period = Vec::from_iter((0..251).map(|index| ((index + number) % 251) as u8));
    let mut bytes = period.repeat(size.div_ceil(period.len()));
    bytes.truncate(size);
    bytes
}

fn split(record: &[u8]) -> [&[u8]; 3] {
    let (head, tail) = record.split_at(record.len() / 3);
    [head, &[], tail]
}

/// Runs a test on two nodes of each kind.
fn on_both_kinds(test: impl Fn(Cluster)) {
    test(Cluster::start(2));
    test(start_embedded(2));
}

fn open(cluster: &Cluster, options: Options) -> [(blocking::Sender, blocking::Receiver); 2] {
    let open = |id| blocking::Node::at(cluster.socket(id)).open("stage", options).unwrap();
    let peers = [1, 2].map(open);
    for (tx, _) in &peers {
        eventually(|| tx.list(2).ok());
    }
    peers
}

async fn open_on_tokio(cluster: &Cluster, id: u64) -> (weft::tokio::Sender, weft::tokio::Receiver) {
    weft::tokio::Node::at(cluster.socket(id)).open("stage", options()).await.unwrap()
}

fn record_of(message: Option<(u64, OwnedMessage)>) -> Record {
    let Some((1, OwnedMessage::Record(record))) = message else { panic!("{message:?}") };
    assert!(record.as_ptr().addr().is_multiple_of(64));
    record
}

/// Each size has been sent twice.
fn assert_all_sizes(records: &[Record]) {
    assert_eq!(records.len(), 2 * SIZES.len());
    for (index, record) in records.iter().enumerate() {
        assert!(**record == content(index / 2, SIZES[index / 2]), "record {index} differs");
    }
}

#[test]
fn parts_arrive_as_one_record_that_outlives_the_nodes() {
    on_both_kinds(|cluster| {
        let [(tx, own_rx), (other_tx, rx)] = open(&cluster, options());
        let census = Census::default();
        let receivers = [own_rx, rx].map(|mut rx| {
            thread::spawn(move || {
                let next = |_| record_of(rx.recv_owned().unwrap());
                (Vec::from_iter((0..2 * SIZES.len()).map(next)), rx)
            })
        });
        for (number, size) in SIZES.into_iter().enumerate() {
            let record = content(number, size);
            for node in [1, 2] {
                tx.send_vectored(node, &split(&record).map(IoSlice::new)).unwrap();
                tx.send_owned(node, census.parts(&record)).unwrap();
            }
        }
        tx.flush().unwrap();
        assert_eq!(census.living(), 0);

        let received = receivers.map(|receiver| receiver.join().unwrap().0);
        drop((tx, other_tx, cluster));
        received.iter().for_each(|records| assert_all_sizes(records));
    });
}

#[test]
fn tasks_send_parts_through_a_shared_sender() {
    on_both_kinds(|cluster| {
        let runtime = Runtime::new().unwrap();
        let (tx, _rx) = runtime.block_on(open_on_tokio(&cluster, 1));
        let (_tx, mut rx) = runtime.block_on(open_on_tokio(&cluster, 2));
        let sending = runtime.spawn(async move {
            let (tx, census) = (tx.into_shared(), Census::default());
            tx.list(2).await.unwrap();
            for (number, size) in SIZES.into_iter().enumerate() {
                let record = content(number, size);
                tx.send_vectored(2, &split(&record).map(IoSlice::new)).await.unwrap();
                tx.send_owned(2, census.parts(&record)).await.unwrap();
            }
            tx.flush().await.unwrap();
            assert_eq!(census.living(), 0);
        });
        let next = |_| record_of(runtime.block_on(rx.recv_owned()).unwrap());
        assert_all_sizes(&Vec::from_iter((0..2 * SIZES.len()).map(next)));
        runtime.block_on(sending).unwrap();
    });
}

#[test]
fn cancelled_send_drops_its_parts_and_sends_nothing() {
    on_both_kinds(|cluster| {
        Runtime::new().unwrap().block_on(async {
            let (mut tx, _rx) = open_on_tokio(&cluster, 1).await;
            let (_tx, mut rx) = open_on_tokio(&cluster, 2).await;
            let (accepted, mut sent) = (Census::default(), 0);
            tx.list(2).await.unwrap();
            loop {
                let latest = Census::default();
                let send = tx.send_owned(2, latest.parts(&content(sent, LARGE)));
                match timeout(if sent == 0 { LIMIT } else { STALL }, send).await {
                    Ok(result) => result.unwrap(),
                    Err(_) => break assert_eq!(latest.living(), 0),
                }
                accepted.0.lock().unwrap().extend(latest.0.into_inner().unwrap());
                sent += 1;
            }

            let finishing = async {
                tx.send_barrier(&[2], Barrier::new(1)).await.unwrap();
                tx.flush().await.unwrap();
                assert_eq!(accepted.living(), 0);
            };
            let receiving = async {
                for number in 0..sent {
                    assert!(*record_of(rx.recv_owned().await.unwrap()) == content(number, LARGE));
                }
                let barrier = OwnedMessage::Barrier(Barrier::new(1));
                assert_eq!(rx.recv_owned().await.unwrap(), Some((1, barrier)));
            };
            tokio::join!(finishing, receiving);
        });
    });
}

#[test]
fn failed_send_drops_its_parts() {
    on_both_kinds(|cluster| {
        let ([(tx, _rx), _other], census) = (open(&cluster, options()), Census::default());
        let error = tx.send_owned(2, census.parts(&vec![0; (16 << 20) + 1])).unwrap_err();
        assert_eq!((error.kind(), census.living()), (ErrorKind::InvalidInput, 0));
    });
}

/// Makes the embedded node 1 borrow a record for the separate node 2, which is frozen.
fn lend_to_frozen_node(census: &Census) -> (Cluster, [(blocking::Sender, blocking::Receiver); 2]) {
    let mut cluster = Cluster::start(0);
    cluster.start_node(2, &[]);
    embed_node(&mut cluster, 1);
    let mut peers = open(&cluster, options());
    peers[0].0.send_to(2, b"first").unwrap();
    assert_eq!(peers[1].1.recv().unwrap(), Some((1, Message::Record(b"first"))));

    cluster.freeze(2);
    peers[0].0.send_owned(2, census.parts(&content(0, LARGE))).unwrap();
    assert_eq!(census.living(), 3, "the record has been copied");
    (cluster, peers)
}

#[test]
fn idle_sender_drops_its_parts_when_they_have_arrived() {
    let census = Census::default();
    let (cluster, [_sender, (_tx, mut rx)]) = lend_to_frozen_node(&census);
    cluster.thaw(2);
    assert!(*record_of(rx.recv_owned().unwrap()) == content(0, LARGE));
    eventually(|| (census.living() == 0).then_some(()));
}

#[test]
fn close_drops_the_borrowed_parts() {
    let census = Census::default();
    let (cluster, [sender, _receiver]) = lend_to_frozen_node(&census);
    drop(sender);
    assert_eq!(census.living(), 0);
    cluster.thaw(2);
}

#[test]
fn panic_of_the_sender_drops_the_borrowed_parts() {
    let census = Census::default();
    let (cluster, [sender, _receiver]) = lend_to_frozen_node(&census);
    let crashing = thread::spawn(move || {
        let _halves = sender;
        panic::resume_unwind(Box::new(()));
    });
    assert!(crashing.join().is_err());
    assert_eq!(census.living(), 0);
    cluster.thaw(2);
}

#[test]
fn panic_of_a_destructor_harms_no_call_and_no_other_part() {
    on_both_kinds(|cluster| {
        let ([(tx, _rx), (_tx, mut rx)], census) = (open(&cluster, options()), Census::default());
        for _ in 0..3 {
            tx.send_owned(2, census.parts_with(|| panic::resume_unwind(Box::new(())))).unwrap();
            assert!(*record_of(rx.recv_owned().unwrap()) == content(0, LARGE));
            eventually(|| (census.living() == 0).then_some(()));
        }
        tx.flush().unwrap();
    });
}

#[test]
fn flush_waits_for_a_destructor_on_another_thread() {
    let (cluster, census) = (start_embedded(2), Census::default());
    let [(tx, _rx), (_tx, mut rx)] = open(&cluster, options());
    let (began, has_begun) = mpsc::channel();
    let slow = move || {
        began.send(()).unwrap();
        thread::sleep(STALL);
    };
    tx.send_owned(2, census.parts_with(slow)).unwrap();
    record_of(rx.recv_owned().unwrap());
    has_begun.recv_timeout(LIMIT).unwrap();
    tx.flush().unwrap();
    assert_eq!(census.living(), 0);
}

#[test]
fn destructor_can_send_flush_and_close_its_own_peer() {
    on_both_kinds(|cluster| {
        let ([(tx, own_rx), (_tx, mut rx)], census) =
            (open(&cluster, options()), Census::default());
        let (clone, (done, is_done)) = (tx.clone(), mpsc::channel());
        let finish = move || {
            clone.send_to(2, b"last").unwrap();
            clone.flush().unwrap();
            drop((clone, own_rx));
            done.send(()).unwrap();
        };
        let receiver = thread::spawn(move || {
            let sizes = [(); 2].map(|()| record_of(rx.recv_owned().unwrap()).len());
            (sizes, rx)
        });
        tx.send_owned(2, census.parts_with(finish)).unwrap();
        drop(tx);

        is_done.recv_timeout(LIMIT).unwrap();
        assert_eq!(receiver.join().unwrap().0, [LARGE, 4]);
        eventually(|| blocking::Node::at(cluster.socket(1)).open("stage", options()).ok());
        eventually(|| (census.living() == 0).then_some(()));
    });
}

#[test]
fn destructor_can_close_its_own_peer_on_tokio() {
    on_both_kinds(|cluster| {
        let (runtime, census) = (Runtime::new().unwrap(), Census::default());
        let (mut tx, own_rx) = runtime.block_on(open_on_tokio(&cluster, 1));
        let (_tx, mut rx) = runtime.block_on(open_on_tokio(&cluster, 2));
        runtime.block_on(tx.list(2)).unwrap();
        let clone = tx.clone();
        let parts = census.parts_with(move || drop((clone, own_rx)));
        runtime.block_on(tx.send_owned(2, parts)).unwrap();
        drop(tx);

        // The record may be lost, because nobody flushes.
        runtime.spawn(async move { while rx.recv_owned().await.is_ok() {} });
        eventually(|| blocking::Node::at(cluster.socket(1)).open("stage", options()).ok());
        eventually(|| (census.living() == 0).then_some(()));
    });
}

#[test]
fn owned_and_borrowed_receives_can_alternate() {
    on_both_kinds(|cluster| {
        let [(tx, own_rx), (_tx, mut rx)] = open(&cluster, options());
        for number in 0..4 {
            tx.send_to(2, &content(number, LARGE)).unwrap();
        }
        // The drain returns nothing here, and leaves its messages to the next calls.
        eventually(|| (rx.drain_available().unwrap().len() > 0).then_some(()));
        let mut kept = Vec::new();
        for number in [1, 3] {
            kept.push(record_of(rx.recv_owned().unwrap()));
            assert!(rx.recv().unwrap() == Some((1, Message::Record(&content(number, LARGE)))));
        }
        drop((tx, own_rx));
        assert!(matches!(rx.recv_owned().unwrap(), Some((1, OwnedMessage::Lost(_)))));
        assert!(*kept[0] == content(0, LARGE) && *kept[1] == content(2, LARGE));
    });
}
