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
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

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
    key: Option<Arc<Key>>,
    ignores_environment: bool,
    logger: Option<Arc<Logger>>,
}

impl Settings {
    /// Returns the default settings. The INI file is the one that `$WEFT_CONFIG` names, if any.
    pub fn new() -> Settings {
        Settings::default()
    }

    /// Returns settings for tests, with free ports of the loopback address. They ignore all `WEFT_`
    /// variables, including `WEFT_CONFIG`, so that a test cannot join a live cluster.
    pub fn loopback() -> Settings {
        let isolated = Settings { ignores_environment: true, ..Settings::new() };
        isolated.set("gossip.bind", "127.0.0.1:0").set("shuffle.bind", "127.0.0.1:0")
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

    /// Sets the cluster key, in the form of a key file's text, for example from a secret store. It
    /// takes the place of `security.key_file`, and appears in no log, error or debug output.
    pub fn key(self, text: impl AsRef<str>) -> Settings {
        Settings { key: Some(Arc::new(Key([text.as_ref().as_bytes(), &[0]].concat()))), ..self }
    }

    /// Passes the node's log to a function instead of the standard error.
    ///
    /// The function runs on a thread of its own, and must not use Weft. While it blocks, the node
    /// keeps running, and drops the messages beyond 1,024. If it panics, the process aborts.
    ///
    /// Starting and stopping the node wait for the function, so it must not need a lock that their
    /// caller holds.
    pub fn log(self, function: impl Fn(LogLevel, &str) + Send + Sync + 'static) -> Settings {
        Settings { logger: Some(Arc::new(Logger(Box::new(function)))), ..self }
    }
}

/// The text of a cluster key, and a NUL. It is wiped when the last copy of the settings is dropped.
struct Key(Vec<u8>);

impl Key {
    fn text(&self) -> io::Result<&CStr> {
        CStr::from_bytes_with_nul(&self.0)
            .map_err(|_| io::Error::new(ErrorKind::InvalidInput, "the cluster key contains a NUL"))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").finish_non_exhaustive()
    }
}

impl Drop for Key {
    fn drop(&mut self) {
        // SAFETY: The vector has this many writable bytes.
        unsafe { sys::explicit_bzero(self.0.as_mut_ptr().cast(), self.0.len()) }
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
/// those peers then fail with [`NotConnected`](ErrorKind::NotConnected).
///
/// In a task, call `stop`. If a task drops a tokio node whose peers are still open, the node stops
/// in the background, so that those peers can finish. It keeps its ports and its data directory
/// meanwhile. A new node waits for that stop, and so does the drop of the runtime.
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

    /// Returns the gossip address that the node advertised at its start. Other nodes can use it as
    /// `cluster.seed`, even if the node is bound to `0.0.0.0`.
    pub fn gossip_address(&self) -> SocketAddr {
        self.running.address(sys::weft_embedded_gossip_address)
    }

    /// Returns the address for records that the node advertised at its start, as `register_peer`
    /// needs it.
    pub fn shuffle_address(&self) -> SocketAddr {
        self.running.address(sys::weft_embedded_shuffle_address)
    }

    /// Returns the path of the node's local socket, for `Node::at` and for `weft --socket`. If the
    /// node could not create a file, the path begins with `@` and names an abstract socket.
    pub fn socket(&self) -> PathBuf {
        self.running.socket()
    }

    /// Returns why the node has stopped by itself, or `None` while it runs. The kind is
    /// [`NotConnected`](ErrorKind::NotConnected) if it has left its cluster, as after `weft leave`.
    ///
    /// To wait for a stop, read `watch_members` until it fails.
    pub fn stop_reason(&self) -> Option<io::Error> {
        self.running.error()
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
        let running = Running::start(&settings)?;
        Ok(Embedded { node: Self::at(running.socket()), running })
    }
}

#[cfg(feature = "tokio")]
impl crate::tokio::Node {
    /// Starts a node inside this program, like [`blocking::Node::start`].
    pub async fn start(settings: Settings) -> io::Result<Embedded<Self>> {
        let mut running = tokio::task::spawn_blocking(move || Running::start(&settings)).await??;
        running.may_stop_later = true;
        Ok(Embedded { node: Self::at(running.socket()), running })
    }
}

#[cfg(feature = "tokio")]
impl Embedded<crate::tokio::Node> {
    /// Stops the node and waits for that, but lets other tasks run meanwhile.
    pub async fn stop(mut self) {
        self.running.may_stop_later = false;
        // If the runtime is shutting down, it drops the closure, which stops the node too.
        let _ = tokio::task::spawn_blocking(|| drop(self)).await;
    }
}

#[derive(Debug)]
#[cfg_attr(not(feature = "tokio"), allow(dead_code))]
struct Running {
    /// Null if the library had no memory, which every function accepts.
    raw: *mut sys::weft_embedded,
    /// Keeps the context of [`log`] alive until the node has stopped.
    logger: Option<Arc<Logger>>,
    /// Tasks may be serving the node's peers, so a drop must not block their thread.
    may_stop_later: bool,
    /// Is dropped after the stop, if that runs in the background.
    _late_stop: Option<LateStop>,
}

// SAFETY: Any thread may call the functions of an embedded node, including its stop.
unsafe impl Send for Running {}
// SAFETY: The functions that `&self` can call only read.
unsafe impl Sync for Running {}

type Getter = unsafe extern "C" fn(*const sys::weft_embedded) -> *const c_char;

impl Running {
    fn start(settings: &Settings) -> io::Result<Running> {
        // A node that has been dropped may still hold the id, the ports or the data directory.
        LateStop::await_all();
        let Settings { file, values, key, ignores_environment, logger } = settings;
        let file =
            file.as_ref().map(|path| CString::new(path.as_os_str().as_bytes())).transpose()?;
        let values =
            values.iter().map(|text| CString::new(&**text)).collect::<Result<Vec<_>, _>>()?;
        let list = Vec::from_iter(values.iter().map(|value| value.as_ptr()).chain([ptr::null()]));
        let no_variables = [ptr::null_mut()];
        let options = sys::weft_embedded_options {
            file: file.as_deref().map_or(ptr::null(), CStr::as_ptr),
            settings: list.as_ptr(),
            environment: if *ignores_environment { no_variables.as_ptr() } else { ptr::null() },
            key: key.as_deref().map(Key::text).transpose()?.map_or(ptr::null(), CStr::as_ptr),
            log: logger.as_ref().map(|_| log as sys::weft_log_function),
            log_context: logger.as_ref().map_or(ptr::null(), Arc::as_ptr).cast_mut().cast(),
        };
        // SAFETY: Each text is null or a C string, and each list ends with null. The library needs
        // them only during the call. `Running` keeps the log's context alive until the stop.
        let raw = unsafe { sys::weft_embedded_start_from(&options) };
        let running =
            Running { raw, logger: logger.clone(), may_stop_later: false, _late_stop: None };
        running.error().map_or(Ok(running), Err)
    }

