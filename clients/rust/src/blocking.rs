//! The interface for threads, whose calls block.
//!
//! ```
//! use weft::{blocking::Node, Message, Options};
//!
//! # include!(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/cluster.rs"));
//! # fn main() -> std::io::Result<()> {
//! # let _cluster = Cluster::start_as_default();
//! let (tx, mut rx) = Node::new().open("greetings", Options::new())?;
//! tx.send_to(tx.id(), b"hello")?;
//! assert_eq!(rx.recv()?, Some((tx.id(), Message::Record(b"hello"))));
//! tx.flush()?;
//! # Ok(()) }
//! ```

use std::io::{self, IoSlice};
use std::sync::Arc;

use crate::loans::Offer;
pub use crate::monitor::Watch;
use crate::peers::{Handle, Inbox, finished};
pub use crate::request::Node;
use crate::{Barrier, Message, Options, OwnedMessage};

impl Node {
    /// Makes this program the node's peer in `stage`, whose name has the characters `A-Za-z0-9._-`.
    ///
    /// This fails with [`AlreadyExists`](io::ErrorKind::AlreadyExists) if the stage already has a
    /// reader on this node. The peer is closed when its receiver and all its senders have been
    /// dropped.
    pub fn open(&self, stage: &str, options: Options) -> io::Result<(Sender, Receiver)> {
        let (handle, inbox) = Handle::open(self.path()?, stage, options)?;
        handle.caller().set_timeout(options.open_timeout_ms());
        let id = finished(handle.caller().id())?;
        handle.caller().set_timeout(options.timeout_ms);
        let sender = Sender { handle: handle.clone(), id };
        Ok((sender, Receiver { handle, inbox }))
    }

    /// Works like [`open`](Node::open) for a program that only sends. It is in no list of peers,
    /// not even its own, and nobody can send to it.
    pub fn open_sender(&self, stage: &str, options: Options) -> io::Result<Sender> {
        Ok(self.open(stage, options.send_only())?.0)
    }
}

/// The half of a peer that does everything but receive. Threads can share it or clone it.
#[derive(Clone, Debug)]
pub struct Sender {
    handle: Arc<Handle>,
    id: u64,
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.handle.note_panic();
    }
}

impl Sender {
    /// Returns the id of the local node, which is this peer's address.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Waits until the stage has at least `wait` peers, including this one, and returns the ids of
    /// all its peers in ascending order.
    pub fn list(&self, wait: usize) -> io::Result<Vec<u64>> {
        finished(self.handle.caller().list(wait))
    }

    /// Sends a copy of a record of up to 16 MiB to a peer, which may be this one.
    ///
    /// Success means that the record is buffered, and will be transmitted within 2 ms. After an
    /// error, nothing was sent. The call waits while that peer is too far behind. It waits three
    /// seconds for an absent peer, and then fails with [`NotFound`](io::ErrorKind::NotFound).
    #[inline]
    pub fn send_to(&self, node: u64, record: &[u8]) -> io::Result<()> {
        finished(self.handle.caller().send_to(node, record))
    }

    /// Works like [`send_to`](Sender::send_to), for one record that consists of these parts. It
    /// saves you the copy that would join them.
    #[inline]
    pub fn send_vectored(&self, node: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        finished(self.handle.caller().send_vectored(node, parts))
    }

    /// Works like [`send_vectored`](Sender::send_vectored), but takes the owners of the parts, such
    /// as `Vec<u8>`, `Bytes` or Arrow's `Buffer`. An embedded node sends a record of 16 KiB or more
    /// to another node without copying it, unless its parts are smaller than 1 KiB on average.
    ///
    /// The owners are dropped when the record has been copied or the receiving node has stored it,
    /// and at the latest before a successful flush or the close of the peer returns. After an
    /// error, they are dropped at once, so keep clones if you want to try again.
    ///
    /// Their destructors run in any call of this peer or on a background thread, and never under a
    /// lock of Weft. They should not wait. If one panics, only the panic hook reports it.
    ///
    /// ```
    /// use weft::{blocking::Node, Options, OwnedMessage};
    ///
    /// # include!(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/cluster.rs"));
    /// # fn main() -> std::io::Result<()> {
    /// # let _cluster = Cluster::start_as_default();
    /// let (tx, mut rx) = Node::new().open("columns", Options::new())?;
    /// tx.send_owned(tx.id(), vec![vec![1; 64], vec![2; 65_536]])?;
    /// let Some((_, OwnedMessage::Record(record))) = rx.recv_owned()? else { panic!() };
    /// tx.flush()?;
    /// drop((tx, rx));
    /// assert_eq!(record[63..65], [1, 2]);
    /// # Ok(()) }
    /// ```
    pub fn send_owned<B>(&self, node: u64, parts: Vec<B>) -> io::Result<()>
    where
        B: AsRef<[u8]> + Send + 'static,
    {
        let mut offer = Offer::new(parts, &self.handle.ledger)?;
        finished(self.handle.caller().send_owned(node, &mut offer))
    }

