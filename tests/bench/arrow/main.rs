//! Runs one process of an exchange of Arrow batches, on an embedded node, Arrow Flight or TCP.
//!
//!     batches weft|flight|tcp plain|tls INDEX PROCESSES WORKLOAD SHAPE ROWS BATCHES
//!     WORKLOAD: exchange | keep | request
//!     SHAPE: orders | wide | strings
//!
//! Every transport gets the same channels: one for each destination, from which it takes batches,
//! and one into which it puts the batches that arrive. The workloads see only these channels.
//!
//! A node takes its settings, including its cipher, from the environment, and must have the id
//! INDEX + 1. TLS reads the files `tls.pem` and `tls.key`. The process reports to the benchmark
//! through the files `ready` and `done` in the folder INDEX, which also has the node's `socket`. It
//! begins the workload when its standard input ends, and serves the others until it is killed.

mod data;
mod over_flight;
mod over_tcp;
mod over_weft;
mod workloads;

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;
use std::{env, fs, future, io, panic, process};

use arrow_array::RecordBatch;
use tokio::sync::mpsc;

use data::Pool;
use workloads::Operator;

/// The capacity of each channel, in batches.
const QUEUE: usize = 16;
const WORKER_THREADS: usize = 2;
/// How long a client waits before it tries again to connect to a process that is still starting.
const CONNECT_PAUSE: Duration = Duration::from_millis(20);

/// A transport's ends of the channels. Processes have ids from 1.
struct Wiring {
    id: u64,
    uses_tls: bool,
    outgoing: Vec<(u64, mpsc::Receiver<RecordBatch>)>,
    incoming: mpsc::Sender<(u64, RecordBatch)>,
}

/// Returns the address on which a process listens for Flight or TCP.
fn address_of(id: u64) -> SocketAddr {
    ([127, 0, 1, id as u8], 7743).into()
}

async fn run(arguments: Vec<String>) -> Result<(), Box<dyn Error + Send + Sync>> {
    let [transport, security, index, processes, workload, shape, rows, count] = &arguments[..]
    else {
        return Err("the top of main.rs describes the arguments".into());
    };
    let (id, processes) = (index.parse::<u64>()? + 1, processes.parse()?);
    let (rows, count): (usize, usize) = (rows.parse()?, count.parse()?);

    let (arrivals, incoming) = mpsc::channel(QUEUE);
    let pools = (1..=processes).map(|sender| (sender, Pool::new(sender, shape, rows))).collect();
    let mut operator = Operator { id, pools, outgoing: Default::default(), incoming };
    let mut wiring =
        Wiring { id, uses_tls: security == "tls", outgoing: vec![], incoming: arrivals };
    for peer in (1..=processes).filter(|&peer| peer != id) {
        let (outlet, batches) = mpsc::channel(QUEUE);
        operator.outgoing.insert(peer, outlet);
        wiring.outgoing.push((peer, batches));
    }
    match transport.as_str() {
        "weft" => over_weft::start(wiring).await,
        "flight" => over_flight::start(wiring).await,
        "tcp" => over_tcp::start(wiring).await,
        _ => return Err(format!("there is no transport {transport}").into()),
    }

    // The warm-up opens the connections, and lets the heap grow to its size.
    operator.exchange(if workload == "request" { 100 } else { count.div_ceil(2) }).await;
    fs::write(format!("{index}/ready"), "")?;
    tokio::task::spawn_blocking(|| io::read_to_string(io::stdin())).await??;
    match workload.as_str() {
        "exchange" => operator.exchange(count).await,
        "keep" => operator.exchange_and_keep(count).await,
        "request" => operator.request(count).await,
        _ => return Err(format!("there is no workload {workload}").into()),
    }
    fs::write(format!("{index}/done"), "")?;
    future::pending().await
}

fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    // tokio would otherwise confine a panic to its task, and the benchmark would hang.
    panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        process::exit(1);
    }));
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(WORKER_THREADS).enable_all().build()?;
    runtime.block_on(runtime.spawn(run(env::args().skip(1).collect())))?
}
