//! Safe wrappers for the requests to a node.

use std::ffi::{c_char, c_int, CStr, CString};
use std::io::{self, ErrorKind};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::ptr;
use std::sync::Mutex;

use crate::{sys, Entry, ANSWER_TIMEOUT_MS};

/// The most connections that a node and its clones keep between requests.
const IDLE_MAX: usize = 4;

/// The handles whose connections later requests can reuse. Nobody waits for the lock, because a
/// forked child may have inherited it from a thread that held it.
#[derive(Debug, Default)]
pub(crate) struct Idle(Mutex<Vec<Request>>);

impl Idle {
    pub(crate) fn take(&self) -> Option<Request> {
        self.0.try_lock().ok()?.pop()
    }

    pub(crate) fn keep(&self, request: Request) {
        match self.0.try_lock() {
            Ok(mut idle) if idle.len() < IDLE_MAX => idle.push(request),
            _ => drop(request),
        }
    }
}

/// A `weft_node`. The pointer is null if the library had no memory, which every function accepts
/// and reports.
#[derive(Debug)]
pub(crate) struct Request(*mut sys::weft_node);

// SAFETY: Any thread may use a `weft_node`, as long as no other thread does so at the same time.
unsafe impl Send for Request {}

impl Request {
    pub(crate) fn new(path: Option<&CStr>) -> Request {
        // SAFETY: The path is null or a C string, which the library copies.
        let node = unsafe { sys::weft_node_open(path.map_or(ptr::null(), CStr::as_ptr)) };
        let mut request = Request(node);
        request.set_timeout(ANSWER_TIMEOUT_MS);
        request
    }

    fn set_timeout(&mut self, timeout_ms: c_int) {
        // SAFETY: The node is open.
        unsafe { sys::weft_node_set_timeout(self.0, timeout_ms) }
    }

    /// Returns the path of the node's socket. If none was given, this reads the environment.
    pub(crate) fn path(&mut self) -> Result<CString, String> {
        // SAFETY: The node is open.
        let path = unsafe { sys::weft_node_path(self.0) };
        if path.is_null() {
            return Err(self.error_text());
        }
        // SAFETY: The result is a C string that lasts as long as the node.
        Ok(unsafe { CStr::from_ptr(path) }.to_owned())
    }

    pub(crate) fn wait(&mut self, timeout_ms: c_int) -> io::Result<()> {
        self.set_timeout(timeout_ms);
        // SAFETY: The node is open.
        let result = self.check(unsafe { sys::weft_node_wait(self.0) });
        self.set_timeout(ANSWER_TIMEOUT_MS);
        result.map(drop)
    }

    pub(crate) fn id(&mut self) -> io::Result<u64> {
        let mut id = 0;
        // SAFETY: The node is open, and `id` is writable.
        self.check(unsafe { sys::weft_node_id(self.0, &mut id) })?;
        Ok(id)
    }

    pub(crate) fn get(&mut self, owner: u64, key: &str) -> io::Result<Option<String>> {
        let key = CString::new(key)?;
        let mut found = MaybeUninit::uninit();
        // SAFETY: The node is open, `key` is a C string, and `found` is writable.
        let result = unsafe { sys::weft_node_get(self.0, key.as_ptr(), owner, found.as_mut_ptr()) };
        if !self.check(result)? {
            return Ok(None);
        }
        // SAFETY: The call has written the entry, whose strings are valid until the next call.
        Ok(unsafe { copy_entry(found.assume_init()) }.map(|entry| entry.value))
    }

    pub(crate) fn list(&mut self, prefix: &str) -> io::Result<Vec<Entry>> {
        let prefix = CString::new(prefix)?;
        let (mut entries, mut found) = (Vec::new(), MaybeUninit::uninit());
        // SAFETY: The node is open, and `prefix` is a C string.
        self.check(unsafe { sys::weft_node_list(self.0, prefix.as_ptr()) })?;
        // SAFETY: The node is open, and `found` is writable.
        while self.check(unsafe { sys::weft_node_next_key(self.0, found.as_mut_ptr()) })? {
            // SAFETY: The call has written the entry, whose strings are valid until the next call.
            entries.extend(unsafe { copy_entry(found.assume_init_read()) });
        }
        Ok(entries)
    }

    pub(crate) fn set(&mut self, key: &str, value: &str) -> io::Result<()> {
        let (key, value) = (CString::new(key)?, CString::new(value)?);
        // SAFETY: The node is open, and both arguments are C strings.
        self.check(unsafe { sys::weft_node_set(self.0, key.as_ptr(), value.as_ptr()) })?;
        Ok(())
    }

    pub(crate) fn delete(&mut self, key: &str) -> io::Result<()> {
        let key = CString::new(key)?;
        // SAFETY: The node is open, and `key` is a C string.
        self.check(unsafe { sys::weft_node_delete(self.0, key.as_ptr()) })?;
        Ok(())
    }

    pub(crate) fn register_peer(&mut self, node: u64, address: SocketAddr) -> io::Result<()> {
        let address = CString::new(address.to_string())?;
        // SAFETY: The node is open, and `address` is a C string.
        self.check(unsafe { sys::weft_node_register_peer(self.0, node, address.as_ptr()) })?;
        Ok(())
    }

    /// Returns false if there is no entry, or no further one.
    fn check(&self, result: c_int) -> io::Result<bool> {
        let kind = match result {
            sys::WEFT_OK => return Ok(true),
            sys::WEFT_END => return Ok(false),
            sys::WEFT_AGAIN => ErrorKind::TimedOut,
            _ => match io::Error::last_os_error().kind() {
                ErrorKind::ConnectionRefused | ErrorKind::WouldBlock => ErrorKind::NotConnected,
                kind @ (ErrorKind::InvalidInput | ErrorKind::OutOfMemory) => kind,
                _ => ErrorKind::Other,
            },
        };
        Err(io::Error::new(kind, self.error_text()))
    }

    fn error_text(&self) -> String {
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
/// The key and the value must each be null or a C string.
unsafe fn copy_entry(entry: sys::weft_key) -> Option<Entry> {
    // SAFETY: The caller guarantees what `copy_text` needs.
    let (key, value) = unsafe { (copy_text(entry.key)?, copy_text(entry.value)?) };
    Some(Entry { node: entry.node, key, value })
}

/// # Safety
///
/// `text` must be null or a C string.
unsafe fn copy_text(text: *const c_char) -> Option<String> {
    // SAFETY: The caller guarantees that a pointer other than null is a C string.
    let text = (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) })?;
    Some(text.to_string_lossy().into_owned())
}
