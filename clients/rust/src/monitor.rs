//! What a program can observe of its node: members, health, metrics and changes.

use std::ffi::{CString, c_int};
use std::io::{self, ErrorKind};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::ptr;
use std::time::Duration;

use crate::request::{Node, Request, copy_text};
use crate::{milliseconds, sys};

/// A member of the cluster, as the local node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The node's id, or 0 for a gossip member that is not a Weft node.
    pub id: u64,
    /// The node's name, which is empty if it has not announced one.
    pub name: String,
    /// The state that the node has last announced. A dead node usually stays `Active`.
    pub state: MemberState,
    /// The address at which the node accepts records.
    pub address: Option<SocketAddr>,
    /// Whether the local node's failure detector considers the member alive.
    pub is_live: bool,
    /// Whether the member is the local node.
    pub is_self: bool,
}

/// The state of a [`Member`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum MemberState {
    /// The node has started, and is still meeting the other members.
    Joining,
    /// The node is a full member.
    Active,
    /// The node is stopping, and refuses new work.
    Draining,
    /// The node has left the cluster on purpose.
    Left,
    /// The node's release is too old for this cluster.
    Refused,
    /// The member has announced no state that this crate knows.
    Unknown,
}

/// The result of the check that `weft health` and `/readyz` perform.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// Whether the node is active, and is neither refused by other nodes nor unreachable for them.
    pub is_healthy: bool,
    /// Whether no other node is live, which does not make this node unhealthy.
    pub is_alone: bool,
    /// Describes the node's condition.
    pub reason: String,
}

/// The current value of a watched KV entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The id of the node that owns the entry.
    pub node: u64,
    /// The entry's name.
    pub key: String,
    /// `None` if the entry was deleted or has expired, or if its node is gone.
    pub value: Option<String>,
}

impl Node {
    /// Returns the members of the cluster in the order of their ids, including the dead ones.
    pub fn members(&self) -> io::Result<Vec<Member>> {
        self.with_request(|request| {
            // SAFETY: The node is open.
            request.check(unsafe { sys::weft_node_list_members(request.as_ptr(), 0) })?;
            std::iter::from_fn(|| next_member(request).transpose()).collect()
        })
    }

    /// Checks the node's health. An unhealthy node is a result, and a stopped node is an error.
    pub fn health(&self) -> io::Result<Health> {
        self.check_health(None)
    }

    /// Works like [`health`](Node::health), but also requires that the node's peer has worked in
    /// `stage` for ten seconds, as `weft health STAGE` does.
    pub fn stage_health(&self, stage: &str) -> io::Result<Health> {
        self.check_health(Some(CString::new(stage)?))
    }

    /// Returns the node's metrics in Prometheus's text format.
    pub fn metrics(&self) -> io::Result<String> {
        self.with_request(|request| {
            let mut text = ptr::null();
            // SAFETY: The node is open, and `text` is writable.
            request.check(unsafe { sys::weft_node_metrics(request.as_ptr(), &mut text) })?;
            // SAFETY: The text is a C string until the next call.
            Ok(unsafe { copy_text(text) }.unwrap_or_default())
        })
    }

    /// Watches the members. Each is returned now, and again after each change. A member may also
    /// be repeated without a visible change.
    pub fn watch_members(&self) -> io::Result<Watch<Member>> {
        // SAFETY: `start` passes an open node.
        Watch::start(self, |node| unsafe { sys::weft_node_watch_members(node) }, next_member)
    }

    /// Watches the KV entries of all live nodes whose keys begin with `prefix`. Each is returned
    /// now, and again after each change.
    pub fn watch(&self, prefix: &str) -> io::Result<Watch<Change>> {
        let prefix = CString::new(prefix)?;
        // SAFETY: `start` passes an open node, and `prefix` is a C string.
        Watch::start(self, |node| unsafe { sys::weft_node_watch(node, prefix.as_ptr()) }, next_key)
    }

