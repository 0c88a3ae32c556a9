//! Runs the tasks of libweft on tokio.
//!
//! A task's call returns `WEFT_PENDING` where a thread would wait, and is repeated after the
//! library has called [`wake`]. One spawned tokio task, the driver, serves the handle's sockets and
//! timers.

use std::ffi::{c_int, c_void};
use std::future::{poll_fn, Future};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::{Poll, Waker};
use std::{io, mem};

use tokio::io::{unix::AsyncFd, Interest};
use tokio::sync::Semaphore;
use tokio::task::{coop, AbortHandle, Id};

use crate::peers::{Caller, Handle};
use crate::sys;

/// How many calls share one unit of tokio's budget. Most calls only copy a few bytes, and a task
/// that yielded after every 128 of them would spend a quarter of its time on waking other workers.
const CALLS_PER_BUDGET: u8 = 8;

/// What the tasks of one handle share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) handle: Arc<Handle>,
    timeout_ms: c_int,
    /// The wakers that [`wake`] has set aside.
    woken: Mutex<Vec<Waker>>,
    has_woken: AtomicBool,
    driver: OnceLock<AbortHandle>,
    /// Has no permits, and is closed when the runtime drops the driver.
    driver_gone: Semaphore,
}

impl Shared {
    /// Spawns the handle's driver on the current runtime.
    pub(crate) fn start(handle: Arc<Handle>, timeout_ms: c_int) -> io::Result<Arc<Shared>> {
        let shared = Arc::new(Shared {
            handle,
            timeout_ms,
            woken: Mutex::default(),
            has_woken: AtomicBool::new(false),
            driver: OnceLock::new(),
            driver_gone: Semaphore::new(0),
        });
        let fd = match shared.serve() {
            -1 => return Err(io::Error::other("cannot create the descriptors of a peer")),
            // SAFETY: The descriptor is open for as long as the handle, which `shared` holds.
            fd => unsafe { BorrowedFd::borrow_raw(fd) }.try_clone_to_owned()?,
        };
        #[allow(deprecated)] // The replacement needs a recent tokio, and this is sound for OwnedFd.
        let fd = AsyncFd::with_interest(fd, Interest::READABLE)?;
        let driver = tokio::spawn(Driver { fd, shared: Arc::downgrade(&shared) }.run());
        shared.driver.get_or_init(|| driver.abort_handle());
        Ok(shared)
    }

    fn serve(&self) -> c_int {
        // SAFETY: Any thread may call the handle, and serving does not invalidate messages.
        let descriptor = unsafe { sys::weft_peers_serve(self.handle.caller().as_ptr()) };
        self.notify_woken();
        descriptor.fd
    }

    /// Must follow each call that can run [`wake`]. That function has run on this thread, so the
    /// flag needs no ordering.
    #[inline]
    fn notify_woken(&self) {
        if self.has_woken.load(Relaxed) {
            self.take_wakers().into_iter().for_each(Waker::wake);
        }
    }

    #[cold]
    fn take_wakers(&self) -> Vec<Waker> {
        let mut woken = self.woken.lock().unwrap();
        self.has_woken.store(false, Relaxed);
        mem::take(&mut *woken)
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if let Some(driver) = self.driver.get() {
            driver.abort();
        }
    }
}

/// Holds its own copy of the descriptor and a weak reference, so that the handle closes when the
/// program drops it, and not when the runtime gets round to dropping the driver.
struct Driver {
    fd: AsyncFd<OwnedFd>,
    shared: Weak<Shared>,
}

impl Driver {
    async fn run(self) {
        while let Ok(mut ready) = self.fd.readable().await {
            ready.clear_ready();
            let Some(shared) = self.shared.upgrade() else { return };
            shared.serve();
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if let Some(shared) = self.shared.upgrade() {
            shared.driver_gone.close();
        }
    }
}

/// The context of a task's wake function.
#[derive(Debug)]
struct Context {
    /// This is not a `Notify`, in which the waiter of a leaked future would swallow a wake-up.
    signal: Mutex<Signal>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
enum Signal {
    Idle,
    Waiting(Waker),
    Woken,
}

impl Context {
    /// The result is dropped without the lock, because dropping a waker can run any code.
    fn replace(&self, signal: Signal) -> Signal {
        mem::replace(&mut *self.signal.lock().unwrap(), signal)
    }
}

/// Only sets the waker aside, because the library holds its lock. A waker can run any code, such as
/// the destructor of a future that owns another task.
///
/// # Safety
///
/// `context` must point to a live [`Context`].
unsafe extern "C" fn wake(context: *mut c_void) {
    // SAFETY: The caller guarantees this.
    let context = unsafe { &*context.cast::<Context>() };
    if let Signal::Waiting(waker) = context.replace(Signal::Woken) {
        let mut woken = context.shared.woken.lock().unwrap();
        woken.push(waker);
        context.shared.has_woken.store(true, Relaxed);
    }
}

/// A task of libweft, which makes one call at a time.
#[derive(Debug)]
pub(crate) struct Task {
    raw: *mut sys::weft_peers,
    context: Arc<Context>,
    /// The tokio task that has made the latest call, if a tokio task has made it.
    owner: Option<Id>,
    is_pending: bool,
    prepaid_calls: u8,
}

// SAFETY: Any thread may use a task, as long as only one does at a time.
unsafe impl Send for Task {}
// SAFETY: `raw` is used only through `&mut self`.
unsafe impl Sync for Task {}

impl Task {
    pub(crate) fn new(shared: Arc<Shared>) -> Task {
        let context = Arc::new(Context { signal: Mutex::new(Signal::Idle), shared });
        let (handle, pointer) = (context.shared.handle.caller(), Arc::as_ptr(&context));
        // SAFETY: The handle is open. The context does not move, and is freed only after the task
        // has been closed, which ends the calls of `wake`. Leaking the task leaks the context too.
        let raw = unsafe { sys::weft_peers_open_task(handle.as_ptr(), wake, pointer as *mut _) };
        let timeout_ms = context.shared.timeout_ms;
        let mut task = Task { raw, context, owner: None, is_pending: false, prepaid_calls: 0 };
        task.call(|caller| {
            caller.set_timeout(timeout_ms);
            // SAFETY: The task may be called. If this fails, so does every later call.
            unsafe { sys::weft_peers_set_task_options(caller.as_ptr(), sys::WEFT_TASK_OVERTAKE) }
        });
        task
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.context.shared
    }

