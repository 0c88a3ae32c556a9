//! Three peers add up orders by customer, and take consistent snapshots while they keep sending.
//!
//! Each peer has an embedded node. They share one process here, so that `cargo run` is enough.
//! On a cluster, each process would start one node with `Settings::new()`, and call [`run_peer`].

mod exchange;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_array::{Int64Array, RecordBatch};
use arrow_schema::{DataType, Field, Schema};
use tokio::task::JoinSet;
use weft::{Embedded, Settings, tokio::Node};

use exchange::{Event, Input, Output, Result};

const PEERS: u64 = 3;
const CHECKPOINTS: u64 = 3;
const BATCHES_PER_CHECKPOINT: u64 = 20;
const BATCH_ROWS: u64 = 8192;
const CUSTOMERS: u64 = 10_000;

/// The cents that each customer has spent.
type Totals = BTreeMap<i64, i64>;

fn schema() -> Schema {
    let column = |name| Field::new(name, DataType::Int64, false);
    Schema::new(vec![column("customer"), column("cents")])
}

/// Stands for the engine's source. Returns one batch of a peer's input.
fn read_orders(peer: u64, batch: u64) -> Result<RecordBatch> {
    let first = (batch * PEERS + peer) * BATCH_ROWS;
    let column = |limit| {
        let random = (first..first + BATCH_ROWS).map(|row| row.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        Arc::new(Int64Array::from_iter_values(random.map(|bits| ((bits >> 32) % limit) as i64)))
    };
    RecordBatch::try_new(Arc::new(schema()), vec![column(CUSTOMERS), column(4999)])
}

/// Returns the batches that each peer reads between the previous checkpoint and this one.
fn batches_of(checkpoint: u64) -> Range<u64> {
    (checkpoint - 1) * BATCHES_PER_CHECKPOINT..checkpoint * BATCHES_PER_CHECKPOINT
}

fn add_up(totals: &mut Totals, orders: &RecordBatch) {
    let column = |name| orders[name].as_primitive::<Int64Type>().values();
    for (&customer, cents) in column("customer").iter().zip(column("cents")) {
        *totals.entry(customer).or_default() += cents;
    }
}

async fn produce(peer: u64, mut output: Output) -> Result<Output> {
    for checkpoint in 1..=CHECKPOINTS {
        for batch in batches_of(checkpoint) {
            output.send(&read_orders(peer, batch)?, "customer").await?;
        }
        output.send_barrier(checkpoint).await?;
    }
    Ok(output)
}

/// Returns the snapshot of each checkpoint. An engine would store these with its source's position.
async fn consume(input: &mut Input) -> Result<BTreeMap<u64, Totals>> {
    let (mut totals, mut snapshots) = (Totals::new(), BTreeMap::new());
    while !snapshots.contains_key(&CHECKPOINTS) {
        match input.next().await? {
            Event::Batch(orders) => add_up(&mut totals, &orders),
            Event::Checkpoint(checkpoint) => {
                snapshots.insert(checkpoint, totals.clone());
            }
        }
    }
    Ok(snapshots)
}

async fn run_peer(peer: u64, node: Node) -> Result<BTreeMap<u64, Totals>> {
    let (output, mut input) = exchange::open(&node, "orders", PEERS as usize, &schema()).await?;
    // An error of either half must end the other half too. Dropping the set stops the producer, and
    // so closes the peer, which tells the other peers.
    let mut producer = JoinSet::new();
    producer.spawn(produce(peer, output));
    let produced = async { producer.join_all().await.remove(0) };
    let (output, snapshots) = tokio::try_join!(produced, consume(&mut input))?;
    output.finish().await?;
    Ok(snapshots)
}

/// Compares the peers' snapshots with the totals that a single thread computes.
fn check(results: &[BTreeMap<u64, Totals>]) -> Result<()> {
    let mut expected = Totals::new();
    for checkpoint in 1..=CHECKPOINTS {
        for batch in batches_of(checkpoint) {
            for peer in 0..PEERS {
                add_up(&mut expected, &read_orders(peer, batch)?);
            }
        }
        // A customer that two peers had counted would appear twice in this list.
        let mut found = Vec::from_iter(results.iter().flat_map(|result| &result[&checkpoint]));
        found.sort();
        assert!(found.into_iter().eq(&expected), "checkpoint {checkpoint} is wrong");

        let (customers, cents) = (expected.len(), expected.values().sum::<i64>());
        println!("checkpoint {checkpoint} is correct: {customers} customers, {cents} cents");
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut nodes: Vec<Embedded<Node>> = Vec::new();
    let mut peers = JoinSet::new();
    for peer in 0..PEERS {
        let mut settings = Settings::loopback().set("log.level", "warn");
        if let Some(first) = nodes.first() {
            settings = settings.set("cluster.seed", first.gossip_address());
        }
        let node = Node::start(settings).await?;
        peers.spawn(run_peer(peer, Node::clone(&node)));
        nodes.push(node);
    }

    let mut results = Vec::new();
    while let Some(result) = peers.join_next().await {
        results.push(result.expect("a peer has panicked")?);
    }
    for node in nodes {
        node.stop().await;
    }
    check(&results)
}
