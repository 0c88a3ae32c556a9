//! Runs the tasks of libweft on tokio.
//!
//! A task's call returns `WEFT_PENDING` where a thread would wait, and is repeated after the
//! library has called [`wake`]. One spawned tokio task, the driver, serves the handle's sockets and
//! timers.

use std::ffi::{c_int, c_void};
use std::future::poll_fn;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, ErrorKind};
use std::mem;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker, ready};
use std::time::{Duration, Instant};

use tokio::io::{Interest, unix::AsyncFd};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, Id, coop};

use crate::peers::{Caller, Handle, finished};
use crate::{loans, sys};

/// The calls of a task are charged to tokio's budget in batches of this size.
const BATCH_CALLS: u8 = 8;

/// A batch that took less time than this, including the program's work between the calls, costs
/// one unit instead of one for each call. Most calls only copy a few bytes, and a task that yielded
/// after every 128 of them would spend a quarter of its time on waking other workers.
const QUICK_BATCH: Duration = Duration::from_micros(16);

/// What the tasks of one handle share. Only the program's senders and its receiver own this.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) handle: Arc<Handle>,
    timeout_ms: c_int,
    driver: Arc<Driver>,
    driver_task: AbortHandle,
}

impl Shared {
    /// Spawns the handle's driver on the current runtime.
    pub(crate) fn start(handle: Arc<Handle>, timeout_ms: c_int) -> io::Result<Arc<Shared>> {
        let driver = Arc::new(Driver {
            descriptor: Mutex::new(Some(Descriptor::register(handle.clone())?)),
            woken: Mutex::default(),
            has_woken: AtomicBool::new(false),
            gone: Semaphore::new(0),
        });
        let running = Running(driver.clone());
        let driver_task = tokio::spawn(poll_fn(move |cx| running.0.poll(cx))).abort_handle();
        Ok(Arc::new(Shared { handle, timeout_ms, driver, driver_task }))
    }
}

impl Drop for Shared {
    /// Takes the handle away from the driver, so that it is closed when the program's last drop
    /// returns, and not when the runtime gets round to dropping the driver.
    fn drop(&mut self) {
        let descriptor = self.driver.descriptor.lock().unwrap().take();
        drop(descriptor);
        self.driver_task.abort();
    }
}

/// The descriptor that is readable when a handle must be served, and the handle that keeps it open.
#[derive(Debug)]
struct Descriptor(RawFd, Arc<Handle>);

impl Descriptor {
    fn register(handle: Arc<Handle>) -> io::Result<AsyncFd<Descriptor>> {
        let fd = serve(&handle);
        if fd < 0 {
            // The handle has failed, so its next call returns the reason.
            handle.caller().set_timeout(0);
            finished(handle.caller().id())?;
            return Err(io::Error::new(ErrorKind::OutOfMemory, "cannot create a descriptor"));
        }
        // SAFETY: The descriptor stays open as long as the handle, which the result keeps alive.
        Ok(unsafe { AsyncFd::register_with_interest(Descriptor(fd, handle), Interest::READABLE) }?)
    }
}

impl AsRawFd for Descriptor {
    fn as_raw_fd(&self) -> RawFd {
        self.0
    }
}

fn serve(handle: &Handle) -> RawFd {
    // SAFETY: Any thread may call the handle, and serving does not invalidate messages.
    unsafe { sys::weft_peers_serve(handle.caller().as_ptr()) }.fd
}

#[derive(Debug)]
struct Driver {
    /// Locked while the handle is being served, and `None` once the program has dropped the peer.
    descriptor: Mutex<Option<AsyncFd<Descriptor>>>,
    /// The wakers that [`wake`] has set aside.
    woken: Mutex<Vec<Waker>>,
    has_woken: AtomicBool,
    /// Has no permits, and is closed when the runtime drops the driver.
    gone: Semaphore,
}

impl Driver {
    fn poll(&self, cx: &mut std::task::Context<'_>) -> Poll<()> {
        // A waker or the owner of a loan may drop the peer, so both run without the lock.
        while ready!(loans::collect(|| self.poll_serve(cx))).is_some() {
            self.notify_woken();
        }
        Poll::Ready(())
    }

    /// Serves the handle when it is ready. Returns `None` if the peer or the runtime has ended.
    fn poll_serve(&self, cx: &mut std::task::Context<'_>) -> Poll<Option<RawFd>> {
        let descriptor = self.descriptor.lock().unwrap();
        let Some(descriptor) = &*descriptor else { return Poll::Ready(None) };
        descriptor.poll_read_ready(cx).map(|ready| {
            ready.ok()?.clear_ready();
            Some(serve(&descriptor.get_ref().1))
        })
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

/// The runtime's reference to a driver.
struct Running(Arc<Driver>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.gone.close();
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
        let mut woken = context.shared.driver.woken.lock().unwrap();
        woken.push(waker);
        context.shared.driver.has_woken.store(true, Relaxed);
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
    /// The calls that are left in the current batch, and when that batch began.
    batch_calls: u8,
    batch_began: Instant,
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
        let mut task = Task {
            raw,
            context,
            owner: None,
            is_pending: false,
            batch_calls: 0,
            batch_began: Instant::now(),
        };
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
        if self.batch_calls == 0 {
            self.begin_batch().await;
        }
        self.batch_calls -= 1;
        match self.begin(&mut call) {
            Poll::Ready(result) => result,
            // The box keeps the future small for the calls that do not wait.
            Poll::Pending => Box::pin(self.repeat(call)).await,
        }
    }

    /// Charges the previous batch, which makes the task yield if its budget is used up.
    async fn begin_batch(&mut self) {
        let now = Instant::now();
        let is_quick = now - mem::replace(&mut self.batch_began, now) < QUICK_BATCH;
        self.batch_calls = BATCH_CALLS;
        for _ in 0..if is_quick { 1 } else { BATCH_CALLS } {
            coop::consume_budget().await;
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
        self.shared().driver.notify_woken();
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

        let mut gone = pin!(self.shared().driver.gone.acquire());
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
        self.shared().handle.note_panic();
        // SAFETY: The task is open, and is not used again. Its context and handle still exist.
        unsafe { sys::weft_peers_close(self.raw) };
        self.shared().driver.notify_woken();
    }
}

struct CancelOnDrop<'a>(&'a mut Task);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.0.cancel();
    }
}
