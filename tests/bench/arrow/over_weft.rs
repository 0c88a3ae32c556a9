//! An embedded Weft node. Each record is one piece of an Arrow IPC stream.

use std::collections::BTreeMap;
use std::path;

use arrow_array::RecordBatch;
use arrow_buffer::Buffer;
use arrow_ipc::{reader::StreamDecoder, writer::StreamEncoder};
use bytes::Bytes;
use tokio::sync::mpsc;
use weft::tokio::{Node, Receiver, Sender};
use weft::{Options, OwnedMessage, Settings};

use crate::Wiring;

pub async fn start(Wiring { id, outgoing, incoming, .. }: Wiring) {
    let socket = path::absolute(format!("{}/socket", id - 1)).unwrap();
    let settings = Settings::new().set("node.socket", socket.display());
    let node = Box::leak(Box::new(Node::start(settings).await.unwrap()));
    let (mut tx, rx) = node.open("batches", Options::new()).await.unwrap();
    assert_eq!(tx.id(), id);
    tx.list(outgoing.len() + 1).await.unwrap();

    for (peer, batches) in outgoing {
        tokio::spawn(send(tx.clone(), peer, batches));
    }
    tokio::spawn(receive(rx, incoming));
}

async fn send(mut tx: Sender, peer: u64, mut batches: mpsc::Receiver<RecordBatch>) {
    let mut encoder = None;
    while let Some(batch) = batches.recv().await {
        let new = || StreamEncoder::try_new(&batch.schema()).unwrap();
        let buffers = encoder.get_or_insert_with(new).encode(&batch).unwrap();
        tx.send_owned(peer, buffers).await.unwrap();
    }
}

async fn receive(mut rx: Receiver, incoming: mpsc::Sender<(u64, RecordBatch)>) {
    let mut decoders = BTreeMap::<u64, StreamDecoder>::new();
    loop {
        let (from, mut buffer) = match rx.recv_owned().await.unwrap() {
            Some((from, OwnedMessage::Record(record))) => {
                (from, Buffer::from(Bytes::from_owner(record)))
            }
            other => panic!("unexpected message: {other:?}"),
        };
        let batch = decoders.entry(from).or_default().decode(&mut buffer).unwrap().unwrap();
        incoming.send((from, batch)).await.unwrap();
    }
}
