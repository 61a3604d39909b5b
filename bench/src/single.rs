//! Measures the downtime of a server without replicas, relative to a plain restart. The plain restart rolls back using files
//! written by the old release, and so loses the newest data.

use anyhow::{Result, ensure};
use segue_lab::inited::Site;

use super::{REPEATS, Samples, median, restart_by_hand, watch};

pub fn measure(site: &Site, from: &str, to: &str) -> Result<()> {
    let server = &site.nodes[0];
    let commands = [&*format!("start --to {to}"), "rollback"];
    let mut times = commands.map(|_| Samples::default());
    for round in 1..=REPEATS {
        println!("round {round}");
        server.rewrite_files()?;
        for (times, absence) in times.iter_mut().zip(restart_by_hand(site, 0, from, to)?) {
            println!("  plain restart: {absence:.1?}");
            times.plain.push(absence.total());
        }
        for (times, command) in times.iter_mut().zip(commands) {
            server.rewrite_files()?;
            let count: u64 = server.ask("INCR restarts")?;
            let (absences, _) = watch(site, || site.upgrade(command))?;
            ensure!(server.ask::<u64>("GET restarts")? == count, "the newest write is lost");
            println!("  {command}: {:.1?}", absences[0]);
            times.with_segue.push(absences[0].total());
        }
    }
    for (Samples { with_segue, plain }, command) in times.into_iter().zip(commands) {
        let plain = median(plain);
        let ratio = median(with_segue).div_duration_f64(plain);
        println!("{command}: down for {ratio:.2} times a plain restart of {plain:.1?}");
    }
    Ok(())
}
