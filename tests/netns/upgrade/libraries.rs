//! Client libraries that write while a cluster is upgraded.

use anyhow::{Result, ensure};
use segue_lab::{
    client_libraries::{Access, Library, LibraryWriter},
    cluster::{Cluster, HANG_TIME},
};

/// Client libraries that are writing from the clients' host.
pub struct Libraries<'a> {
    lab: &'a Cluster,
    writers: Vec<LibraryWriter>,
}

impl<'a> Libraries<'a> {
    pub fn start(lab: &'a Cluster, libraries: &[Library], access: &Access<'_>) -> Result<Self> {
        let start = |library: &Library| LibraryWriter::start(*library, access, &lab.clients);
        let writers = libraries.iter().map(start).collect::<Result<_>>()?;
        Ok(Self { lab, writers })
    }

    /// Stops the libraries, and checks that each could read back all its writes and never hung.
    pub fn assert_served(self) -> Result<()> {
        for writer in self.writers {
            let library = writer.library;
            let written = writer.stop()?;
            println!("{library:?}: {written:?}");
            ensure!(
                written.written > 100 && written.missing == 0 && written.longest_pause() <= HANG_TIME,
                "{library:?}: {written:?}\n{}",
                self.lab.logs()
            );
        }
        Ok(())
    }
}
