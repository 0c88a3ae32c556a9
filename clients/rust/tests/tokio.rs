//! The interface for tokio, on real nodes and a runtime with several threads.

mod support;

use std::future::{Future, poll_fn};
use std::io::{self, ErrorKind};
use std::mem;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use support::{Cluster, LIMIT, eventually, options, start_either};
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, JoinSet, yield_now};
use tokio::time::timeout;
use weft::tokio::{Node, Receiver, Sender};
use weft::{Barrier, Message, Options};

static FILLER: [u8; 30_000] = [0; 30_000];
/// These records are 18 MB, which is far more than all buffers hold.
const PLENTY: usize = 600;

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(3).enable_all().build().unwrap()
}

/// Opens a peer on each of the first `N` nodes, and waits until they all know each other.
async fn open_all<const N: usize>(
    cluster: &Cluster,
    stage: &str,
    options: Options,
) -> [(Sender, Receiver); N] {
    let mut peers = Vec::new();
    for id in 1..=N as u64 {
        peers.push(Node::at(cluster.socket(id)).open(stage, options).await.unwrap());
    }
    for (tx, _) in &mut peers {
        tx.list(N).await.unwrap();
    }
    peers.try_into().unwrap()
}

async fn next(rx: &mut Receiver) -> (u64, Message<'_>) {
    rx.recv().await.unwrap().unwrap()
}

#[test]
fn abandoning_ends_a_waiting_receive_and_tells_the_sender() {
    let cluster = start_either(2);
    runtime().block_on(async {
        let [(mut tx, mut notices), (query, mut rx)] = open_all(&cluster, "query", options()).await;
        tx.send_to(2, b"row").await.unwrap();
        next(&mut rx).await;
        tx.flush().await.unwrap();

        let (result, ()) = tokio::join!(biased; rx.recv(), async { query.abandon() });
        assert_eq!(result.unwrap_err().kind(), ErrorKind::InvalidInput);
        let notice = next(&mut notices).await;
        assert!(matches!(notice, (2, Message::Reset(why)) if why.contains("abandoned")));
    });
}

async fn send_records(tx: &mut Sender, node: u64, count: usize) {
    for _ in 0..count {
        tx.send_to(node, &FILLER).await.unwrap();
    }
}

async fn receive_records(rx: &mut Receiver, count: usize) {
    for _ in 0..count {
        assert_eq!(next(rx).await.1, Message::Record(&FILLER));
    }
}

/// Sends until a send has waited for a while, and returns the number of records that were sent.
async fn fill_buffers(tx: &mut Sender, node: u64) -> usize {
    send_records(tx, node, 1).await;
    let mut count = 1;
    while timeout(Duration::from_millis(300), send_records(tx, node, 1)).await.is_ok() {
        count += 1;
    }
    count
}

