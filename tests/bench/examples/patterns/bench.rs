//! The cluster that all measurements share, and the code that prints their results.

use anyhow::Result;
use ringfence_client::Client;
use ringfence_harness::TestCluster;

pub struct Bench {
    pub cluster: TestCluster,
    pub client: Client,
    small: bool,
    json: bool,
}

impl Bench {
    pub async fn start(small: bool, json: bool) -> Result<Self> {
        let cluster = TestCluster::start(3).await;
        Ok(Self { client: Client::connect(cluster.endpoints()).await?, cluster, small, json })
    }

    /// Returns `small` with `--small`, and otherwise `full`.
    pub fn size<T>(&self, full: T, small: T) -> T {
        if self.small { small } else { full }
    }

    pub fn rounds(&self) -> usize {
        self.size(5, 1)
    }

    /// Runs the rounds one after another, and reports their median and range.
    pub async fn median(&self, what: &str, goal: &str, mut round: impl AsyncFnMut(usize) -> Result<f64>) -> Result<()> {
        let mut figures = Vec::new();
        for number in 0..self.rounds() {
            figures.push(round(number).await?);
        }
        self.report(what, goal, figures);
        Ok(())
    }

    /// Prints the median and the range. `what` names the unit, and `goal` may be empty.
    pub fn report(&self, what: &str, goal: &str, mut figures: Vec<f64>) {
        figures.sort_by(f64::total_cmp);
        let (least, median, most) = (figures[0], figures[figures.len() / 2], figures[figures.len() - 1]);
        if self.json {
            println!("{}", serde_json::json!({ "what": what, "median": median, "rounds": figures, "goal": goal }));
        } else {
            let goal = if goal.is_empty() { String::new() } else { format!("; goal: {goal}") };
            println!("{median:>10.2}  {what} ({least:.2} to {most:.2}{goal})");
        }
    }
}
