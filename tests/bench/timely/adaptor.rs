//! A transport for timely-dataflow on Weft's peers, with one stage for the whole job.
//!
//! timely accepts a foreign transport only as a byte stream for each other process, and starts a
//! thread to write each stream and a thread to read it. Weft has one receiver for all senders.
//! Sorting its records back into separate streams would cost another thread and another copy, but
//! timely does not need that: each of its messages has a header that names the target workers, and
//! any reading thread delivers any message. So the first stream carries the messages of all
//! senders, and the other streams end at once.
//!
//! ```text
//! workers ─┬─► writing thread ─► send_to(node 2) ─┐
//!          └─► writing thread ─► send_to(node 3) ─┴─► Weft ─► recv ─► reading thread ─► workers
//! ```
//!
//! The messages of different senders must not be mixed up in that stream. A record therefore
//! contains either whole messages or one fragment of a large message, which the receiver holds back
//! until it is complete. A barrier tells the receiver that its sender has finished.
//!
//! The nodes resume a broken connection without losing a record. If Weft does report a loss, the
//! stream returns an error, and timely panics as it does when its own TCP fails.

use std::collections::{HashMap, VecDeque};
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{iter, mem, thread};

use timely::WorkerConfig;
use timely::communication::allocator::zero_copy::initialize::initialize_networking_from_sockets;
use timely::communication::allocator::zero_copy::stream::Stream;
use timely::communication::allocator::{AllocatorBuilder, ProcessBuilder};
use timely::communication::networking::MessageHeader;
use timely::communication::{Hooks, WorkerGuards};
use timely::worker::Worker;
use weft::blocking::{Node, Receiver, Sender};
use weft::{Barrier, Message, Options};

/// Larger records are no faster, and more of their bytes would overflow timely's buffers of 1 MiB.
const RECORD_BYTES_MAX: usize = 128 << 10;

/// A smaller message is probably a report of progress, for which other workers are waiting.
const BULK_MESSAGE_BYTES_MIN: usize = 1 << 10;

/// After so much uninterrupted bulk data, the writing thread pauses whenever it has caught up.
/// Jobs with shorter rounds never reach this amount, and so are not delayed.
const BULK_BYTES_BEFORE_PAUSE: usize = 64 << 10;
const PAUSE: Duration = Duration::from_millis(1);

/// timely ends a stream with a header that consists of zeros.
const END_OF_STREAM: [u8; 48] = [0; 48];

/// Works like `timely::execute`, in one of `processes` processes that open the same stage on
/// different nodes. Waits for the others, and numbers the processes in the order of their nodes.
pub fn execute<T: Send + 'static>(
    node: &Node,
    stage: &str,
    processes: usize,
    workers: usize,
    work: impl Fn(&mut Worker) -> T + Send + Sync + 'static,
) -> io::Result<WorkerGuards<T>> {
    let (sender, receiver) = node.open(stage, Options::new())?;
    let own_node = sender.id();
    let nodes = sender.list(processes)?;
    let index = match nodes.binary_search(&own_node) {
        Ok(index) if nodes.len() == processes => index,
        _ => {
            return Err(io::Error::other(format!(
                "the job needs {processes} processes, but {stage} is open on the nodes {nodes:?}"
            )));
        }
    };

    let others = nodes.iter().copied().filter(|&node| node != own_node);
    let mut inbox = Some(Inbox::new(receiver, others.clone()));
    let mut links: Vec<_> =
        others.map(|node| Some(Link::new(&sender, node, inbox.take()))).collect();
    links.insert(index, None);

    let hooks = Hooks::default();
    let local = ProcessBuilder::new_typed_vector(workers, hooks.refill.clone(), None);
    let (builders, threads) =
        initialize_networking_from_sockets(local, links, index, workers, hooks)?;
    let builders = builders.into_iter().map(AllocatorBuilder::Tcp).collect();
    // When the workers have finished, timely drops these two in order.
    let guards = Box::new((threads, FinalFlush(sender)));
    timely::execute::execute_from(builders, guards, WorkerConfig::default(), work)
        .map_err(io::Error::other)
}

/// Flushes before the handle is closed, so that no other process is told of a loss.
struct FinalFlush(Sender);

impl Drop for FinalFlush {
    fn drop(&mut self) {
        self.0.flush().expect("the last messages of the job were not delivered");
    }
}

/// What timely takes for its connection to the process on `node`.
#[derive(Clone)]
struct Link {
    sender: Sender,
    node: u64,
    /// The bytes that have been written since the last small message.
    bulk_bytes: usize,
    /// Only the reading thread takes this lock, which exists because timely clones its streams.
    input: Arc<Mutex<dyn Read + Send>>,
}

