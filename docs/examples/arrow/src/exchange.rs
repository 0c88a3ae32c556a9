//! An exchange operator, which partitions Arrow batches by key among peers, and aligns barriers.
//!
//! Each pair of peers shares one Arrow IPC stream, and each record is one batch of that stream.
//! Partitioning gathers the rows into new columns, and nothing in the program or its node copies
//! them again, unless a partition is smaller than 16 KiB. The sender lends the columns to its node,
//! and the receiver's columns point into the record that has arrived.
//!
//! Weft would copy a record that a peer sends to itself. A peer's own partition therefore goes
//! through a channel, and an empty record holds its place among the barriers.
//!
//! Any error ends the exchange, because Weft does not resend what a crash has lost. An engine then
//! returns to its latest checkpoint, and opens the exchange again.

use std::collections::BTreeMap;
use std::fmt::NumBuffer;
use std::io;

use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_array::{Int64Array, RecordBatch, UInt64Array};
use arrow_buffer::Buffer;
use arrow_ipc::{reader::StreamDecoder, writer::StreamEncoder};
use arrow_schema::{ArrowError, Schema};
use arrow_select::take::take_record_batch;
use bytes::Bytes;
use tokio::sync::mpsc;
use weft::tokio::{Node, Receiver, Sender};
use weft::{Barrier, Options, OwnedMessage, Record};

pub type Result<T> = std::result::Result<T, ArrowError>;

/// How many batches a peer can send to itself before it has to wait.
const OWN_BATCHES_MAX: usize = 16;

/// Opens this node's end of an exchange among `size` peers, and waits for the others. Drive the two
/// halves concurrently, because a send waits while its receiver is too far behind.
pub async fn open(
    node: &Node,
    stage: &str,
    size: usize,
    schema: &Schema,
) -> Result<(Output, Input)> {
    let (mut tx, rx) = node.open(stage, Options::new().align(true)).await?;
    let nodes = tx.list(size).await?;
    if nodes.len() != size {
        return Err(failure(format!("{stage} needs {size} peers, but has the nodes {nodes:?}")));
    }

    let (mut encoders, mut decoders) = (BTreeMap::new(), BTreeMap::new());
    for &other in nodes.iter().filter(|&&node| node != tx.id()) {
        encoders.insert(other, StreamEncoder::try_new(schema)?);
        // Without this option, the decoder would silently copy a column that is not aligned.
        decoders.insert(other, StreamDecoder::new().with_require_alignment(true));
    }
    let (own_tx, own_rx) = mpsc::channel(OWN_BATCHES_MAX);
    let input =
        Input { tx: tx.clone(), rx, nodes: nodes.clone(), decoders, own_rx, barriers: vec![] };
    Ok((Output { tx, nodes, encoders, own_tx }, input))
}

/// The half of an exchange that sends. Do not use it again after an error or a cancelled call.
pub struct Output {
    tx: Sender,
    nodes: Vec<u64>,
    encoders: BTreeMap<u64, StreamEncoder>,
    own_tx: mpsc::Sender<RecordBatch>,
}

impl Output {
    /// Sends each row to the owner of its value in the column `key`, which must have the type
    /// `Int64`. The rows for one peer must fit into a record of 16 MiB.
    pub async fn send(&mut self, batch: &RecordBatch, key: &str) -> Result<()> {
        let keys = batch.column_by_name(key).and_then(|keys| keys.as_primitive_opt::<Int64Type>());
        let keys = keys.ok_or_else(|| failure(format!("the batch has no Int64 column {key}")))?;
        for (node, rows) in rows_by_owner(keys, &self.nodes) {
            let partition = take_record_batch(batch, &UInt64Array::from(rows))?;
            self.send_partition(node, partition).await?;
        }
        Ok(())
    }