    fn check_health(&self, stage: Option<CString>) -> io::Result<Health> {
        let stage = stage.as_ref().map_or(ptr::null(), |name| name.as_ptr());
        self.with_request(|request| {
            let (node, mut found) = (request.as_ptr(), MaybeUninit::uninit());
            // SAFETY: The node is open, `stage` is null or a C string, and `found` is writable.
            request.check(unsafe { sys::weft_node_health(node, stage, found.as_mut_ptr()) })?;
            // SAFETY: The call always writes the result.
            let found = unsafe { found.assume_init() };
            Ok(Health {
                is_healthy: found.is_healthy != 0,
                is_alone: found.is_alone != 0,
                // SAFETY: The reason is a C string until the next call.
                reason: unsafe { copy_text(found.reason) }.unwrap_or_default(),
            })
        })
    }
}

/// Reads the next row of a list or watch, or `None` after the last.
type Reader<T> = fn(&mut Request) -> io::Result<Option<T>>;

/// The changes of members or of KV entries. Dropping the watch ends it.
///
/// If the node stops, the watch fails for good with [`NotConnected`](ErrorKind::NotConnected). The
/// error of a watch of members then says whether the node has left its cluster.
#[derive(Debug)]
pub struct Watch<T> {
    request: Request,
    read: Reader<T>,
}

impl<T> Watch<T> {
    /// Waits for the next change.
    pub fn recv(&mut self) -> io::Result<T> {
        self.recv_within(-1)
    }

    /// Works like [`recv`](Watch::recv), but fails with [`TimedOut`](ErrorKind::TimedOut) after
    /// this time. The call can then be repeated.
    pub fn recv_timeout(&mut self, timeout: Duration) -> io::Result<T> {
        self.recv_within(milliseconds(timeout))
    }

    /// With a timeout of 0, the library keeps the request's descriptor open until the drop.
    fn start(
        node: &Node,
        begin: impl FnOnce(*mut sys::weft_node) -> c_int,
        read: Reader<T>,
    ) -> io::Result<Watch<T>> {
        let mut request = Request::new(Some(node.path()?));
        request.set_timeout(0);
        request.check(begin(request.as_ptr()))?;
        Ok(Watch { request, read })
    }

    #[cfg(feature = "tokio")]
    pub(crate) fn awaited(&mut self) -> sys::weft_poll {
        // SAFETY: The node is open.
        unsafe { sys::weft_node_poll(self.request.as_ptr()) }
    }

    /// A watch has a last row only if it has failed earlier.
    fn recv_within(&mut self, timeout_ms: c_int) -> io::Result<T> {
        self.request.set_timeout(timeout_ms);
        (self.read)(&mut self.request)?
            .ok_or_else(|| io::Error::new(ErrorKind::NotConnected, self.request.error_text()))
    }
}

// SAFETY: No method of a watch takes `&self`, and its debug output only prints the pointer.
unsafe impl<T> Sync for Watch<T> {}

fn next_member(request: &mut Request) -> io::Result<Option<Member>> {
    // SAFETY: A successful call writes the member.
    let found = unsafe { request.fetch(|node, to| sys::weft_node_next_member(node, to)) }?;
    let Some(found) = found else { return Ok(None) };
    let [name, state, address] = [found.name, found.state, found.address].map(|text| {
        // SAFETY: The member's texts are C strings until the next call.
        unsafe { copy_text(text) }.unwrap_or_default()
    });
    let state = match state.as_str() {
        "joining" => MemberState::Joining,
        "active" => MemberState::Active,
        "draining" => MemberState::Draining,
        "left" => MemberState::Left,
        "refused" => MemberState::Refused,
        _ => MemberState::Unknown,
    };
    Ok(Some(Member {
        id: found.node,
        name,
        state,
        address: address.parse().ok(),
        is_live: found.is_live != 0,
        is_self: found.is_self != 0,
    }))
}

pub(crate) fn next_key(request: &mut Request) -> io::Result<Option<Change>> {
    // SAFETY: A successful call writes the entry.
    let found = unsafe { request.fetch(|node, to| sys::weft_node_next_key(node, to)) }?;
    let Some(found) = found else { return Ok(None) };
    // SAFETY: The key and the value are each null, or a C string until the next call.
    let (key, value) = unsafe { (copy_text(found.key), copy_text(found.value)) };
    Ok(Some(Change { node: found.node, key: key.unwrap_or_default(), value }))
}
