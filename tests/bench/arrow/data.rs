//! The batches, and their check.

use std::array;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Float64Type, Int64Type};
use arrow_array::{Array, ArrayRef, Float64Array, Int64Array, RecordBatch, StringArray};

const POOL_BATCHES: usize = 5;
const WIDE_COLUMNS: u64 = 200;
const STRING_COLUMNS: u64 = 4;
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// The batches that one process sends in turn, each with its checksum.
#[derive(Clone)]
pub struct Pool(Arc<[(RecordBatch, u64); POOL_BATCHES]>);

impl Pool {
    pub fn new(sender: u64, shape: &str, rows: usize) -> Pool {
        Pool(Arc::new(array::from_fn(|index| {
            let batch = generate(sender * POOL_BATCHES as u64 + index as u64, shape, rows as u64);
            let sum = checksum(&batch);
            (batch, sum)
        })))
    }

    pub fn batch(&self, number: usize) -> RecordBatch {
        self.0[number % POOL_BATCHES].0.clone()
    }

    pub fn check(&self, number: usize, batch: &RecordBatch) {
        let (expected, sum) = &self.0[number % POOL_BATCHES];
        assert_eq!((batch.num_rows(), checksum(batch)), (expected.num_rows(), *sum));
    }
}

fn generate(seed: u64, shape: &str, rows: u64) -> RecordBatch {
    let values = |column: u64| {
        (0..rows).map(move |row| (seed << 40 | column << 32 | row).wrapping_mul(GOLDEN_RATIO))
    };
    let integers = |column| -> ArrayRef {
        Arc::new(Int64Array::from_iter_values(values(column).map(u64::cast_signed)))
    };
    let strings =
        |column| -> ArrayRef { Arc::new(StringArray::from_iter(values(column).map(text_or_null))) };
    let columns: Vec<ArrayRef> = match shape {
        // A row has 40 bytes.
        "orders" => vec![
            integers(0),
            integers(1),
            Arc::new(Float64Array::from_iter_values(values(2).map(|value| value as f64))),
            Arc::new(StringArray::from_iter_values(
                values(3).map(|value| format!("{:012x}", value >> 16)),
            )),
        ],
        "wide" => (0..WIDE_COLUMNS).map(integers).collect(),
        "strings" => (0..STRING_COLUMNS).map(strings).collect(),
        _ => panic!("there is no shape {shape}"),
    };
    let is_nullable = shape == "strings";
    let fields = columns.into_iter().enumerate();
    let fields = fields.map(|(index, column)| (format!("c{index}"), column, is_nullable));
    RecordBatch::try_from_iter_with_nullable(fields).unwrap()
}

/// One value in eight is null, and the others have up to 56 bytes.
fn text_or_null(value: u64) -> Option<String> {
    let repeats = (value >> 61) as usize;
    (repeats > 0).then(|| format!("{:08x}", value as u32).repeat(repeats))
}

/// Covers every buffer of every column, and the order of the columns.
fn checksum(batch: &RecordBatch) -> u64 {
    batch.columns().iter().fold(0, |sum: u64, column| {
        let nulls = column.nulls().map_or(0, |nulls| sum_of_words(nulls.validity()));
        sum.wrapping_mul(GOLDEN_RATIO).wrapping_add(nulls).wrapping_add(sum_of_values(column))
    })
}

fn sum_of_values(column: &ArrayRef) -> u64 {
    if let Some(integers) = column.as_primitive_opt::<Int64Type>() {
        return sum_of_words(integers.values().inner());
    }
    if let Some(floats) = column.as_primitive_opt::<Float64Type>() {
        return sum_of_words(floats.values().inner());
    }
    let strings = column.as_string::<i32>();
    sum_of_words(strings.offsets().inner().inner()).wrapping_add(sum_of_words(strings.values()))
}

fn sum_of_words(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let words = words.iter().map(|&word| u64::from_le_bytes(word));
    words.chain(rest.iter().map(|&byte| byte.into())).fold(0, u64::wrapping_add)
}
