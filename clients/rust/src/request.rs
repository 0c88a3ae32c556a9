//! The requests to a node.

use std::ffi::{CStr, CString, c_char, c_int};
use std::io::{self, ErrorKind};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::ptr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::monitor::{Change, next_key};
use crate::{ANSWER_TIMEOUT_MS, Entry, milliseconds, sys};

/// The most connections that a node and its clones keep between requests.
const IDLE_MAX: usize = 4;

/// The node beside which this program runs. It opens peers, and gives access to the KV store.
///
/// A request fails after ten seconds without an answer. The node may restart between two requests.
#[derive(Clone, Debug)]
pub struct Node {
    /// The path of the socket, or the reason why there is none.
    socket: Result<CString, String>,
    /// The handles whose connections later requests can reuse. Nobody waits for the lock, because a
    /// forked child may have inherited it from a thread that held it.
    idle: Arc<Mutex<Vec<Request>>>,
}

impl Default for Node {
    fn default() -> Node {
        Node::new()
    }
}

impl Node {
    /// Finds the node's socket as the `weft` command does: from `$WEFT_NODE_SOCKET`, from the file
    /// `$WEFT_CONFIG`, or at the default path. No later call reads the environment. This does not
    /// connect yet.
    pub fn new() -> Node {
        Node { socket: Request::new(None).path(), idle: Arc::default() }
    }

    /// Uses the node whose socket has this path. This does not connect yet.
    pub fn at(socket: impl Into<PathBuf>) -> Node {
        let socket = CString::new(socket.into().as_os_str().as_bytes());
        Node { socket: socket.map_err(|error| error.to_string()), idle: Arc::default() }
    }

    /// Waits for a node that is starting, or that replaces one which is stopping. The other calls
    /// fail with [`NotConnected`](ErrorKind::NotConnected) while no node is running.
    pub fn wait(&self, timeout: Duration) -> io::Result<()> {
        // SAFETY: The node is open.
        self.request(|node| unsafe {
            sys::weft_node_set_timeout(node, milliseconds(timeout));
            sys::weft_node_wait(node)
        })
    }

    /// Returns the id of the local node.
    pub fn id(&self) -> io::Result<u64> {
        let mut id = 0;
        // SAFETY: The node is open, and `id` is writable.
        self.request(|node| unsafe { sys::weft_node_id(node, &mut id) })?;
        Ok(id)
    }

    /// Returns the value of a KV entry of the node `owner`, where 0 stands for the local node.
    /// Other nodes' changes take a moment to arrive.
    pub fn get(&self, owner: u64, key: &str) -> io::Result<Option<String>> {
        let key = CString::new(key)?;
        self.with_request(|request| {
            // SAFETY: `key` is a C string, and a successful call writes the entry.
            let found = unsafe {
                request.fetch(|node, to| sys::weft_node_get(node, key.as_ptr(), owner, to))
            }?;
            // SAFETY: The value is null, or a C string until the next call.
            Ok(found.and_then(|found| unsafe { copy_text(found.value) }))
        })
    }

    /// Returns the KV entries of all live nodes whose keys begin with `prefix`.
    pub fn list(&self, prefix: &str) -> io::Result<Vec<Entry>> {
        let prefix = CString::new(prefix)?;
        self.with_request(|request| {
            // SAFETY: The node is open, and `prefix` is a C string.
            request.check(unsafe { sys::weft_node_list(request.0, prefix.as_ptr()) })?;
            let mut entries = Vec::new();
            while let Some(Change { node, key, value }) = next_key(request)? {
                entries.extend(value.map(|value| Entry { node, key, value }));
            }
            Ok(entries)
        })
    }

    /// Sets a KV entry of the local node, which that node returns at once, and the others a moment
    /// later. The key has up to 255 bytes. The entry lasts until you delete it or the node stops,
    /// even if this program exits.
    pub fn set(&self, key: &str, value: &str) -> io::Result<()> {
        let (key, value) = (CString::new(key)?, CString::new(value)?);
        // SAFETY: The node is open, and both arguments are C strings.
        self.request(|node| unsafe { sys::weft_node_set(node, key.as_ptr(), value.as_ptr()) })
    }

    /// Deletes a KV entry of the local node.
    pub fn delete(&self, key: &str) -> io::Result<()> {
        let key = CString::new(key)?;
        // SAFETY: The node is open, and `key` is a C string.
        self.request(|node| unsafe { sys::weft_node_delete(node, key.as_ptr()) })
    }

