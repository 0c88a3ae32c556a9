//! A test that changes the whole process, and so must be the only one in its executable.

mod support;

use std::fs::File;
use std::io::ErrorKind;
use std::process::Command;
use std::{env, iter, process};

use support::{Cluster, options};
use weft::tokio::Node;

#[tokio::test]
async fn node_keeps_its_path_and_explains_a_lack_of_descriptors() {
    let _cluster = Cluster::start_as_default();
    let node = Node::new();
    // SAFETY: This is the only test of its process, and its runtime has one thread.
    unsafe { env::set_var("WEFT_NODE_SOCKET", "/nonexistent") };
    let limit = ["--nofile=100:", "--pid", &process::id().to_string()];
    assert!(Command::new("prlimit").args(limit).status().unwrap().success());

    let mut files = Vec::from_iter(iter::from_fn(|| File::open("/dev/null").ok()));
    assert_eq!(node.id().await.unwrap_err().kind(), ErrorKind::OutOfMemory);
    while let Err(error) = node.open("stage", options()).await {
        assert!(error.kind() == ErrorKind::OutOfMemory && error.get_ref().is_some(), "{error:?}");
        files.pop().expect("no number of descriptors is enough");
    }
    assert_eq!(node.id().await.unwrap(), 1);
}
