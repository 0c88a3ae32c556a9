//! Lends the program's buffers to the library, and drops their owners when the loan has ended.
//!
//! An owner's destructor can run any code. It can wait, panic, send, or drop the last half of its
//! own peer. The library allows none of that, so [`release`] only sets the owners aside:
//!
//! - If the send itself has copied the record, they stay with its [`Offer`].
//! - Within [`collect`], they are dropped when that function's call has returned. Only the calls
//!   that are usual beside loans collect, so that the others cost no more for small records.
//! - Anywhere else, such as on the library's background thread, they go to a thread of this module.
//!
//! A flush or a close then waits for these drops, with the help of the handle's [`Ledger`].

use std::cell::Cell;
use std::collections::VecDeque;
use std::ffi::{c_int, c_void};
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::panic::{self, AssertUnwindSafe};
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::{mem, ptr};

use crate::sys;

thread_local! {
    /// The loan that this thread is sending, until the library releases it. Otherwise null.
    static SENDING: Cell<*mut c_void> = const { Cell::new(ptr::null_mut()) };
    /// The list of the innermost [`collect`] on this thread, or null.
    static COLLECTED: Cell<*mut Vec<Ended>> = const { Cell::new(ptr::null_mut()) };
    /// An owner's destructor is running on this thread.
    static IS_DROPPING: Cell<bool> = const { Cell::new(false) };
}

/// The parts of a record. Dropping this drops their owners, unless the library has borrowed them.
pub(crate) struct Offer<B> {
    /// This is null once the library has borrowed the parts.
    loan: *mut Loan<B>,
    parts: Vec<sys::weft_record>,
}

// SAFETY: The offer owns the loan, and `parts` only points to its bytes.
unsafe impl<B: Send> Send for Offer<B> {}

/// The context of [`release`].
struct Loan<B> {
    _owners: Vec<B>,
    ledger: Arc<Ledger>,
    dropper: &'static mpsc::Sender<Ended>,
}

impl<B: AsRef<[u8]> + Send + 'static> Offer<B> {
    pub(crate) fn new(owners: Vec<B>, ledger: &Arc<Ledger>) -> io::Result<Offer<B>> {
        // The owners stay where they are, and are not touched again until they are dropped.
        let parts = owners.iter().map(B::as_ref);
        let parts = parts
            .map(|bytes| sys::weft_record { data: bytes.as_ptr().cast(), size: bytes.len() })
            .collect();
        let loan = Loan { _owners: owners, ledger: ledger.clone(), dropper: dropper()? };
        Ok(Offer { loan: Box::into_raw(Box::new(loan)), parts })
    }

    /// Returns the result of `weft_peers_send_parts`. After `WEFT_OK`, the offer is used up.
    ///
    /// # Safety
    ///
    /// This thread must be allowed to call `peers`.
    pub(crate) unsafe fn send(&mut self, peers: *mut sys::weft_peers, node: u64) -> c_int {
        assert!(!self.loan.is_null(), "the parts have already been sent");
        let (parts, count, loan) = (self.parts.as_ptr(), self.parts.len(), self.loan.cast());
        SENDING.set(loan);
        // SAFETY: The bytes are valid until the loan is freed. The library calls `release` once if
        // the result is WEFT_OK, and otherwise keeps no pointer.
        let result = unsafe {
            sys::weft_peers_send_parts(peers, node, parts, count, Some(release::<B>), loan)
        };
        let is_released = SENDING.replace(ptr::null_mut()).is_null();
        if result == sys::WEFT_OK && !is_released {
            self.loan = ptr::null_mut();
        }
        result
    }
}

impl<B> Drop for Offer<B> {
    fn drop(&mut self) {
        if !self.loan.is_null() {
            // SAFETY: The library does not have the loan, so the offer still owns it.
            drop_owners(unsafe { Box::from_raw(self.loan) });
        }
    }
}

/// # Safety
///
/// `context` must be the loan that this thread is sending, or a boxed `Loan<B>` without an owner.
unsafe extern "C" fn release<B: Send + 'static>(context: *mut c_void) {
    if SENDING.get() == context {
        SENDING.set(ptr::null_mut());
        return;
    }
    // SAFETY: The caller guarantees this.
    let loan = unsafe { Box::from_raw(context.cast::<Loan<B>>()) };
    let (ledger, dropper) = (loan.ledger.clone(), loan.dropper);
    let ended = Ended { number: ledger.add(), ledger, loan: Some(loan) };
    // SAFETY: `collect` does not use its list while the pointer is set.
    match unsafe { COLLECTED.get().as_mut() } {
        Some(collected) => collected.push(ended),
        None => dropper.send(ended).expect("the thread that drops lent buffers never exits"),
    }
}