/// Polls a call once, with a fresh budget, so that it reaches the library.
async fn assert_pending(mut call: Pin<&mut impl Future>) {
    yield_now().await;
    assert!(poll_fn(|cx| Poll::Ready(call.as_mut().poll(cx).is_pending())).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_send_18_mb_to_each_other_before_they_receive() {
    let cluster = start_either(3);
    let mut peers = JoinSet::new();
    for (mut tx, mut rx) in open_all::<3>(&cluster, "stage", options()).await {
        peers.spawn(async move {
            for index in 0..3 * PLENTY {
                send_records(&mut tx, 1 + index as u64 % 3, 1).await;
            }
            receive_records(&mut rx, 3 * PLENTY).await;
            tx.flush().await.unwrap();
        });
    }
    peers.join_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn send_to_an_idle_peer_does_not_wait_for_the_own_busy_receiver() {
    let cluster = start_either(3);
    let [(mut tx, _busy), (_, mut idle), (mut flooder, _)] =
        open_all(&cluster, "stage", options()).await;
    fill_buffers(&mut flooder, 1).await;
    tokio::join!(send_records(&mut tx, 2, PLENTY), receive_records(&mut idle, PLENTY));
}

#[tokio::test(flavor = "multi_thread")]
async fn send_waits_for_a_stalled_receiver_until_that_receiver_is_dropped() {
    async fn flood(
        cluster: &Cluster,
        stage: &str,
        count: usize,
    ) -> (JoinHandle<io::Result<()>>, Receiver) {
        let [(mut tx, mut rx)] = open_all(cluster, stage, options()).await;
        for _ in 0..2 {
            tx.send_to(1, b"first").await.unwrap();
            assert_eq!(next(&mut rx).await.1, Message::Record(b"first"));
        }
        let sending = tokio::spawn(async move {
            for _ in 0..count {
                tx.send_to(1, &FILLER).await?;
            }
            Ok(())
        });
        (sending, rx)
    }

    let cluster = start_either(1);
    let (mut sending, mut stalled) = flood(&cluster, "stalled", 5 * PLENTY).await;
    assert!(timeout(Duration::from_secs(3), &mut sending).await.is_err());
    // Until it leaves, a peer without a receiver discards any number of records.
    let (failing, dropped) = flood(&cluster, "dropped", usize::MAX).await;
    drop(dropped);
    let result = timeout(LIMIT, failing).await.unwrap().unwrap();
    assert_eq!(result.unwrap_err().kind(), ErrorKind::NotFound);
    receive_records(&mut stalled, 5 * PLENTY).await;
    sending.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_task_is_told_that_its_record_was_lost() {
    let cluster = start_either(2);
    let [(tx, _), unread] = open_all(&cluster, "stage", options()).await;
    let (mut senders, mut flushes) = (JoinSet::new(), JoinSet::new());
    for mut tx in vec![tx; 8] {
        senders.spawn(async move { tx.send_to(2, b"lost").await.map(|()| tx).unwrap() });
    }
    let senders = senders.join_all().await;
    // Records that have reached the receiver's inbox do not count as lost, so send more than that.
    fill_buffers(&mut senders[0].clone(), 2).await;
    drop(unread);

    for mut tx in senders {
        flushes.spawn(async move {
            let error = tx.flush().await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionReset);
            assert!(error.to_string().contains("node 2 may have been lost"), "{error}");
            tx.flush().await.unwrap();
        });
    }
    flushes.join_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_ends_while_other_tasks_keep_sending() {
    let cluster = start_either(2);
    let [(mut tx, _), (_, mut rx)] = open_all(&cluster, "stage", options()).await;
    let mut endless = JoinSet::new();
    for mut tx in vec![tx.clone(); 4] {
        endless.spawn(async move { send_records(&mut tx, 2, usize::MAX).await });
    }
    receive_records(&mut rx, 100).await;
    endless.spawn(async move { receive_records(&mut rx, usize::MAX).await });

    tx.flush().await.unwrap();
    assert!(endless.try_join_next().is_none());
    endless.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_task_gets_its_own_error() {
    let cluster = start_either(1);
    let [(tx, _)] = open_all(&cluster, "stage", options()).await;
    let mut tasks = JoinSet::new();
    for (absent, mut tx) in (70..).zip(vec![tx; 8]) {
        tasks.spawn(async move {
            for _ in 0..100 {
                let error = tx.send_to(absent, b"").await.unwrap_err();
                assert_eq!(error.kind(), ErrorKind::NotFound);
                assert!(error.to_string().contains(&format!("node {absent}")), "{error}");
            }
        });
    }
    tasks.join_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_calls_send_and_receive_nothing() {
    const TASKS: u8 = 8;
    const RECORDS: u8 = 200;

    let cluster = start_either(2);
    let [(mut tx, _), (_, mut rx)] = open_all(&cluster, "stage", options()).await;
    let backlog = fill_buffers(&mut tx, 2).await;
    assert_pending(pin!(tx.send_to(2, &[0xff; 30_000]))).await;

    let mut tasks = JoinSet::new();
    for (task, mut tx) in (0..TASKS).zip(vec![tx.clone(); TASKS.into()]) {
        tasks.spawn(async move {
            let mut number = 0;
            while number < RECORDS {
                let record = [task, number].repeat(5000);
                tokio::select! {
                    biased;
                    result = tx.send_to(2, &record) => number += result.map(|()| 1).unwrap(),
                    () = yield_now() => {}
                }
            }
        });
    }
    receive_records(&mut rx, backlog).await;
    let mut expected = [0; TASKS as usize];
    while expected != [RECORDS; TASKS as usize] {
        tokio::select! {
            biased;
            (_, message) = next(&mut rx) => {
                let Message::Record(&[task, number, ..]) = message else { panic!("{message:?}") };
                assert_eq!(number, expected[usize::from(task)]);
                expected[usize::from(task)] += 1;
            }
            () = yield_now() => {}
        }
    }
    tasks.join_all().await;
    tx.flush().await.unwrap();
    assert_eq!(rx.drain_available().unwrap().len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_fan_out_leaves_the_nodes_that_lack_the_barrier() {
    let cluster = start_either(2);
    let [(mut tx, mut own)] = open_all(&cluster, "stage", options()).await;
    let (mut unsent, barrier) = (vec![2, 1], Barrier::new(5));

    // Node 2 has no peer yet, so the call is still waiting when the first barrier arrives.
    tokio::select! {
        result = tx.fan_out_barrier(&mut unsent, barrier) => panic!("{result:?}"),
        message = next(&mut own) => assert_eq!(message, (1, Message::Barrier(barrier))),
    }
    assert_eq!(unsent, [2]);

    let (_, mut rx) = Node::at(cluster.socket(2)).open("stage", options()).await.unwrap();
    tx.list(2).await.unwrap();
    tx.fan_out_barrier(&mut unsent, barrier).await.unwrap();
    tx.flush().await.unwrap();
    assert_eq!(Vec::from_iter(rx.drain_available().unwrap()), [(1, Message::Barrier(barrier))]);
    assert_eq!((unsent.len(), own.drain_available().unwrap().len()), (0, 0));
}

async fn leak(call: impl Future) {
    let mut call = Box::pin(call);
    assert_pending(call.as_mut()).await;
    mem::forget(call);
}

#[tokio::test(flavor = "multi_thread")]
async fn leaked_call_ends_with_the_next_call() {
    let cluster = start_either(2);
    let [(mut tx, _), (_, mut rx)] = open_all(&cluster, "stage", options()).await;
    leak(rx.recv()).await;
    assert_eq!(rx.drain_available().unwrap().len(), 0);
    leak(rx.recv()).await;
    leak(tx.list(3)).await;
    let backlog = fill_buffers(&mut tx, 2).await;
    let record = vec![1; 30_000];
    leak(tx.send_to(2, &record)).await;
    drop(record);

    let (flushed, ()) = tokio::join!(tx.flush(), receive_records(&mut rx, backlog));
    flushed.unwrap();
    assert_eq!(rx.drain_available().unwrap().len(), 0);
    leak(rx.recv()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn relay_through_two_stages_finishes() {
    let cluster = start_either(3);
    let [(mut source, _), (_, mut input), _] = open_all(&cluster, "first", options()).await;
    let [_, (mut output, _), (_, mut sink)] = open_all(&cluster, "second", options()).await;
    let relay = tokio::spawn(async move {
        for _ in 0..PLENTY {
            let (_, Message::Record(record)) = next(&mut input).await else { panic!() };
            output.send_to(3, record).await.unwrap();
        }
        output.flush().await.unwrap();
    });
    tokio::join!(send_records(&mut source, 2, PLENTY), receive_records(&mut sink, PLENTY));
    relay.await.unwrap();
}

/// Each peer sends on one stage, while the records for it pile up in the other. That ends only if Weft
/// knows that the blocked sender is also the one who should receive.
async fn cross_two_stages(mut tx: Sender, node: u64, mut rx: Receiver) {
    tx.fan_out_barrier(&mut vec![node], Barrier::new(1)).await.unwrap();
    next(&mut rx).await;
    send_records(&mut tx, node, PLENTY / 2).await;
    receive_records(&mut rx, PLENTY / 2).await;
    tx.flush().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn cycle_through_two_stages_finishes() {
    let cluster = start_either(2);
    let [(forth, _), (_, at_2)] = open_all(&cluster, "forth", options()).await;
    let [(_, at_1), (back, _)] = open_all(&cluster, "back", options()).await;
    let other = tokio::spawn(cross_two_stages(back, 1, at_2));
    cross_two_stages(forth, 2, at_1).await;
    other.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_sender_is_heard_again_after_a_resume() {
    let cluster = start_either(1);
    let [(mut tx, mut rx)] = open_all(&cluster, "stage", options().align(true)).await;
    tx.fan_out_barrier(&mut vec![1], Barrier::new(1)).await.unwrap();
    tx.send_to(1, b"after").await.unwrap();
    tx.flush().await.unwrap();
    assert_eq!(next(&mut rx).await, (1, Message::Barrier(Barrier::new(1))));
    {
        let mut after = pin!(next(&mut rx));
        assert_pending(after.as_mut()).await;
        tx.resume(1);
        assert_eq!(after.await, (1, Message::Record(b"after")));
    }
    tx.leave().await.unwrap();
    assert_eq!(rx.recv().await.unwrap(), None);
}

#[tokio::test]
async fn request_to_a_frozen_node_does_not_block_the_only_worker() {
    let cluster = Cluster::start(1);
    let node = Node::at(cluster.socket(1));

    cluster.freeze(1);
    let mut request = pin!(node.set("key", "value"));
    assert_pending(request.as_mut()).await;
    cluster.thaw(1);
    request.await.unwrap();
    assert_eq!(node.get(1, "key").await.unwrap().unwrap(), "value");
    node.delete("key").await.unwrap();
    assert_eq!(node.list("key").await.unwrap(), []);
    let error = node.register_peer(2, cluster.address(1, "shuffle").parse().unwrap()).await;
    assert!(error.unwrap_err().to_string().contains("the address of the local node"));
}

#[tokio::test]
async fn timeout_of_the_calls_does_not_limit_open() {
    let cluster = Cluster::start(1);
    let node = Node::at(cluster.socket(1));

    cluster.freeze(1);
    let mut opening = pin!(node.open("stage", Options::new().timeout(Duration::ZERO)));
    assert_pending(opening.as_mut()).await;
    cluster.thaw(1);
    let (_tx, mut rx) = opening.await.unwrap();
    assert_eq!(rx.recv().await.unwrap_err().kind(), ErrorKind::TimedOut);
    assert_eq!(node.open("stage", options()).await.unwrap_err().kind(), ErrorKind::AlreadyExists);
}

#[tokio::test]
async fn task_that_works_on_each_record_yields_as_early_as_with_a_channel() {
    let cluster = start_either(1);
    let [(mut tx, mut rx)] = open_all(&cluster, "stage", options()).await;
    for _ in 0..1000 {
        tx.send_to(1, b"job").await.unwrap();
    }
    tx.flush().await.unwrap();

    let other = tokio::spawn(async {});
    let mut records = 0;
    while !other.is_finished() {
        next(&mut rx).await;
        std::thread::sleep(Duration::from_micros(100));
        records += 1;
    }
    assert!(records <= 128 + 16, "the other task has waited for {records} records");
}

#[tokio::test(flavor = "multi_thread")]
async fn stage_can_be_opened_right_after_its_peer_was_dropped() {
    let cluster = start_either(1);
    for _ in 0..500 {
        Node::at(cluster.socket(1)).open("stage", options()).await.unwrap();
    }
}

#[test]
fn parts_can_be_dropped_in_every_order() {
    let cluster = start_either(1);
    for permutation in 0..24 {
        let (runtime, stage) = (runtime(), format!("stage-{permutation}"));
        let [(mut tx, mut rx)] = runtime.block_on(open_all(&cluster, &stage, options()));
        let clone = tx.clone();
        runtime.block_on(tx.send_to(1, b"record")).unwrap();
        let mut listing = Box::pin(async move { tx.list(2).await });
        let mut receiving = Box::pin(async move { while rx.recv().await.is_ok() {} });
        runtime.block_on(assert_pending(listing.as_mut()));
        runtime.block_on(assert_pending(receiving.as_mut()));

        let mut parts: Vec<Box<dyn Send>> =
            vec![Box::new(runtime), Box::new(clone), Box::new(listing), Box::new(receiving)];
        let mut choices = permutation;
        for count in (1..=parts.len()).rev() {
            drop(parts.remove(choices % count));
            choices /= count;
        }
        // The stage is free again only if the peer has been closed.
        weft::blocking::Node::at(cluster.socket(1)).open(&stage, options()).unwrap();
    }
}

#[test]
fn calls_fail_instead_of_waiting_after_the_runtime_has_shut_down() {
    let cluster = start_either(1);
    let (first, second) = (runtime(), runtime());
    let [(tx, mut rx)] = first.block_on(open_all(&cluster, "stage", Options::new()));
    let mut pending = Box::pin(rx.recv());
    second.block_on(assert_pending(pending.as_mut()));

    drop(first);
    for error in
        [second.block_on(pending).unwrap_err(), second.block_on(tx.clone().list(2)).unwrap_err()]
    {
        assert!(error.to_string().contains("has shut down"), "{error}");
    }
}

#[test]
fn waker_may_drop_a_sender() {
    struct Dropper(Mutex<Option<Sender>>, AtomicBool);

    impl Wake for Dropper {
        fn wake(self: Arc<Self>) {
            drop(self.0.lock().unwrap().take());
            self.1.store(true, Relaxed);
        }
    }

    let (cluster, runtime) = (start_either(1), runtime());
    let [(mut tx, mut rx)] = runtime.block_on(open_all(&cluster, "stage", options()));
    let dropper = Arc::new(Dropper(Mutex::new(Some(tx.clone())), AtomicBool::new(false)));
    let waker = Waker::from(dropper.clone());
    let mut message = pin!(next(&mut rx));
    assert!(message.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());

    runtime.block_on(tx.send_to(1, b"wake")).unwrap();
    eventually(|| dropper.1.load(Relaxed).then_some(()));
    assert_eq!(runtime.block_on(message), (1, Message::Record(b"wake")));
}

#[tokio::test]
async fn tasks_share_a_sender_and_keep_their_order() {
    const TASKS: u8 = 4;
    const RECORDS: u8 = 100;

    let cluster = start_either(1);
    let (tx, mut rx) = Node::at(cluster.socket(1)).open("stage", options()).await.unwrap();
    let tx = std::sync::Arc::new(tx.into_shared());
    let mut producers = tokio::task::JoinSet::new();
    for task in 0..TASKS {
        let tx = tx.clone();
        producers.spawn(async move {
            for number in 0..RECORDS {
                // The records are large enough to make the sends wait.
                tx.send_to(tx.id(), &[task, number].repeat(32 << 10)).await.unwrap();
            }
            tx.send_barrier(&tx.list(1).await.unwrap(), Barrier::new(task.into())).await.unwrap();
        });
    }

    let (mut counts, mut barriers) = ([0; TASKS as usize], 0);
    while barriers < TASKS {
        match rx.recv().await.unwrap().unwrap().1 {
            Message::Record(&[task, number, ..]) => {
                assert_eq!(number, counts[usize::from(task)]);
                counts[usize::from(task)] += 1;
            }
            Message::Barrier(barrier) => {
                assert_eq!(counts[barrier.checkpoint as usize], RECORDS);
                barriers += 1;
            }
            other => panic!("{other:?}"),
        }
    }
    producers.join_all().await;
    tx.flush().await.unwrap();
}

#[tokio::test]
async fn watch_survives_a_cancelled_call() {
    let cluster = start_either(1);
    let node = Node::at(cluster.socket(1));
    let mut watch = node.watch("colour").await.unwrap();
    assert!(tokio::time::timeout(Duration::from_millis(20), watch.recv()).await.is_err());

    let waiting = tokio::spawn(async move { watch.recv().await.unwrap().value });
    node.set("colour", "madder").await.unwrap();
    assert_eq!(waiting.await.unwrap().as_deref(), Some("madder"));

    let mut refused = node.watch(&"x".repeat(900_000)).await.unwrap();
    assert!(refused.recv().await.unwrap_err().to_string().contains("prefix"));
    assert!(node.health().await.unwrap().is_alone);
    assert!(node.metrics().await.unwrap().contains("weft_node_healthy"));
}

#[cfg(feature = "embedded")]
#[tokio::test]
async fn reason_for_a_stop_is_known_when_a_watch_ends() {
    let node = Node::start(weft::Settings::loopback().set("log.level", "error")).await.unwrap();
    let mut members = node.watch_members().await.unwrap();
    let mut latest = members.recv().await.unwrap();
    assert!(node.stop_reason().is_none());

    let mut leave = std::process::Command::new("weft");
    leave.args(["leave", "-S"]).arg(node.socket()).stdout(std::process::Stdio::null());
    let mut leave = leave.spawn().unwrap();
    let error = loop {
        match members.recv().await {
            Ok(member) => latest = member,
            Err(error) => break error,
        }
    };
    assert_eq!(latest.state, weft::MemberState::Left);
    for error in [error, node.stop_reason().unwrap()] {
        assert_eq!(error.kind(), ErrorKind::NotConnected);
        assert_eq!(error.to_string(), "the node has left its cluster");
    }
    assert!(leave.wait().unwrap().success());
}
