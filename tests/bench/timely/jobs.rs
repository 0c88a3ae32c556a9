//! Ordinary programs for timely, which do not know what carries their messages.
//!
//! Each job divides a fixed input among the workers. The sum of the workers' results therefore
//! does not depend on their number, and a run with a single worker gives the correct answer.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::iter::Sum;
use std::rc::Rc;

use timely::container::CapacityContainerBuilder;
use timely::dataflow::InputHandle;
use timely::dataflow::channels::pact;
use timely::dataflow::operators::{
    ConnectLoop, Exchange, Feedback, Input, Inspect, Operator, Probe, ToStream,
};
use timely::worker::Worker;

const RECORDS_PER_STEP: usize = 16384;

/// The number of values that a worker has seen, and a checksum that ignores their order.
#[derive(Clone, Copy, Default)]
pub struct Tally {
    pub count: u64,
    pub checksum: u64,
}

impl Tally {
    fn plus(self, words: &[u64]) -> Self {
        let hash = words.iter().fold(0, |hash: u64, word| hash.rotate_left(13) ^ word);
        Self { count: self.count + 1, checksum: self.checksum.wrapping_add(scramble(hash)) }
    }
}

impl Sum for Tally {
    fn sum<I: Iterator<Item = Self>>(tallies: I) -> Self {
        tallies.fold(Self::default(), |sum, tally| Self {
            count: sum.count + tally.count,
            checksum: sum.checksum.wrapping_add(tally.checksum),
        })
    }
}

/// The output function of the generator SplitMix64.
fn scramble(seed: u64) -> u64 {
    let mut bits = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

/// Returns this worker's share of the numbers below `count`.
fn share(worker: &Worker, count: u64) -> impl Iterator<Item = u64> + 'static {
    (worker.index() as u64..count).step_by(worker.peers())
}

fn finish(worker: &mut Worker) {
    while worker.has_dataflows() {
        worker.step_or_park(None);
    }
}

/// In each round, routes `records` records of 32 bytes by a random key, and waits for all of them.
pub fn exchange(worker: &mut Worker, rounds: u64, records: u64) -> Tally {
    let tally = Rc::new(Cell::new(Tally::default()));
    let seen = tally.clone();
    let mut input = InputHandle::new();
    let probe = worker.dataflow(|scope| {
        scope
            .input_from(&mut input)
            .container::<Vec<[u64; 4]>>()
            .exchange(|record| record[0])
            .inspect(move |record| seen.set(seen.get().plus(record)))
            .probe()
            .0
    });
    for round in 0..rounds {
        for (sent, number) in share(worker, records).enumerate() {
            let serial = round * records + number;
            input.send([scramble(serial), serial, round, number]);
            if (sent + 1) % RECORDS_PER_STEP == 0 {
                worker.step();
            }
        }
        input.advance_to(round + 1);
        worker.step_or_park_while(None, || probe.less_than(input.time()));
    }
    tally.get()
}

/// Passes barriers without sending records. No worker begins a round before all workers have ended
/// the previous one. The workers take turns at counting the rounds.
pub fn barriers(worker: &mut Worker, rounds: u64) -> Tally {
    let mut tally = Tally::default();
    let mut input = InputHandle::new();
    let probe =
        worker.dataflow(|scope| scope.input_from(&mut input).container::<Vec<()>>().probe().0);
    for round in 0..rounds {
        input.advance_to(round + 1);
        worker.step_or_park_while(None, || probe.less_than(input.time()));
        if round as usize % worker.peers() == worker.index() {
            tally = tally.plus(&[round]);
        }
    }
    tally
}