    /// Repeats a call until it has ended, and cancels it if the future is dropped.
    #[inline]
    pub(crate) async fn run<T>(
        &mut self,
        mut call: impl FnMut(Caller<'_>) -> Poll<io::Result<T>>,
    ) -> io::Result<T> {
        if self.prepaid_calls == 0 {
            coop::consume_budget().await;
            self.prepaid_calls = CALLS_PER_BUDGET;
        }
        self.prepaid_calls -= 1;
        match self.begin(&mut call) {
            Poll::Ready(result) => result,
            // The box keeps the future small for the calls that do not wait.
            Poll::Pending => Box::pin(self.repeat(call)).await,
        }
    }

    async fn repeat<T>(
        &mut self,
        mut call: impl FnMut(Caller<'_>) -> Poll<io::Result<T>>,
    ) -> io::Result<T> {
        self.is_pending = true;
        let task = CancelOnDrop(self);
        loop {
            task.0.woken().await?;
            if let Poll::Ready(result) = task.0.call(&mut call) {
                task.0.is_pending = false;
                return result;
            }
        }
    }

    /// Begins a call. The previous one is still pending if its future was leaked.
    #[inline]
    pub(crate) fn begin<T>(&mut self, call: impl FnOnce(Caller<'_>) -> T) -> T {
        self.cancel();
        let owner = tokio::task::try_id();
        if owner.is_none() || owner != self.owner {
            self.set_owner(owner);
        }
        self.call(call)
    }

    #[inline]
    fn call<T>(&mut self, call: impl FnOnce(Caller<'_>) -> T) -> T {
        // SAFETY: `raw` is a task of this handle, and `&mut self` keeps it open and exclusive.
        let result = call(unsafe { Caller::of_task(self.raw, &self.shared().handle) });
        self.shared().notify_woken();
        result
    }

    /// Tells the rules against deadlock who is calling. Outside of tokio's tasks, that is the
    /// thread, which the library knows by its aligned `pthread_t`. A task gets an odd number.
    fn set_owner(&mut self, owner: Option<Id>) {
        let number = owner.map_or_else(
            // SAFETY: The function has no preconditions.
            || unsafe { sys::pthread_self() },
            |id| {
                let mut hasher = DefaultHasher::new();
                id.hash(&mut hasher);
                hasher.finish() as usize | 1
            },
        );
        self.owner = owner;
        // SAFETY: `&mut self` keeps the task open and exclusive.
        unsafe { sys::weft_peers_set_task_owner(self.raw, number) }
    }

    #[inline]
    fn cancel(&mut self) {
        if mem::take(&mut self.is_pending) {
            // SAFETY: The task may be called.
            self.call(|caller| unsafe { sys::weft_peers_cancel(caller.as_ptr()) });
        }
    }

    /// Waits until the call should be repeated. Fails if no driver is left to cause that.
    async fn woken(&self) -> io::Result<()> {
        const GONE: &str = "the tokio runtime on which this peer was opened has shut down";

        let mut gone = pin!(self.shared().driver_gone.acquire());
        poll_fn(|cx| match self.context.replace(Signal::Waiting(cx.waker().clone())) {
            Signal::Woken => {
                self.context.replace(Signal::Idle);
                Poll::Ready(Ok(()))
            }
            _ => gone.as_mut().poll(cx).map(|_| Err(io::Error::other(GONE))),
        })
        .await
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        // SAFETY: The task is open, and is not used again. Its context and handle still exist.
        unsafe { sys::weft_peers_close(self.raw) };
        self.shared().notify_woken();
    }
}

struct CancelOnDrop<'a>(&'a mut Task);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.0.cancel();
    }
}
