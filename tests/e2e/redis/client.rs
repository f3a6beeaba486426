//! A minimal Redis client. It never reconnects by itself, so that tests see each closed connection.

use ringfence_cluster::Builder;
use ringfence_harness::{
    TestCluster,
    wait::within,
    zookeeper::{Stream, dial_address},
};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

/// The reply that this client returns when the connection is closed.
pub const CLOSED: &str = "closed";
pub const NIL: &str = "$-1";

pub fn cluster(nodes: usize) -> Builder {
    TestCluster::steady(nodes).redis()
}

pub struct Redis(BufReader<Box<dyn Stream>>);

impl Redis {
    /// Starts a cluster, and connects to its first node.
    pub async fn with_cluster(builder: Builder) -> (TestCluster, Self) {
        let cluster = TestCluster::of(builder).await;
        let redis = Self::open(&cluster, 1).await;
        (cluster, redis)
    }

    pub async fn open(cluster: &TestCluster, node: u64) -> Self {
        Self(BufReader::new(dial_address(cluster, cluster.node(node).redis_address().unwrap()).await))
    }

    pub async fn send_bytes(&mut self, bytes: &[u8]) {
        // Ignore write errors: the next read reports a closed connection.
        let _ = self.0.write_all(bytes).await;
    }

    /// Sends an inline request.
    pub async fn send(&mut self, line: &str) {
        self.send_bytes(format!("{line}\r\n").as_bytes()).await;
    }

    pub async fn ask(&mut self, line: &str) -> String {
        self.send(line).await;
        self.reply().await
    }

    /// Sends a pipeline, and returns its replies.
    pub async fn all<const N: usize>(&mut self, lines: [&str; N]) -> [String; N] {
        self.send(&lines.join("\r\n")).await;
        let mut replies = [const { String::new() }; N];
        for reply in &mut replies {
            *reply = self.reply().await;
        }
        replies
    }

    pub async fn number(&mut self, line: &str) -> i64 {
        let reply = self.ask(line).await;
        reply.strip_prefix(':').and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("{line}: {reply}"))
    }

    /// Returns the next reply, formatted as one line and without the length prefixes of strings.
    pub async fn reply(&mut self) -> String {
        within("a reply", self.read()).await.unwrap_or_else(|| CLOSED.to_owned())
    }

    async fn read(&mut self) -> Option<String> {
        let (mut words, mut missing) = (Vec::new(), 1);
        while missing > 0 {
            let mut line = String::new();
            self.0.read_line(&mut line).await.ok()?;
            let line = line.strip_suffix("\r\n")?;
            let count = line[1..].parse::<usize>().ok();
            missing -= 1;
            words.push(match (&line[..1], count) {
                ("$" | "=", Some(bytes)) => {
                    let mut text = vec![0; bytes + 2];
                    self.0.read_exact(&mut text).await.ok()?;
                    String::from_utf8_lossy(&text[..bytes]).into_owned()
                }
                (kind @ ("*" | ">" | "%"), Some(count)) => {
                    missing += if kind == "%" { 2 * count } else { count };
                    line.to_owned()
                }
                _ => line.to_owned(),
            });
        }
        Some(words.join(" "))
    }
}

#[track_caller]
pub fn begins(reply: &str, start: &str) {
    assert!(reply.starts_with(start), "{reply:.300} doesn't begin with {start}");
}