/// A loan that has ended. Dropping this drops its owners, and records that in the ledger.
struct Ended {
    loan: Option<Box<dyn Send>>,
    ledger: Arc<Ledger>,
    number: u64,
}

impl Drop for Ended {
    fn drop(&mut self) {
        let was_dropping = IS_DROPPING.replace(true);
        drop_owners(self.loan.take());
        self.ledger.remove(self.number); // This runs wakers, which can close a peer too.
        IS_DROPPING.set(was_dropping);
    }
}

/// The panic of a destructor stops here, because it concerns neither the call nor the thread that
/// happens to drop the owner. The panic hook has already reported it.
fn drop_owners<T>(loan: T) {
    _ = panic::catch_unwind(AssertUnwindSafe(|| drop(loan)));
}

/// Makes a call of the library, and then drops the owners that it has released. No lock may be held
/// around this function, and `call` must run none of the program's code.
#[inline]
pub(crate) fn collect<T>(call: impl FnOnce() -> T) -> T {
    struct Restore(*mut Vec<Ended>);

    impl Drop for Restore {
        #[inline]
        fn drop(&mut self) {
            COLLECTED.set(self.0);
        }
    }

    let mut collected = Vec::new();
    let restore = Restore(COLLECTED.replace(&raw mut collected));
    let result = call();
    drop(restore);
    drop(collected);
    result
}

/// Returns the queue of the thread that drops owners. The first loan of the process starts it.
fn dropper() -> io::Result<&'static mpsc::Sender<Ended>> {
    static QUEUE: OnceLock<mpsc::Sender<Ended>> = OnceLock::new();

    if let Some(queue) = QUEUE.get() {
        return Ok(queue);
    }
    let (queue, ended) = mpsc::channel();
    let builder = thread::Builder::new().name("weft-drop".into());
    builder.spawn(|| ended.into_iter().for_each(drop)).map_err(|error| {
        io::Error::new(ErrorKind::OutOfMemory, format!("cannot start a thread: {error}"))
    })?;
    // If another caller has been faster, our queue is dropped, and our thread exits.
    Ok(QUEUE.get_or_init(|| queue))
}

/// The loans of one handle that have ended, but whose owners have not been dropped yet.
#[derive(Debug, Default)]
pub(crate) struct Ledger(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    /// Loans are numbered in the order in which they end.
    next_number: u64,
    undropped: VecDeque<u64>,
    waiters: Vec<Waker>,
}

impl Ledger {
    fn add(&self) -> u64 {
        let mut entries = self.0.lock().unwrap();
        let number = entries.next_number;
        entries.next_number += 1;
        entries.undropped.push_back(number);
        number
    }

    fn remove(&self, number: u64) {
        let mut entries = self.0.lock().unwrap();
        let index = entries.undropped.binary_search(&number).expect("a loan ends only once");
        entries.undropped.remove(index);
        let waiters = mem::take(&mut entries.waiters);
        drop(entries);
        waiters.into_iter().for_each(Waker::wake);
    }

    /// Waits until the owners of all loans that have ended so far have been dropped. An owner's
    /// destructor does not wait, because it could be waiting for itself.
    pub(crate) async fn settled(&self) {
        let end = self.0.lock().unwrap().next_number;
        poll_fn(|cx| {
            let waker = cx.waker().clone();
            let mut entries = self.0.lock().unwrap();
            if IS_DROPPING.get() || entries.undropped.front().is_none_or(|&first| first >= end) {
                return Poll::Ready(());
            }
            entries.waiters.push(waker);
            Poll::Pending
        })
        .await;
    }

    /// Works like [`settled`](Ledger::settled), but blocks the thread.
    pub(crate) fn wait_until_settled(&self) {
        struct Unpark(Thread);

        impl Wake for Unpark {
            fn wake(self: Arc<Self>) {
                self.0.unpark();
            }
        }

        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut settled = pin!(self.settled());
        while settled.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            thread::park();
        }
    }
}
