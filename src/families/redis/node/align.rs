//! Makes the config preserve the only copy across its next start, where a hook has adapted the server's files.

use anyhow::Result;
use segue_store::failure::AlignMode;

use super::{Node, server::ServerFiles};
use crate::files::vital::Vitals;

impl Node<'_> {
    pub(super) async fn align_config(&self, mode: AlignMode) -> Result<()> {
        let (server, data, newest) = match mode {
            AlignMode::Trial => {
                let running = self.observe().await?;
                (running.server.clone(), running.data(), None)
            }
            AlignMode::Edit { newest } => {
                let mut record = self.record().await?;
                self.follow_directory(&mut record)?;
                (record.server()?.clone(), self.newest_files(&record)?, newest)
            }
        };
        let ServerFiles { config, acl } = server.read()?;
        let vitals =
            Vitals { dir: &server.dir, data: &data, newest, limit: self.request.memory_limit.as_ref() };
        let lacking = server.service.account.run(|| Ok(vitals.lacking_in(&config)))?;
        self.reporter.aligned(vitals.align(&config, &lacking, |edited| {
            let files = ServerFiles { config: edited.clone(), acl };
            if mode == AlignMode::Trial { server.check_write(files, false) } else { server.write(&files) }
        }));
        Ok(())
    }
}
