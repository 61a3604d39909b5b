//! Test data sets for populating servers.

mod core;
mod newer;
pub mod shapes;
mod streams;
mod strings;
mod typical;
mod writer;

use anyhow::Result;
use redis::Connection;

pub use newer::{LIBRARY, Newer, fill_newer};
pub use typical::fill_typical;

/// Databases that [`fill_core`] writes to.
pub const DATABASES: [u64; 3] = [0, 3, 9];

/// Fills databases 0, 3 and 9 with every type and encoding that all releases since 5.0 support, using only 5.0 commands. The data
/// is deterministic for a given `scale`. Scale 1 produces about a thousand keys and 12 MB; larger scales add keys and make the
/// longest values longer. Returns the number of commands sent.
pub fn fill_core(connection: &mut Connection, scale: u32) -> Result<u64> {
    let mut writer = writer::Writer::new(connection);
    for db in DATABASES {
        writer.send(crate::command!("SELECT", db))?;
        // The other databases only have to show that keys keep their database, so they get little data.
        let scale = if db == 0 { scale.max(1) } else { 1 };
        let seed = db.wrapping_add(1);
        let fill = core::Fill { rng: fastrand::Rng::with_seed(seed), db, scale: usize::try_from(scale)? };
        fill.run(&mut writer)?;
    }
    writer.send(crate::command!("SELECT", 0))?;
    writer.finish()
}
