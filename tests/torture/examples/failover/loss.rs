//! Makes the cluster lose its leader, and brings that node back.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use ringfence_cluster::Cluster;
use ringfence_simulation::{history::Machine, schedule::Link};
use ringfence_torture::firewall::{Firewall, Wanted};

use crate::arguments::How;

/// Takes nodes out of a cluster in the way that `how` selects, and brings them back.
pub struct Loss {
    pub how: How,
    pub cluster: Cluster,
    /// The firewall between the servers, if they have their own networks.
    pub firewall: Option<Firewall>,
}

impl Loss {
    /// Kills, stops, freezes or cuts off a node.
    pub async fn strike(&self, id: u64) -> Result<()> {
        let node = self.cluster.node(id)?;
        match (self.how, &self.firewall) {
            (How::Killed, _) => node.kill().await?,
            (How::Stopped, _) => node.stop().await?,
            (How::Frozen, _) => node.pause().await?,
            (How::CutOff, Some(firewall)) => firewall.set(&Wanted { cut: self.links(id), lost: Vec::new() }).await?,
            (How::CutOff, None) => bail!("nodes without networks of their own can't be cut off"),
        }
        Ok(())
    }

    /// Brings the node back, and waits until it follows a leader.
    ///
    /// # Errors
    /// If the node doesn't come back, or if the firewall dropped no packet on one of the node's cut
    /// links.
    pub async fn mend(&self, id: u64) -> Result<()> {
        if self.how == How::Frozen {
            self.cluster.node(id)?.resume().await?;
            return Ok(self.cluster.wait_ready().await?);
        }
        let Some(firewall) = &self.firewall else {
            return Ok(self.cluster.start_node(id).await?);
        };
        let dropped = firewall.dropped().await?;
        firewall.set(&Wanted::default()).await?;
        let through: Vec<Link> = self.links(id).into_iter().filter(|link| dropped.on(&[*link]) == 0).collect();
        if !through.is_empty() {
            bail!("not one packet was dropped on {through:?}, which were cut");
        }
        Ok(self.cluster.wait_ready().await?)
    }

    /// The links between a node and all others, in both directions.
    fn links(&self, id: u64) -> BTreeSet<Link> {
        let others = self.cluster.nodes().iter().map(|node| node.id()).filter(|other| *other != id);
        let pair =
            |other| [(Machine::Server(id), Machine::Server(other)), (Machine::Server(other), Machine::Server(id))];
        others.flat_map(pair).collect()
    }
}
