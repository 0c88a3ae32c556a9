//! Runs one process of a job of timely-dataflow, on Weft or on timely's own TCP.
//!
//!     jobs weft|embedded|tcp INDEX PROCESSES WORKERS JOB
//!     JOB: exchange ROUNDS RECORDS | barriers ROUNDS | large RECORDS WORDS | search VERTICES EDGES
//!
//! TCP reads the addresses of the processes from the file `hosts`, and Weft needs none. An embedded
//! node takes its settings from the environment. The process reports to the benchmark through the
//! files `ready`, `result` and `done` in the folder INDEX. It begins the job when its standard
//! input ends.

mod adaptor;
mod jobs;

use std::error::Error;
use std::sync::Once;
use std::{env, fs, io};

use timely::Config;
use timely::worker::Worker;
use weft::{Settings, blocking::Node};

use jobs::Tally;

const STAGE: &str = "timely";
const WARM_UP_ROUNDS: u64 = 5;

fn run(worker: &mut Worker, job: &str, sizes: &[u64]) -> Tally {
    match (job, sizes) {
        ("exchange", &[rounds, records]) => jobs::exchange(worker, rounds, records),
        ("barriers", &[rounds]) => jobs::barriers(worker, rounds),
        ("large", &[records, words]) => jobs::large(worker, records, words),
        ("search", &[vertices, edges]) => jobs::search(worker, vertices, edges),
        _ => panic!("there is no job {job} with the sizes {sizes:?}"),
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [transport, index, processes, workers, job, sizes @ ..] = &arguments[..] else {
        return Err("usage: jobs weft|embedded|tcp INDEX PROCESSES WORKERS JOB SIZE...".into());
    };
    let sizes: Vec<u64> = sizes.iter().map(|size| size.parse()).collect::<Result<_, _>>()?;
    let (job, ready, gate) = (job.clone(), format!("{index}/ready"), Once::new());
    let work = move |worker: &mut Worker| {
        jobs::barriers(worker, WARM_UP_ROUNDS);
        gate.call_once(|| {
            fs::write(&ready, "").unwrap();
            io::read_to_string(io::stdin()).unwrap();
        });
        run(worker, &job, &sizes)
    };

    let embedded = (transport == "embedded").then(|| Node::start(Settings::new())).transpose()?;
    let running = match transport.as_str() {
        "weft" | "embedded" => {
            let node = embedded.as_deref().cloned().unwrap_or_default();
            adaptor::execute(&node, STAGE, processes.parse()?, workers.parse()?, work)?
        }
        "tcp" => {
            let flags = ["-p", index, "-n", processes, "-w", workers, "-h", "hosts"];
            timely::execute(Config::from_args(flags.into_iter().map(String::from))?, work)?
        }
        _ => return Err(format!("there is no transport {transport}").into()),
    };
    let tally: Tally = running.join().into_iter().sum::<Result<_, _>>()?;
    fs::write(format!("{index}/result"), format!("{}\n{}\n", tally.count, tally.checksum))?;
    fs::write(format!("{index}/done"), "")?;
    Ok(())
}