/// Routes `records` records of `words` words each. timely makes one message of hundreds of records,
/// whatever their size, so this job's messages can be much larger than a record of Weft.
pub fn large(worker: &mut Worker, records: u64, words: u64) -> Tally {
    let tally = Rc::new(Cell::new(Tally::default()));
    let seen = tally.clone();
    let record =
        move |number: u64| (0..words).map(|word| scramble(number * words + word)).collect();
    let records = share(worker, records).map::<Vec<u64>, _>(record);
    worker.dataflow::<u64, _, _>(|scope| {
        records
            .to_stream(scope)
            .container::<Vec<Vec<u64>>>()
            .exchange(|record| record[0])
            .inspect(move |record| seen.set(seen.get().plus(record)));
    });
    finish(worker);
    tally.get()
}

/// The vertices that one worker owns, with the edges that leave them.
struct Subgraph {
    workers: usize,
    targets: Vec<Vec<u32>>,
    is_visited: Vec<bool>,
}

impl Subgraph {
    fn new(vertices: u64, workers: usize) -> Self {
        let owned = (vertices as usize).div_ceil(workers);
        Self { workers, targets: vec![Vec::new(); owned], is_visited: vec![false; owned] }
    }

    fn add_edge(&mut self, (source, target): (u32, u32)) {
        self.targets[source as usize / self.workers].push(target);
    }

    /// Returns the neighbours of the vertex, unless it has been visited before.
    fn visit(&mut self, vertex: u32) -> Option<&[u32]> {
        let slot = vertex as usize / self.workers;
        let was_visited = std::mem::replace(&mut self.is_visited[slot], true);
        (!was_visited).then(|| &self.targets[slot][..])
    }
}

/// Searches a random graph breadth first from vertex 0, and tallies the depth of each vertex.
///
/// The timestamp is the depth. The vertices of one depth are visited when timely guarantees that
/// all edges and all shallower vertices have arrived, so a message that came late would change the
/// result.
pub fn search(worker: &mut Worker, vertices: u64, edges: u64) -> Tally {
    let tally = Rc::new(Cell::new(Tally::default()));
    let seen = tally.clone();
    let mut graph = Subgraph::new(vertices, worker.peers());
    let random_vertex = move |seed| (scramble(seed) % vertices) as u32;
    let edges = share(worker, edges).map(move |n| (random_vertex(2 * n), random_vertex(2 * n + 1)));
    let owns_root = worker.index() == 0;

    worker.dataflow::<u64, _, _>(|scope| {
        let (feedback, reached) = scope.feedback::<Vec<u32>>(1);
        let edges = edges.to_stream(scope).container::<Vec<_>>();
        let neighbours = edges.binary_frontier::<_, CapacityContainerBuilder<_>, _, _, _, _>(
            reached,
            pact::Exchange::new(|(source, _): &(u32, u32)| u64::from(*source)),
            pact::Exchange::new(|vertex: &u32| u64::from(*vertex)),
            "search",
            |capability, _| {
                let mut levels = BTreeMap::new();
                if owns_root {
                    levels.insert(0, (capability, vec![0]));
                }
                move |(edges, edges_frontier), (reached, reached_frontier), output| {
                    edges.for_each_stamp(|_, batches| {
                        batches
                            .flat_map(|batch| batch.drain(..))
                            .for_each(|edge| graph.add_edge(edge));
                    });
                    reached.for_each_stamp(|stamp, batches| {
                        let capability = stamp.retain_least(output.output_index()).unwrap();
                        let depth = *capability.time();
                        let (_, level) = levels.entry(depth).or_insert((capability, Vec::new()));
                        batches.for_each(|batch| level.append(batch));
                    });
                    while let Some(next) = levels.first_entry() {
                        let depth = *next.key();
                        if edges_frontier.less_equal(&depth) || reached_frontier.less_equal(&depth)
                        {
                            break;
                        }
                        let (capability, level) = next.remove();
                        let mut session = output.session(&capability);
                        for vertex in level {
                            if let Some(targets) = graph.visit(vertex) {
                                seen.set(seen.get().plus(&[vertex.into(), depth]));
                                session.give_iterator(targets.iter().copied());
                            }
                        }
                    }
                }
            },
        );
        neighbours.connect_loop(feedback);
    });
    finish(worker);
    tally.get()
}