    fn error(&self) -> Option<io::Error> {
        let text = self.text(sys::weft_embedded_error)?;
        let errno = io::Error::last_os_error();
        let kind = match errno.kind() {
            _ if errno.raw_os_error() == Some(sys::ESHUTDOWN) => ErrorKind::NotConnected,
            kind @ (ErrorKind::InvalidInput | ErrorKind::AddrInUse | ErrorKind::OutOfMemory) => {
                kind
            }
            _ => ErrorKind::Other,
        };
        Some(io::Error::new(kind, text.to_string_lossy()))
    }

    /// Returns true if the stop has moved to the blocking pool. A node waits for its open peers,
    /// whose tasks could not run while it blocked their thread.
    #[cfg(feature = "tokio")]
    fn stop_later(&mut self) -> bool {
        // SAFETY: The node has not been stopped.
        if !self.may_stop_later || unsafe { sys::weft_embedded_count_peers(self.raw) } == 0 {
            return false;
        }
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return false };
        let moved = Running {
            raw: std::mem::take(&mut self.raw),
            logger: self.logger.take(),
            may_stop_later: false,
            _late_stop: Some(LateStop::begin()),
        };
        // If the runtime is shutting down, it drops the closure, which stops the node too.
        runtime.spawn_blocking(|| drop(moved));
        true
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
        text.parse().expect("a node that has started has an IP address and a port")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if IS_LOGGING.get() {
            // The node keeps running, and so needs its log function for good.
            std::mem::forget(self.logger.take());
            panic!("a log function must not stop a node");
        }
        #[cfg(feature = "tokio")]
        if self.stop_later() {
            return;
        }
        // SAFETY: Nothing borrows from the node, and this is not the log's thread. Peers and
        // requests may outlive the node.
        unsafe { sys::weft_embedded_stop(self.raw) }
    }
}

/// Counts a node that is stopping in the background, until this value is dropped.
#[derive(Debug)]
struct LateStop(());

static LATE_STOPS: Mutex<usize> = Mutex::new(0);
static LATE_STOP_ENDED: Condvar = Condvar::new();

impl LateStop {
    /// A stop takes at most `node.stop_timeout` and a second. The limit matters only in a forked
    /// child, which inherits the count but not the threads.
    const LIMIT: Duration = Duration::from_secs(32);

    #[cfg(feature = "tokio")]
    fn begin() -> LateStop {
        *LATE_STOPS.lock().unwrap() += 1;
        LateStop(())
    }

    fn await_all() {
        let count = LATE_STOPS.lock().unwrap();
        drop(LATE_STOP_ENDED.wait_timeout_while(count, LateStop::LIMIT, |count| *count > 0));
    }
}

impl Drop for LateStop {
    fn drop(&mut self) {
        *LATE_STOPS.lock().unwrap() -= 1;
        LATE_STOP_ENDED.notify_all();
    }
}