    /// Sends a barrier to each of the nodes, after the records that were sent to that node.
    ///
    /// After an error, only some of them may have been sent the barrier. If you want to try again,
    /// use [`fan_out_barrier`](Sender::fan_out_barrier).
    pub fn send_barrier(&self, nodes: &[u64], barrier: Barrier) -> io::Result<()> {
        self.fan_out_barrier(&mut nodes.to_vec(), barrier)
    }

    /// Sends a barrier to each node in `unsent`, and keeps track of which have been sent it.
    ///
    /// **Each node is removed from `unsent` when its barrier has been sent**, so pass a copy of
    /// your list. After an error, `unsent` contains the nodes that still lack the barrier.
    pub fn fan_out_barrier(&self, unsent: &mut Vec<u64>, barrier: Barrier) -> io::Result<()> {
        let nodes = unsent.clone();
        finished(self.handle.caller().fan_out_barrier(&nodes, barrier, unsent))
    }

    /// Transmits the buffered records now, instead of up to 2 ms later. This does not wait.
    ///
    /// Requests rarely need this, because a record is transmitted at once if its stream was idle,
    /// or if the program alternates between sending and receiving.
    pub fn push(&self) {
        self.handle.caller().push();
    }

    /// Waits until all messages that were sent before this call have reached their peers.
    ///
    /// This fails with [`ConnectionReset`](io::ErrorKind::ConnectionReset) if a message may have
    /// been lost. Each *thread* that has sent is told of a loss once, whichever clone it uses. The
    /// next send to each peer opens a new stream, so do not flush after every record.
    pub fn flush(&self) -> io::Result<()> {
        finished(self.handle.caller().flush())?;
        self.handle.ledger.wait_until_settled();
        Ok(())
    }

    /// Ends the pause of one sender that [alignment](Options::align) has paused.
    pub fn resume(&self, node: u64) {
        self.handle.caller().resume(node);
    }

    /// Ends the pauses of all senders.
    pub fn resume_all(&self) {
        self.resume(0);
    }

    /// Removes this peer from the list, and asks its senders to finish. It can still send to
    /// others. Then receive until the result is `None`, and flush, so that no message is lost.
    pub fn leave(&self) -> io::Result<()> {
        finished(self.handle.caller().leave())
    }

    /// Gives up the exchange on purpose, as a query does that has enough rows. The other peers get
    /// [`Message::Lost`] and [`Message::Reset`] as after a crash, but the nodes report neither a
    /// crash nor lost messages. Waiting and later calls of all clones and of the receiver fail,
    /// except that the receiver first returns the rest of an unfinished `drain_available`.
    pub fn abandon(&self) {
        self.handle.caller().abandon();
    }
}

/// The half of a peer that receives.
///
/// If it is dropped while a sender is kept, the peer leaves about a second later, so that sends to
/// it fail instead of waiting forever. A peer that has never tried to receive stays in the list
/// until a message is sent to it, so open a program that only sends with [`Node::open_sender`].
/// The senders of unread records get [`Message::Reset`], and the flush of any later record fails.
#[derive(Debug)]
pub struct Receiver {
    handle: Arc<Handle>,
    inbox: Inbox,
}

impl Receiver {
    /// Waits for the next message, and returns it with the id of the node that it concerns.
    ///
    /// The result is `None` only after [`Sender::leave`], when the last message has been read.
    #[inline]
    pub fn recv(&mut self) -> io::Result<Option<(u64, Message<'_>)>> {
        finished(self.inbox.recv(self.handle.caller()))?;
        Ok(self.inbox.unread().next())
    }

    /// Works like [`recv`](Receiver::recv), but returns a message that the program owns. An
    /// embedded node hands over a large [`Record`](crate::Record) without copying it.
    #[inline]
    pub fn recv_owned(&mut self) -> io::Result<Option<(u64, OwnedMessage)>> {
        finished(self.inbox.recv_owned(self.handle.caller()))
    }

    /// Returns up to 256 messages that have already arrived, and does not wait.
    ///
    /// Messages that you do not take from the iterator are returned by the next call. With
    /// [alignment](Options::align), only the last message can be other than a record.
    pub fn drain_available(
        &mut self,
    ) -> io::Result<impl ExactSizeIterator<Item = (u64, Message<'_>)>> {
        finished(self.inbox.drain(self.handle.caller()))?;
        Ok(self.inbox.unread())
    }
}
