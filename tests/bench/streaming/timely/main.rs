//! The loads of the benchmark "streaming" on timely-dataflow. ../loads.c describes them.
//!
//!     loads INDEX COUNT groupby FOLDER | latency RECORDS PERIOD_NS | rounds ROUNDS
//!
//! Each process has one worker, which sleeps while it is idle. Waiting until the frontier has
//! passed a timestamp takes the place of aligning a barrier.
use compact_str::CompactString;
use std::fs::File;
use std::hash::BuildHasher;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::time::{Duration, UNIX_EPOCH};
use std::{cell::RefCell, rc::Rc};
use timely::container::CapacityContainerBuilder;
use timely::dataflow::channels::pact::Exchange;
use timely::dataflow::operators::{Operator, Probe};
use timely::dataflow::{InputHandle, ProbeHandle};
use timely::{ExchangeData, worker::Worker};

const WARM_UP_ROUNDS: u64 = 5;
const ROWS_PER_STEP: u64 = 8192;

/// A serial number, the time at which the record was due, and padding to 128 bytes.
type Record = (u64, u64, [u64; 14]);
type Totals = foldhash::HashMap<CompactString, (i64, i64)>;
type Batches<D> = CapacityContainerBuilder<Vec<D>>;

/// A dataflow that routes each record to a worker, and adds it to that worker's state.
struct Shuffle<D: ExchangeData + Clone, S> {
    input: InputHandle<u64, Batches<D>>,
    probe: ProbeHandle<u64>,
    state: Rc<RefCell<S>>,
}

impl<D: ExchangeData + Clone, S: Default + 'static> Shuffle<D, S> {
    /// Builds the dataflow, warms it up, and waits for the end of the standard input.
    fn start(
        worker: &mut Worker,
        route: impl Fn(&D) -> u64 + 'static,
        add: impl Fn(&mut S, D) + 'static,
    ) -> Self {
        let mut shuffle = Self {
            input: InputHandle::new(),
            probe: ProbeHandle::new(),
            state: Rc::default(),
        };
        let state = shuffle.state.clone();
        worker.dataflow(|scope| {
            let records = shuffle.input.to_stream(scope);
            let added =
                records.unary::<Batches<()>, _, _, _>(Exchange::new(route), "add", |_, _| {
                    move |input, _| {
                        let mut state = state.borrow_mut();
                        input.for_each(|_, batch| {
                            batch.drain(..).for_each(|record| add(&mut state, record))
                        })
                    }
                });
            added.probe_with(&shuffle.probe);
        });
        for _ in 0..WARM_UP_ROUNDS {
            shuffle.end_round(worker);
        }
        create(worker, "ready");
        std::io::read_to_string(std::io::stdin()).unwrap();
        shuffle
    }

    /// Begins the next timestamp, which also sends the partial batches.
    fn advance(&mut self) {
        self.input.advance_to(self.input.time() + 1);
    }

    fn end_round(&mut self, worker: &mut Worker) {
        self.advance();
        worker.step_or_park_while(None, || self.probe.less_than(self.input.time()));
    }
}

fn create(worker: &Worker, name: &str) -> BufWriter<File> {
    BufWriter::new(File::create(format!("{}/{name}", worker.index())).unwrap())
}

fn now_ns() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64
}

fn groupby(worker: &mut Worker, folder: &str) {
    let mut shuffle = Shuffle::<(CompactString, i64), Totals>::start(
        worker,
        |(key, _)| foldhash::fast::FixedState::default().hash_one(key),
        |totals, (key, value)| {
            let (count, sum) = totals.entry(key).or_default();
            *count += 1;
            *sum += value;
        },
    );
    let file = File::open(format!("{folder}/{}.csv", worker.index())).unwrap();
    let mut reader = BufReader::with_capacity(1 << 16, file);
    let mut line = String::new();
    let mut rows = 0;
    while reader.read_line(&mut line).unwrap() > 0 {
        let (key, value) = line.trim_ascii_end().rsplit_once(',').unwrap();
        shuffle.input.send((key.into(), value.parse().unwrap()));
        line.clear();
        rows += 1;
        if rows % ROWS_PER_STEP == 0 {
            worker.step();
        }
    }
    shuffle.end_round(worker);
    let mut result = create(worker, "result");
    for (key, (count, sum)) in shuffle.state.borrow().iter() {
        writeln!(result, "{key},{count},{sum}").unwrap();
    }
}

fn latency(worker: &mut Worker, records: u64, period_ns: u64) {
    let mut shuffle = Shuffle::<Record, Vec<u64>>::start(
        worker,
        |(number, ..)| *number,
        |latencies, (_, due_ns, _)| latencies.push(now_ns() - due_ns),
    );
    let offset_ns = period_ns * worker.index() as u64 / worker.peers() as u64;
    let start_ns = (now_ns() / period_ns + 1) * period_ns + offset_ns;
    for number in 0..records {
        let due_ns = start_ns + number * period_ns;
        while let Some(rest_ns) = due_ns.checked_sub(now_ns()) {
            worker.step_or_park(Some(Duration::from_nanos(rest_ns)));
        }
        shuffle.input.send((number, due_ns, [0; 14]));
        shuffle.advance();
        worker.step();
    }
    shuffle.end_round(worker);
    let mut result = create(worker, "result");
    for latency_ns in shuffle.state.borrow().iter() {
        writeln!(result, "{latency_ns}").unwrap();
    }
}

fn rounds(worker: &mut Worker, count: u64) {
    let mut shuffle = Shuffle::<u64, ()>::start(worker, |number| *number, |_, _| ());
    for _ in 0..count {
        shuffle.end_round(worker);
    }
    assert!(!shuffle.probe.less_than(&(WARM_UP_ROUNDS + count)));
}

fn main() {
    let words: Vec<String> = std::env::args().collect();
    let options = ["-p", &words[1], "-n", &words[2], "-h", "hosts"].map(String::from);
    timely::execute_from_args(options.into_iter(), move |worker| {
        let number = |at: usize| words[at].parse::<u64>().unwrap();
        match words[3].as_str() {
            "groupby" => groupby(worker, &words[4]),
            "latency" => latency(worker, number(4), number(5)),
            "rounds" => rounds(worker, number(4)),
            other => panic!("there is no load {other}"),
        }
        create(worker, "done");
        loop {
            worker.step_or_park(None); // Shutting down is not measured.
        }
    })
    .unwrap();
}
