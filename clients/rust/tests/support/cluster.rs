// Real nodes for the tests and the examples in the documentation, which include this file. It needs
// the command `weft` in PATH.

/// Nodes with ids from 1, which are killed when the cluster is dropped.
pub struct Cluster {
    directory: std::path::PathBuf,
    nodes: std::collections::BTreeMap<u64, std::process::Child>,
    seed: Option<String>,
    /// Nodes in this process, which stop when they are dropped.
    embedded: Vec<Box<dyn Send + Sync>>,
}

#[allow(dead_code)]
impl Cluster {
    pub fn start(size: u64) -> Cluster {
        use std::sync::atomic::{AtomicU32, Ordering};
        static CLUSTERS: AtomicU32 = AtomicU32::new(0);

        let number = CLUSTERS.fetch_add(1, Ordering::Relaxed);
        let directory = std::env::temp_dir().join(format!("weft-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let mut cluster =
            Cluster { directory, nodes: Default::default(), seed: None, embedded: vec![] };
        (1..=size).for_each(|id| cluster.start_node(id, &[]));
        cluster
    }

    /// Starts one node, which `Node::new` then finds.
    pub fn start_as_default() -> Cluster {
        let cluster = Cluster::start(1);
        // SAFETY: Each caller is the only test of its process, and has not called libweft yet.
        unsafe { std::env::set_var("WEFT_NODE_SOCKET", cluster.socket(1)) };
        cluster
    }

    /// Starts a node on new ports, after killing its predecessor. The node runs `cat`, and so stops
    /// by itself if the test dies.
    pub fn start_node(&mut self, id: u64, settings: &[&str]) {
        use std::io::Read;
        use std::process::Stdio;

        self.kill_node(id);
        let own = [format!("node.id={id}"), format!("node.name=n{id}")];
        let seed = self.seed.iter().map(|seed| format!("cluster.seed={seed}"));
        let common = ["gossip.bind=127.0.0.1:0", "shuffle.bind=127.0.0.1:0", "admin.bind="];
        let timing = ["gossip.interval=100ms", "gossip.phi=100"];
        let fixed = common.iter().chain(&timing).chain(settings).map(|text| text.to_string());
        let mut node = self
            .command(id, "run")
            .args(fixed.chain(own).chain(seed).flat_map(|setting| ["-s".to_owned(), setting]))
            .args(["--", "sh", "-c", "echo; exec cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(self.log(id)).unwrap())
            .spawn()
            .expect("the tests need the command weft in PATH");
        let readiness = node.stdout.as_mut().unwrap().read_exact(&mut [0]);
        self.nodes.insert(id, node);
        readiness.expect("the node did not start");
        if self.seed.is_none() {
            self.seed = Some(self.address(id, "gossip"));
        }
    }

    /// Returns when the node has been frozen.
    pub fn freeze(&self, id: u64) {
        self.run_script(
            id,
            "kill -STOP $0 && until grep -q '^State:.T' /proc/$0/status; do :; done",
        );
    }

    pub fn thaw(&self, id: u64) {
        self.run_script(id, "kill -CONT $0");
    }

    /// Runs a shell script for each child of `weft run`, one of which is the node. `$0` is its id.
    fn run_script(&self, id: u64, script: &str) {
        let parent = format!("\nPPid:\t{}\n", self.nodes[&id].id());
        for process in std::fs::read_dir("/proc").unwrap().flatten() {
            let status = std::fs::read_to_string(process.path().join("status"));
            if status.is_ok_and(|status| status.contains(&parent)) {
                let mut shell = std::process::Command::new("timeout");
                shell.args(["60", "sh", "-c", script]).arg(process.file_name());
                assert!(shell.status().unwrap().success());
            }
        }
    }

    pub fn kill_node(&mut self, id: u64) {
        if let Some(mut node) = self.nodes.remove(&id) {
            node.kill().unwrap();
            node.wait().unwrap();
        }
    }

    pub fn socket(&self, id: u64) -> std::path::PathBuf {
        self.directory.join(format!("{id}.sock"))
    }

    /// Returns the address on which the node listens for "gossip" or for "shuffle".
    pub fn address(&self, id: u64, service: &str) -> String {
        let output = self.command(id, "info").args(["-o", "json"]).output().unwrap();
        let json = String::from_utf8(output.stdout).unwrap();
        let (_, rest) = json.split_once(&format!(r#""{service}":{{"addr":""#)).expect(&json);
        rest.split('"').next().unwrap().to_owned()
    }

    /// Returns how many connections for records the node has.
    pub fn connections(&self, id: u64) -> usize {
        let output = self.command(id, "info").args(["-o", "json"]).output().unwrap();
        let json = String::from_utf8(output.stdout).unwrap();
        let (_, rest) = json.split_once(r#""connections":"#).expect(&json);
        rest.split(',').next().unwrap().parse().unwrap()
    }

    fn command(&self, id: u64, name: &str) -> std::process::Command {
        let mut command = std::process::Command::new("weft");
        command.arg(name).arg("-S").arg(self.socket(id));
        command
    }

    /// Returns what the node has logged so far.
    pub fn logged(&self, id: u64) -> String {
        std::fs::read_to_string(self.log(id)).unwrap()
    }

    fn log(&self, id: u64) -> std::path::PathBuf {
        self.directory.join(format!("{id}.log"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        while let Some(&id) = self.nodes.keys().next() {
            self.kill_node(id);
            if std::thread::panicking() {
                eprintln!("node {id}:\n{}", self.logged(id));
            }
        }
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
