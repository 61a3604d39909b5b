//! Client libraries that write while a cluster is upgraded.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use redis::cmd;
use segue_lab::{
    child::wait_for,
    client_libraries::{Access, Library, LibraryWriter},
    cluster::{Cluster, Site},
};

use super::limits::is_idle;

/// Maximum write pause for a library on a loaded machine. A failover by Sentinel or the cluster causes a longer one.
const PAUSE_TIME_MAX: Duration = Duration::from_secs(6);
/// Timeout for Sentinels or a cluster to fail over on an idle machine, and for a library to find the new master. Measured: 6 to 8
/// s.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(60);
/// Number of writes that proves that a library has found the new master, rather than just completed requests in flight.
const WRITES: usize = 100;

/// Client libraries that are writing from the clients' host.
pub struct Libraries<'a> {
    lab: &'a Cluster,
    access: Access<'a>,
    writers: Vec<LibraryWriter>,
}

/// The write pause that each library experienced.
pub struct Served<'a> {
    lab: &'a Cluster,
    access: Access<'a>,
    pauses: Vec<(Library, Duration)>,
}

impl<'a> Libraries<'a> {
    pub fn start(lab: &'a Cluster, libraries: &[Library], access: Access<'a>) -> Result<Self> {
        let start = |library: &Library| LibraryWriter::start(*library, &access, &lab.clients);
        let writers = libraries.iter().map(start).collect::<Result<_>>()?;
        Ok(Self { lab, access, writers })
    }

    /// Stops the libraries, and checks that each could read back all its writes and was never blocked for long.
    pub fn assert_served(self) -> Result<Served<'a>> {
        let Self { lab, access, writers } = self;
        let mut pauses = Vec::new();
        for writer in writers {
            let library = writer.library;
            let written = writer.stop()?;
            println!("{library:?}: {written:?}");
            ensure!(
                written.written > 100 && written.missing == 0 && written.longest_pause() <= PAUSE_TIME_MAX,
                "{library:?}: {written:?}\n{}",
                lab.logs()
            );
            pauses.push((library, written.longest_pause()));
        }
        Ok(Served { lab, access, pauses })
    }

    /// Kills a master, and returns how long each library was unable to write.
    fn fail_over(mut self) -> Result<Vec<Duration>> {
        self.await_writes(&vec![0; self.writers.len()])?;
        let written: Vec<usize> = self.writers.iter().map(|writer| count(self.lab, writer.library)).collect();
        masters(self.lab).first().context("no server is master")?.kill();
        self.await_writes(&written)?;
        self.writers.into_iter().map(|writer| Ok(writer.stop()?.longest_pause())).collect()
    }

    /// Waits until each library's key count exceeds its entry in `written`. Fails immediately if a library has exited.
    fn await_writes(&mut self, written: &[usize]) -> Result<()> {
        let lab = self.lab;
        for (writer, written) in self.writers.iter_mut().zip(written) {
            let library = writer.library;
            let has_written = wait_for(FAILOVER_TIME_MAX, || {
                writer.check_runs()?;
                Ok((count(lab, library) > written + WRITES).then_some(()))
            })?;
            has_written.with_context(|| format!("{library:?} does not write\n{}", lab.logs()))?;
        }
        Ok(())
    }
}

impl Served<'_> {
    /// Kills a master on an idle machine, and checks that the failover blocks each library for longer than the upgrade did. Call
    /// this last, because it deletes all data.
    pub fn assert_no_longer_than_a_failover(self) -> Result<()> {
        let Self { lab, access, pauses } = self;
        if !is_idle() || pauses.is_empty() {
            return Ok(());
        }
        for master in masters(lab) {
            // The libraries will begin with the same keys again.
            cmd("FLUSHALL").exec(&mut master.connect()?)?;
        }
        let libraries: Vec<Library> = pauses.iter().map(|(library, _)| *library).collect();
        let own = Libraries::start(lab, &libraries, access)?.fail_over()?;
        for ((library, pause), own) in pauses.into_iter().zip(own) {
            println!("{library:?}: {pause:?} in the upgrade, {own:?} after a failover of the manager's own");
            ensure!(
                pause <= own,
                "{library:?} could not write for {pause:?}, and for {own:?} after a failover"
            );
        }
        Ok(())
    }
}

fn masters(lab: &Cluster) -> Vec<&Arc<Site>> {
    let is_master =
        |site: &&Arc<Site>| site.info("replication").is_ok_and(|info| info.get("role") == Some("master"));
    lab.sites().filter(is_master).collect()
}

/// Returns the number of keys that a library has written, counting only those on masters that are up.
fn count(lab: &Cluster, library: Library) -> usize {
    let prefix = match library {
        Library::RedisPy => "redis-py",
        Library::Ioredis => "ioredis",
        Library::Redigo => "redigo",
        Library::PythonJobs | Library::NodeJobs => unreachable!("they need a link"),
    };
    let keys = |site: &Arc<Site>| -> Result<usize> {
        Ok(cmd("KEYS").arg(format!("{prefix}:*")).query::<Vec<String>>(&mut site.connect()?)?.len())
    };
    masters(lab).into_iter().filter_map(|site| keys(site).ok()).sum()
}
