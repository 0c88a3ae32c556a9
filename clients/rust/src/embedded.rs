//! A node inside the program.

use std::cell::Cell;
use std::ffi::{CStr, CString, OsStr, c_char, c_uint, c_void};
use std::fmt::{self, Display};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::ops::Deref;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::ptr;
use std::sync::Arc;

use crate::{blocking, sys};

/// The license notices of the node and of the libraries that it contains. Pass them on with your
/// program, for example through an option `--licenses`.
pub const LICENSES: &str = include_str!(concat!(env!("OUT_DIR"), "/licenses.txt"));

/// The settings of an [`Embedded`] node, which are those of `weft run`.
///
/// The node reads its INI file first, then the `WEFT_` variables of the environment, and finally
/// the values of [`set`](Settings::set). Each overrides the sources before it. By default, the
/// node has a unique name, a private socket and no console, and uses the ports 7741 and 7742 of
/// the loopback address.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Settings {
    file: Option<PathBuf>,
    values: Vec<String>,
    logger: Option<Arc<Logger>>,
}

impl Settings {
    /// Returns the default settings. The INI file is the one that `$WEFT_CONFIG` names, if any.
    pub fn new() -> Settings {
        Settings::default()
    }

    /// Returns settings with free ports of the loopback address, as tests need.
    pub fn loopback() -> Settings {
        Settings::new().set("gossip.bind", "127.0.0.1:0").set("shuffle.bind", "127.0.0.1:0")
    }

    /// Names the INI file.
    pub fn file(self, path: impl Into<PathBuf>) -> Settings {
        Settings { file: Some(path.into()), ..self }
    }

    /// Gives a value to a setting, such as `cluster.seed`.
    pub fn set(mut self, name: &str, value: impl Display) -> Settings {
        self.values.push(format!("{name}={value}"));
        self
    }

    /// Passes the node's log to a function instead of the standard error.
    ///
    /// The function runs on the node's own thread. It must return quickly, and must not use Weft.
    /// If it panics, the process aborts.
    ///
    /// Starting and stopping the node wait for the function, so it must not need a lock that their
    /// caller holds.
    pub fn log(self, function: impl Fn(LogLevel, &str) + Send + Sync + 'static) -> Settings {
        Settings { logger: Some(Arc::new(Logger(Box::new(function)))), ..self }
    }
}

/// The importance of a message in the node's log. The setting `log.level` selects the lowest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum LogLevel {
    Debug,
    Info,
    Warn,
    Error,
}

type LogFunction = dyn Fn(LogLevel, &str) + Send + Sync;

struct Logger(Box<LogFunction>);

impl fmt::Debug for Logger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Logger").finish_non_exhaustive()
    }
}

thread_local! {
    static IS_LOGGING: Cell<bool> = const { Cell::new(false) };
}

/// # Safety
///
/// `context` must point to a live [`Logger`], and `message` must be a C string.
unsafe extern "C" fn log(context: *mut c_void, level: c_uint, message: *const c_char) {
    // SAFETY: The caller guarantees both.
    let (logger, message) = unsafe { (&*context.cast::<Logger>(), CStr::from_ptr(message)) };
    let level = match level {
        sys::WEFT_LOG_DEBUG => LogLevel::Debug,
        sys::WEFT_LOG_INFO => LogLevel::Info,
        sys::WEFT_LOG_WARN => LogLevel::Warn,
        _ => LogLevel::Error,
    };
    IS_LOGGING.set(true);
    logger.0(level, &message.to_string_lossy());
    IS_LOGGING.set(false);
}

/// A node that runs inside this program. It needs the feature `embedded`.
///
/// `Node::start` creates it, and it has all the methods of that `Node`.
///
/// ```
/// use weft::{blocking::Node, Message, Options, Settings};
///
/// # fn main() -> std::io::Result<()> {
/// let first = Node::start(Settings::loopback())?;
/// let second = Node::start(Settings::loopback().set("cluster.seed", first.gossip_address()))?;
/// let (tx, _rx) = first.open("greetings", Options::new())?;
/// let (_tx, mut rx) = second.open("greetings", Options::new())?;
///
/// tx.list(2)?;
/// tx.send_to(second.id(), b"hello")?;
/// assert_eq!(rx.recv()?, Some((first.id(), Message::Record(b"hello"))));
/// tx.flush()?;
/// # Ok(()) }
/// ```
///
/// **Dropping the node makes it leave its cluster, and blocks until it has stopped.** That is quick
/// if its peers have been dropped before. Otherwise it can take several seconds, and the calls of
/// those peers then fail with [`NotConnected`](ErrorKind::NotConnected). In a task, call `stop`.
#[derive(Debug)]
#[must_use = "the node stops when it is dropped"]
pub struct Embedded<N> {
    node: N,
    running: Running,
}

impl<N> Embedded<N> {
    /// Returns the node's id, which is the address of its peers.
    pub fn id(&self) -> u64 {
        // SAFETY: The node has not been stopped.
        unsafe { sys::weft_embedded_id(self.running.raw) }
    }

