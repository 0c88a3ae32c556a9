//! One side of the benchmark `tests/bench/rust_bench.py`, which sends small records from node 1 to
//! node 2.
//!
//! usage: cost threads|tasks SENDERS RECORDS

use std::{env, io, thread};

use tokio::task::JoinSet;
use weft::{Barrier, Message, Options};

const RECORD: [u8; 64] = [1; 64];

fn with_threads(senders: usize, records: usize) -> io::Result<()> {
    let (tx, mut rx) = weft::blocking::Node::new().open("cost", Options::new())?;
    if tx.id() == 1 {
        tx.list(2)?;
        thread::scope(|scope| {
            for _ in 0..senders {
                scope
                    .spawn(|| (0..records / senders).for_each(|_| tx.send_to(2, &RECORD).unwrap()));
            }
        });
        tx.fan_out_barrier(&mut vec![2], Barrier::new(1))?;
    } else {
        let mut received = 0;
        while let Some((_, Message::Record(record))) = rx.recv()? {
            received += record.len();
        }
        assert_eq!(received, records * RECORD.len());
    }
    tx.flush()
}

async fn with_tasks(senders: usize, records: usize) -> io::Result<()> {
    let (mut tx, mut rx) = weft::tokio::Node::new().open("cost", Options::new()).await?;
    if tx.id() == 1 {
        tx.list(2).await?;
        let mut tasks = JoinSet::new();
        for mut tx in vec![tx.clone(); senders] {
            tasks.spawn(async move {
                for _ in 0..records / senders {
                    tx.send_to(2, &RECORD).await.unwrap();
                }
            });
        }
        tasks.join_all().await;
        tx.fan_out_barrier(&mut vec![2], Barrier::new(1)).await?;
    } else {
        let mut received = 0;
        while let Some((_, Message::Record(record))) = rx.recv().await? {
            received += record.len();
        }
        assert_eq!(received, records * RECORD.len());
    }
    tx.flush().await
}

fn main() -> io::Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [kind, senders, records] = &arguments[..] else {
        eprintln!("to run this benchmark, type: ./dev bench rust");
        return Ok(());
    };
    let (senders, records) = (senders.parse().unwrap(), records.parse().unwrap());
    if kind == "threads" {
        return with_threads(senders, records);
    }
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(runtime.spawn(with_tasks(senders, records)))?
}
