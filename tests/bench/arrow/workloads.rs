//! What the processes do with their channels. Each checks the content and order of every batch.

use std::collections::BTreeMap;
use std::mem;

use arrow_array::RecordBatch;
use tokio::sync::mpsc;

use crate::data::Pool;

/// A workload's ends of the channels, and the batches that each process sends.
pub struct Operator {
    pub id: u64,
    pub pools: BTreeMap<u64, Pool>,
    pub outgoing: BTreeMap<u64, mpsc::Sender<RecordBatch>>,
    pub incoming: mpsc::Receiver<(u64, RecordBatch)>,
}

impl Operator {
    /// Sends `count` batches to each other process, and drops the batches that arrive.
    pub async fn exchange(&mut self, count: usize) {
        self.send_to_all(count);
        self.receive_from_all(count, |pool, number, batch| pool.check(number, &batch)).await;
    }

    /// Keeps its whole input, as a hash join does. It checks the batches only at the end, and so
    /// notices if a transport has reused their memory.
    pub async fn exchange_and_keep(&mut self, count: usize) {
        let mut kept = Vec::new();
        self.send_to_all(count);
        self.receive_from_all(count, |pool, number, batch| {
            kept.push((pool.clone(), number, batch));
        })
        .await;
        for (pool, number, batch) in &kept {
            pool.check(*number, batch);
        }
        mem::forget(kept); // Freeing the input is not a cost of the transport.
    }

    /// Process 1 sends one batch at a time, which process 2 sends back.
    pub async fn request(&mut self, count: usize) {
        for number in 0..count {
            match self.id {
                1 => {
                    self.outgoing[&2].send(self.pools[&1].batch(number)).await.unwrap();
                    let (_, reply) = self.incoming.recv().await.unwrap();
                    self.pools[&1].check(number, &reply);
                }
                2 => {
                    let (from, batch) = self.incoming.recv().await.unwrap();
                    self.outgoing[&from].send(batch).await.unwrap();
                }
                _ => return,
            }
        }
    }

    fn send_to_all(&self, count: usize) {
        for outlet in self.outgoing.values() {
            let (outlet, pool) = (outlet.clone(), self.pools[&self.id].clone());
            tokio::spawn(async move {
                for number in 0..count {
                    outlet.send(pool.batch(number)).await.unwrap();
                }
            });
        }
    }

    /// Passes each batch to `consume`, with its sender's pool and its position in that stream.
    async fn receive_from_all(
        &mut self,
        count: usize,
        mut consume: impl FnMut(&Pool, usize, RecordBatch),
    ) {
        let mut received = BTreeMap::<u64, usize>::new();
        for _ in 0..count * self.outgoing.len() {
            let (from, batch) = self.incoming.recv().await.unwrap();
            let number = received.entry(from).or_default();
            consume(&self.pools[&from], *number, batch);
            *number += 1;
        }
        assert!(received.values().all(|&number| number == count), "{received:?}");
    }
}