    /// Marks a checkpoint after the batches that have been sent. This does not wait for the other
    /// peers, and later batches belong to the next checkpoint.
    pub async fn send_barrier(&mut self, checkpoint: u64) -> Result<()> {
        Ok(self.tx.send_barrier(&self.nodes, Barrier::new(checkpoint)).await?)
    }

    /// Waits until everything has arrived. Call this last, or the other peers are told of a loss.
    pub async fn finish(mut self) -> Result<()> {
        Ok(self.tx.flush().await?)
    }

    async fn send_partition(&mut self, node: u64, partition: RecordBatch) -> Result<()> {
        if let Some(encoder) = self.encoders.get_mut(&node) {
            // The encoder returns the columns' own buffers, which Weft drops when it has sent them.
            return Ok(self.tx.send_owned(node, encoder.encode(&partition)?).await?);
        }
        self.own_tx.send(partition).await.map_err(|_| failure("the input has been dropped"))?;
        Ok(self.tx.send_to(node, &[]).await?)
    }
}

/// An integer is the same key as its decimal text, and a null is the empty key. Peers in C and
/// Python follow the same rule, so they choose the same owners.
fn rows_by_owner(keys: &Int64Array, nodes: &[u64]) -> BTreeMap<u64, Vec<u64>> {
    let mut rows = BTreeMap::<u64, Vec<u64>>::new();
    let mut digits = NumBuffer::new();
    for (row, key) in (0..).zip(keys) {
        let text = key.map_or("", |key| key.format_into(&mut digits));
        let owner = weft::owner(nodes, text.as_bytes()).expect("the list contains this peer");
        rows.entry(owner).or_default().push(row);
    }
    rows
}

pub enum Event {
    /// Rows whose keys this peer owns. The program may keep the batch for as long as it likes.
    Batch(RecordBatch),
    /// All batches before the barriers of this checkpoint have been returned, and no later one has.
    Checkpoint(u64),
}

/// The half of an exchange that receives.
pub struct Input {
    tx: Sender,
    rx: Receiver,
    nodes: Vec<u64>,
    decoders: BTreeMap<u64, StreamDecoder>,
    own_rx: mpsc::Receiver<RecordBatch>,
    /// The barriers of the current checkpoint. Weft has paused their senders.
    barriers: Vec<Barrier>,
}

impl Input {
    /// Waits for the next event. Cancelling this call loses nothing.
    pub async fn next(&mut self) -> Result<Event> {
        loop {
            match self.rx.recv_owned().await? {
                Some((from, _)) if !self.nodes.contains(&from) => {
                    return Err(failure(format!("node {from} is not part of this exchange")));
                }
                Some((from, OwnedMessage::Record(record))) => {
                    return self.batch_of(from, record).map(Event::Batch);
                }
                Some((_, OwnedMessage::Barrier(barrier))) => {
                    self.barriers.push(barrier);
                    if self.barriers.len() == self.nodes.len() {
                        return self.end_alignment().map(Event::Checkpoint);
                    }
                }
                other => return Err(failure(format!("a peer has failed: {other:?}"))),
            }
        }
    }

    fn batch_of(&mut self, from: u64, record: Record) -> Result<RecordBatch> {
        let batch = match self.decoders.get_mut(&from) {
            Some(decoder) => decoder.decode(&mut Buffer::from(Bytes::from_owner(record)))?,
            None => self.own_rx.try_recv().ok(),
        };
        batch.ok_or_else(|| failure(format!("node {from} has sent a record without a batch")))
    }

    /// The senders can resume at once, because the program takes its snapshot before it receives.
    fn end_alignment(&mut self) -> Result<u64> {
        let first = self.barriers[0];
        if self.barriers.iter().any(|&barrier| barrier != first) {
            return Err(failure(format!("the peers' barriers differ: {:?}", self.barriers)));
        }
        self.barriers.clear();
        self.tx.resume_all();
        Ok(first.checkpoint)
    }
}

fn failure(text: impl Into<String>) -> ArrowError {
    io::Error::other(text.into()).into()
}
