//! The demo's bad release: an application's script that Redis 6.0 runs and 8.0 rejects.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, command};

use crate::{operator::Operator, show};

/// From 7.0 on, a script may not change Lua's libraries.
const EXTENDS_LUA: &str = "function table.last(list) return list[#list] end return 1";
const CALLS_PER_POLL: usize = 10;
/// Timeout for the rollback to reach the application, which only a hang exceeds.
const RELIEF_TIME_MAX: Duration = Duration::from_secs(60);

pub struct Application {
    /// A sidecar's link to the master.
    pub link: SocketAddr,
}

impl Application {
    pub fn run_script(&self) -> Result<()> {
        let mut master = redis::Client::open(format!("redis://{}", self.link))?.get_connection()?;
        Ok(command!("EVAL", EXTENDS_LUA, 0).exec(&mut master)?)
    }

    /// Keeps calling the script on the new release until Segue holds the upgrade for that, and shows what it says.
    pub fn fail_until_noticed(&self, operator: &Operator) -> Result<()> {
        show("the demo now causes a failure on purpose: its application calls a script that 8.0 rejects");
        let error = self.run_script().err().context("the new release runs the script")?;
        show(&format!("  {error}"));
        operator.wait_for_pause(|| {
            ensure!((0..CALLS_PER_POLL).all(|_| self.run_script().is_err()), "the script works again");
            Ok(())
        })?;
        operator.run_and_show(&["explain"])
    }

    /// Returns the moment at which the script first succeeds.
    pub fn wait_until_it_works(&self) -> Result<Instant> {
        let works = || Ok(self.run_script().ok().map(|()| Instant::now()));
        wait_for(RELIEF_TIME_MAX, works)?.context("the script still fails after the rollback")
    }
}