impl Link {
    fn new(sender: &Sender, node: u64, inbox: Option<Inbox>) -> Self {
        let end = &END_OF_STREAM[..];
        let input: Arc<Mutex<dyn Read + Send>> = match inbox {
            Some(inbox) => Arc::new(Mutex::new(inbox.chain(end))),
            None => Arc::new(Mutex::new(end)),
        };
        Self { sender: sender.clone(), node, bulk_bytes: 0, input }
    }

    /// Sends whole messages that fit into one record, or a single larger message in fragments.
    fn send(&self, messages: &[u8]) -> io::Result<()> {
        messages
            .chunks(RECORD_BYTES_MAX)
            .try_for_each(|record| self.sender.send_to(self.node, record))
    }
}

impl Read for Link {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.input.lock().unwrap().read(buffer)
    }
}

impl Write for Link {
    /// timely writes only whole messages, provided that each write accepts all of its bytes.
    fn write(&mut self, messages: &[u8]) -> io::Result<usize> {
        if messages == END_OF_STREAM {
            // The receiver's stream must not end before all of its senders have finished.
            self.sender.fan_out_barrier(&mut vec![self.node], Barrier::default())?;
            return Ok(messages.len());
        }
        let (mut start, mut end) = (0, 0);
        for size in message_sizes(messages) {
            if end - start + size > RECORD_BYTES_MAX {
                self.send(&messages[start..end])?;
                start = end;
            }
            end += size;
            self.bulk_bytes += size;
            if size < BULK_MESSAGE_BYTES_MIN {
                self.bulk_bytes = 0;
            }
        }
        assert_eq!(end, messages.len(), "timely has written a part of a message");
        self.send(&messages[start..])?;
        Ok(messages.len())
    }

    /// timely has nothing more to send for now, so Weft should not wait for further records.
    ///
    /// A busy worker would wake this thread again for its next message of 8 KiB, which would in
    /// turn wake two nodes and a reading thread. During the pause, its messages accumulate into
    /// records that are large enough for the nodes to pass them on without a copy.
    fn flush(&mut self) -> io::Result<()> {
        self.sender.push();
        if self.bulk_bytes >= BULK_BYTES_BEFORE_PAUSE {
            thread::sleep(PAUSE);
        }
        Ok(())
    }
}

impl Stream for Link {
    fn try_clone(&self) -> io::Result<Self> {
        Ok(self.clone())
    }

    fn set_nonblocking(&self, nonblocking: bool) -> io::Result<()> {
        assert!(!nonblocking, "timely uses only blocking streams");
        Ok(())
    }

    fn shutdown(&self, _: Shutdown) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the sizes of the whole messages at the beginning of `bytes`, including their headers.
fn message_sizes(mut bytes: &[u8]) -> impl Iterator<Item = usize> + '_ {
    iter::from_fn(move || {
        let size = MessageHeader::try_read(bytes)?.required_bytes();
        bytes = &bytes[size..];
        Some(size)
    })
}

fn begins_with_whole_message(bytes: &[u8]) -> bool {
    MessageHeader::try_read(bytes).is_some()
}

/// The messages of all other processes as one stream, which ends when all of them have finished.
struct Inbox {
    receiver: Receiver,
    /// For each process that has not finished, the fragments of its incomplete message.
    fragments: HashMap<u64, Vec<u8>>,
    /// Bytes that did not fit into timely's buffer, and must be read before the next record.
    overflow: VecDeque<u8>,
}

impl Inbox {
    fn new(receiver: Receiver, nodes: impl Iterator<Item = u64>) -> Self {
        let fragments = nodes.map(|node| (node, Vec::new())).collect();
        Self { receiver, fragments, overflow: VecDeque::new() }
    }
}

impl Read for Inbox {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.overflow.is_empty() && !self.fragments.is_empty() {
            let (node, message) = self.receiver.recv()?.expect("this peer never leaves");
            let Some(fragments) = self.fragments.get_mut(&node) else {
                continue; // This job expects nothing more from that node.
            };
            match message {
                // The usual case: one copy, from Weft's memory into the buffer that workers read.
                Message::Record(mut record)
                    if fragments.is_empty() && begins_with_whole_message(record) =>
                {
                    let size = record.read(buffer)?;
                    self.overflow.extend(record);
                    return Ok(size);
                }
                Message::Record(fragment) => {
                    fragments.extend(fragment);
                    if begins_with_whole_message(fragments) {
                        self.overflow = mem::take(fragments).into();
                    }
                }
                Message::Barrier(_) => {
                    self.fragments.remove(&node);
                }
                Message::Lost(reason) | Message::Reset(reason) => {
                    return Err(io::Error::other(format!("node {node}: {reason}")));
                }
                _ => {}
            }
        }
        self.overflow.read(buffer)
    }
}