    /// Makes the local node try this address of `node` first, until the local node stops. The two
    /// nodes then join each other, so they need no common seed. Nodes that have one rarely need
    /// this, because they find each other in the KV entry `shuffle:addr`.
    pub fn register_peer(&self, node: u64, address: SocketAddr) -> io::Result<()> {
        let address = CString::new(address.to_string())?;
        // SAFETY: The local node is open, and `address` is a C string.
        self.request(|local| unsafe { sys::weft_node_register_peer(local, node, address.as_ptr()) })
    }

    pub(crate) fn path(&self) -> io::Result<&CStr> {
        self.socket.as_deref().map_err(|reason| io::Error::new(ErrorKind::InvalidInput, &**reason))
    }

    /// Passes an open `weft_node` to `call`, and converts its result.
    fn request(&self, call: impl FnOnce(*mut sys::weft_node) -> c_int) -> io::Result<()> {
        self.with_request(|request| request.check(call(request.0)))
    }

    /// Lends a handle to `call`, and keeps it for later requests if that succeeds.
    pub(crate) fn with_request<T>(
        &self,
        call: impl FnOnce(&mut Request) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut request = match self.idle.try_lock().ok().and_then(|mut idle| idle.pop()) {
            Some(request) => request,
            None => Request::new(Some(self.path()?)),
        };
        request.set_timeout(ANSWER_TIMEOUT_MS);
        let result = call(&mut request)?;
        match self.idle.try_lock() {
            Ok(mut idle) if idle.len() < IDLE_MAX => idle.push(request),
            _ => drop(request),
        }
        Ok(result)
    }
}

/// An open `weft_node`. The pointer is null if the library had no memory, which every function
/// accepts and reports.
#[derive(Debug)]
pub(crate) struct Request(*mut sys::weft_node);

// SAFETY: Any thread may use a `weft_node`, as long as no other thread does so at the same time.
unsafe impl Send for Request {}

impl Request {
    pub(crate) fn new(path: Option<&CStr>) -> Request {
        // SAFETY: The path is null or a C string, which the library copies.
        Request(unsafe { sys::weft_node_open(path.map_or(ptr::null(), CStr::as_ptr)) })
    }

    pub(crate) fn as_ptr(&self) -> *mut sys::weft_node {
        self.0
    }

    pub(crate) fn set_timeout(&mut self, timeout_ms: c_int) {
        // SAFETY: The node is open.
        unsafe { sys::weft_node_set_timeout(self.0, timeout_ms) }
    }

    /// Returns the path of the node's socket. If none was given, this reads the environment.
    fn path(&mut self) -> Result<CString, String> {
        // SAFETY: The node is open.
        let path = unsafe { sys::weft_node_path(self.0) };
        if path.is_null() {
            return Err(self.error_text());
        }
        // SAFETY: The result is a C string that lasts as long as the node.
        Ok(unsafe { CStr::from_ptr(path) }.to_owned())
    }

    pub(crate) fn check(&self, result: c_int) -> io::Result<()> {
        let kind = match result {
            sys::WEFT_OK | sys::WEFT_END => return Ok(()),
            sys::WEFT_AGAIN => ErrorKind::TimedOut,
            _ => match io::Error::last_os_error().kind() {
                ErrorKind::ConnectionRefused | ErrorKind::WouldBlock => ErrorKind::NotConnected,
                kind @ (ErrorKind::InvalidInput | ErrorKind::OutOfMemory) => kind,
                _ => ErrorKind::Other,
            },
        };
        Err(io::Error::new(kind, self.error_text()))
    }

    /// Passes the open node to `call`, and returns what that writes, or `None` for `WEFT_END`.
    ///
    /// # Safety
    ///
    /// `call` must write its second argument if it returns `WEFT_OK`.
    pub(crate) unsafe fn fetch<T>(
        &mut self,
        call: impl FnOnce(*mut sys::weft_node, *mut T) -> c_int,
    ) -> io::Result<Option<T>> {
        let mut found = MaybeUninit::uninit();
        let result = call(self.0, found.as_mut_ptr());
        self.check(result)?;
        // SAFETY: The caller guarantees that a successful call has written the value.
        Ok((result == sys::WEFT_OK).then(|| unsafe { found.assume_init() }))
    }

    pub(crate) fn error_text(&self) -> String {
        // SAFETY: The node is open, and its error is a C string until the next call.
        unsafe { copy_text(sys::weft_node_error(self.0)) }.unwrap_or_default()
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        // SAFETY: The node is open, and nothing borrows from it.
        unsafe { sys::weft_node_close(self.0) }
    }
}

/// # Safety
///
/// `text` must be null or a C string.
pub(crate) unsafe fn copy_text(text: *const c_char) -> Option<String> {
    // SAFETY: The caller guarantees that a pointer other than null is a C string.
    let text = (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) })?;
    Some(text.to_string_lossy().into_owned())
}
