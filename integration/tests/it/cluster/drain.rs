//! A machine is drained without any client noticing.

use anyhow::{Context as _, Result};
use integration::{NamespaceCluster, eventually};

use super::{THREE, servers};

mod gate {
    use super::*;

    #[tokio::test]
    async fn a_drained_machine_is_emptied_and_no_request_fails() -> Result<()> {
        let cluster = NamespaceCluster::start(&THREE).await?;
        cluster.deploy(&servers(4)?).await?;
        cluster.answers_through(&[1, 2, 3], "web").await?;
        let instances = cluster.instances("web").await?;
        let instance = instances.first().context("there are instances")?;
        let drained = cluster.machine_of(instance.node)?;
        let number = instance.node.to_string();

        let others = cluster.pacemakers_except(&[drained]);
        let loads: Vec<_> = [drained, others[0]].map(|machine| cluster.load(machine, "web", 4)).into();
        for load in &loads {
            load.wait_for(50).await?;
        }

        cluster.pm(&["node", "drain", &number]).await?.success()?;
        cluster.wait_for_exactly("web", 4, &[drained]).await?;
        eventually("the machine is empty", || async { (cluster.servers_alive(&[drained]).ok()? == 0).then_some(()) })
            .await?;
        for load in &loads {
            load.wait_for(50).await?;
        }

        for load in loads {
            load.stop().await.all_answered()?;
        }
        cluster.pm(&["node", "undrain", &number]).await?.success()?;
        cluster.mark_passed();
        Ok(())
    }
}
