//! Actions that replace certificates, as docs/security.md describes them.

use std::{fs, path::Path};

use anyhow::{Result, ensure};

use super::{
    commands,
    site::{EVENTUALLY, MACHINES, Site},
};
use crate::wait::until;

const REFUSED: &str = "certificates-refused";

impl Site {
    /// Has a node read its files, and waits until they are in force. Sometimes it is restarted instead.
    async fn reload(&mut self, n: usize) -> Result<()> {
        if self.seed.one_in(4) {
            return self.restart(&[n]).await;
        }
        let count =
            || Ok::<_, std::io::Error>(self.nodes[n].output()?.matches(" in force").count());
        let before = count()?;
        self.nodes[n].signal(libc::SIGHUP)?;
        let answered = || async {
            ensure!(count()? > before, "no answer in the log");
            Ok(())
        };
        until("a node reads its certificates", EVENTUALLY, answered).await?;
        self.check_appends(REFUSED).await
    }

    async fn renew_file(&mut self, file: &Path, authority_key: &Path) -> Result<()> {
        let renew = |site: &Self| {
            let mut command = site.cli(&["cert", "renew", "--authority-key"])?;
            command.arg(authority_key).arg(file);
            Ok(command)
        };
        self.repeat(renew).await.map(drop)
    }

    pub(super) async fn renew(
        &mut self,
        order: [usize; MACHINES],
        authority_key: &Path,
    ) -> Result<()> {
        for n in order {
            self.renew_file(&self.dir(n).join("node.pem"), authority_key).await?;
            self.reload(n).await?;
        }
        self.renew_file(&self.own("client-root.pem"), authority_key).await
    }

    async fn trust(&mut self, order: [usize; MACHINES], authorities: &str) -> Result<()> {
        let replace = |file: &Path| {
            fs::write(file.with_extension("next"), authorities)?;
            fs::rename(file.with_extension("next"), file)
        };
        replace(&self.own("ca.pem"))?;
        for n in order {
            replace(&self.dir(n).join("ca.pem"))?;
            self.reload(n).await?;
        }
        Ok(())
    }

    pub(super) async fn replace_authority(&mut self, order: [usize; MACHINES]) -> Result<()> {
        let cluster = self.replica(0).await?.status().await?.cluster_id;
        let (cluster, new) = (uuid::Uuid::from_slice(&cluster)?.to_string(), self.own("new"));
        let mut init = self.cli(&["cert", "init", "--force", "--cluster-id", &cluster, "--dir"])?;
        init.arg(&new);
        commands::run(init).await?;
        let authority = fs::read_to_string(new.join("ca.pem"))?;
        let both = authority.clone() + &fs::read_to_string(self.own("ca.pem"))?;
        self.trust(order, &both).await?;
        self.renew(order, &new.join("ca.key")).await?;
        self.trust(order, &authority).await?;
        fs::copy(new.join("ca.key"), self.own("ca.key"))?;
        // Only a new connection shows whether the nodes accept each other.
        self.restart(&order[..1]).await
    }
}
