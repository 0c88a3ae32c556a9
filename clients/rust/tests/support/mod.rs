//! What the tests share.

#![allow(dead_code)]

use std::process::Command;
use std::time::{Duration, Instant};

use weft::Options;

include!("cluster.rs");

/// How long a test waits for something that should happen within seconds.
pub const LIMIT: Duration = Duration::from_secs(60);

/// Starts embedded nodes if the variable `TEST_EMBEDDED` is set, and otherwise separate ones.
pub fn start_either(size: u64) -> Cluster {
    #[cfg(feature = "embedded")]
    if std::env::var_os("TEST_EMBEDDED").is_some() {
        return start_embedded(size);
    }
    Cluster::start(size)
}

#[cfg(feature = "embedded")]
pub fn start_embedded(size: u64) -> Cluster {
    let mut cluster = Cluster::start(0);
    (1..=size).for_each(|id| embed_node(&mut cluster, id));
    cluster
}

#[cfg(feature = "embedded")]
pub fn embed_node(cluster: &mut Cluster, id: u64) {
    let settings = weft::Settings::loopback()
        .set("node.id", id)
        .set("node.socket", cluster.socket(id).display())
        .set("cluster.seed", cluster.seed.as_deref().unwrap_or_default())
        .set("gossip.interval", "100ms")
        .set("gossip.phi", 100)
        .set("log.level", "error");
    let node = weft::blocking::Node::start(settings).unwrap();
    cluster.seed.get_or_insert(node.gossip_address().to_string());
    cluster.embedded.push(Box::new(node));
}

/// Options with which a test fails instead of hanging.
pub fn options() -> Options {
    Options::new().timeout(LIMIT)
}

/// Repeats the check until it returns a value.
pub fn eventually<T>(mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + LIMIT;
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(Instant::now() < deadline, "the awaited state was not reached");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Runs the C compiler on a program that uses the libweft which pkg-config finds.
pub fn compile_c(source: &str, name: &str) -> std::path::PathBuf {
    let program = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::write(program.with_extension("c"), source).unwrap();
    let script = r#"eval "cc -Werror -o \"\$0\" \"\$0.c\" $(pkg-config --cflags --libs weft)""#;
    assert!(Command::new("sh").args(["-c", script]).arg(&program).status().unwrap().success());
    program
}