    /// Returns the address to which gossip is bound. Other nodes can use it as `cluster.seed`.
    pub fn gossip_address(&self) -> SocketAddr {
        self.running.address(sys::weft_embedded_gossip_address)
    }

    /// Returns the address at which the node accepts records, as `register_peer` needs it.
    pub fn shuffle_address(&self) -> SocketAddr {
        self.running.address(sys::weft_embedded_shuffle_address)
    }

    /// Returns the path of the node's local socket, for `Node::at` and for `weft --socket`.
    pub fn socket(&self) -> PathBuf {
        self.running.socket()
    }
}

impl<N> Deref for Embedded<N> {
    type Target = N;

    fn deref(&self) -> &N {
        &self.node
    }
}

impl blocking::Node {
    /// Starts a node inside this program, which then joins its cluster in the background.
    ///
    /// A mistake in the settings is [`InvalidInput`](ErrorKind::InvalidInput), with the same text
    /// as from `weft run`. A busy port is [`AddrInUse`](ErrorKind::AddrInUse).
    pub fn start(settings: Settings) -> io::Result<Embedded<Self>> {
        let running = Running::start(settings)?;
        Ok(Embedded { node: Self::at(running.socket()), running })
    }
}

#[cfg(feature = "tokio")]
impl crate::tokio::Node {
    /// Starts a node inside this program, like [`blocking::Node::start`].
    pub async fn start(settings: Settings) -> io::Result<Embedded<Self>> {
        let running = tokio::task::spawn_blocking(|| Running::start(settings)).await??;
        Ok(Embedded { node: Self::at(running.socket()), running })
    }
}

#[cfg(feature = "tokio")]
impl Embedded<crate::tokio::Node> {
    /// Works like dropping the node, but lets other tasks run meanwhile.
    pub async fn stop(self) {
        // If the runtime is shutting down, it drops the closure, which stops the node too.
        let _ = tokio::task::spawn_blocking(|| drop(self)).await;
    }
}

#[derive(Debug)]
struct Running {
    /// Null if the library had no memory, which every function accepts.
    raw: *mut sys::weft_embedded,
    /// Keeps the context of [`log`] alive until the node has stopped.
    _logger: Option<Arc<Logger>>,
}

// SAFETY: Any thread may call the functions of an embedded node, including its stop.
unsafe impl Send for Running {}
// SAFETY: The functions that `&self` can call only read.
unsafe impl Sync for Running {}

type Getter = unsafe extern "C" fn(*const sys::weft_embedded) -> *const c_char;

impl Running {
    fn start(Settings { file, values, logger }: Settings) -> io::Result<Running> {
        let file = file.map(|path| CString::new(path.as_os_str().as_bytes())).transpose()?;
        let file = file.as_deref().map_or(ptr::null(), CStr::as_ptr);
        let values = values.into_iter().map(CString::new).collect::<Result<Vec<_>, _>>()?;
        let list = Vec::from_iter(values.iter().map(|value| value.as_ptr()).chain([ptr::null()]));
        let function = logger.as_ref().map(|_| log as sys::weft_log_function);
        let context = logger.as_ref().map_or(ptr::null(), Arc::as_ptr).cast_mut().cast();
        // SAFETY: `file` is null or a C string, and `list` has C strings up to its null. The
        // library copies them. `Running` owns the context, and drops it only after the stop.
        let raw = unsafe { sys::weft_embedded_start_with(file, list.as_ptr(), function, context) };
        let running = Running { raw, _logger: logger };

        let Some(text) = running.text(sys::weft_embedded_error) else { return Ok(running) };
        let kind = match io::Error::last_os_error().kind() {
            kind @ (ErrorKind::InvalidInput | ErrorKind::AddrInUse | ErrorKind::OutOfMemory) => {
                kind
            }
            _ => ErrorKind::Other,
        };
        Err(io::Error::new(kind, text.to_string_lossy()))
    }

    fn text(&self, getter: Getter) -> Option<&CStr> {
        // SAFETY: The node has not been stopped.
        let text = unsafe { getter(self.raw) };
        // SAFETY: Each getter returns null, or a C string that is valid until the stop.
        (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) })
    }

    fn socket(&self) -> PathBuf {
        let path = self.text(sys::weft_embedded_path).unwrap_or_default();
        OsStr::from_bytes(path.to_bytes()).into()
    }

    fn address(&self, getter: Getter) -> SocketAddr {
        let text = self.text(getter).unwrap_or_default().to_string_lossy();
        text.parse().expect("a node that has started is bound to an IP address and a port")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        assert!(!IS_LOGGING.get(), "a log function must not stop a node");
        // SAFETY: Nothing borrows from the node, and this is not the node's own thread. Peers and
        // requests may outlive the node.
        unsafe { sys::weft_embedded_stop(self.raw) }
    }
}
