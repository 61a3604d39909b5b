//! Keeps a save that Segue has requested from stopping the service if it fails.
//!
//! After a failed background save, a master with save points refuses writes, and a replica from 7.0 on crashes at the next one.
//! Only a successful save ends that. `stop-writes-on-bgsave-error` is therefore off during Segue's saves. After a failure, it stays
//! off until the server has saved, or until a save point is due, at which the server would have failed without Segue too.

use std::time::{SystemTime, UNIX_EPOCH};

use segue_api::code::Code;
use segue_store::{driver::DriverError, finding::Finding, upkeep::Tolerance};

use super::set;
use crate::{
    RedisDriver,
    connection::{Connection, StoreError},
    info::Info,
    server::effective::{Effective, config_command},
};

pub const STOPS_WRITES: &str = "stop-writes-on-bgsave-error";
pub const REMEDY: &str = "correct the cause in its log, and run BGSAVE";

/// See [`Upkeep::tolerate_failed_save`](segue_store::upkeep::Upkeep::tolerate_failed_save).
pub async fn tolerate(driver: &RedisDriver) -> Tolerance {
    let tolerance = Box::new(driver.saves.clone().read_owned().await);
    let turned_off = async {
        let (info, settings) = driver.on_own(observe).await?;
        // A server whose own save has failed is meant to refuse writes.
        if settings.text(STOPS_WRITES) != "yes" || settings.text("save").is_empty() || info.has_failed_save()
        {
            return Ok(());
        }
        driver.change_unsaved(|unsaved| unsaved.tolerates_failed_save = true)?;
        driver.on_own(async |mut own| set(&mut own, STOPS_WRITES, b"no").await).await
    };
    if let Err(error) = turned_off.await {
        tracing::warn!(%error, "{STOPS_WRITES} can't be turned off, so the server will refuse writes if its save fails");
    }
    tolerance
}

/// See [`Upkeep::end_tolerance`](segue_store::upkeep::Upkeep::end_tolerance).
pub async fn end(driver: &RedisDriver) -> Result<bool, DriverError> {
    let Ok(_no_save) = driver.saves.try_write() else { return Ok(false) };
    if !driver.unsaved().tolerates_failed_save {
        return Ok(false);
    }
    let (info, settings) = driver.on_own(observe).await?;
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    if !may_restore(&info, &settings.text("save"), now_s) {
        return Ok(false);
    }
    if settings.text(STOPS_WRITES) == "no" {
        driver.on_own(async |mut own| set(&mut own, STOPS_WRITES, b"yes").await).await?;
    }
    driver.change_unsaved(|unsaved| unsaved.tolerates_failed_save = false)?;
    Ok(true)
}

/// Objects to an upgrade while the setting is still off, because a restart would write that to the server's config.
pub fn judge(driver: &RedisDriver, info: &Info) -> Option<Finding> {
    let problem = format!("the server's last save has failed, and {STOPS_WRITES} is off until it has saved");
    (driver.unsaved().tolerates_failed_save && info.has_failed_save())
        .then(|| Finding::harm(Code::RoleUnfit, problem).with_remedy(REMEDY))
}

/// Warns of a server on which the setting can't be turned off. Its save points can't be read either.
pub fn judge_without_config(settings: &Effective) -> Option<Finding> {
    let text = "without CONFIG, a snapshot that fails, in the preflight or in an assessment, makes a master with save points refuse \
                writes, and a replica from 7.0 on crash";
    (!settings.has_config)
        .then(|| Finding::note(text).with_remedy("allow CONFIG, or see that the server can save"))
}

async fn observe(mut own: Connection) -> Result<(Info, Effective), StoreError> {
    let config = config_command(&mut own).await?;
    Ok((own.info().await?, Effective::read(&mut own, &config).await?))
}

fn may_restore(info: &Info, save_points: &str, now_s: u64) -> bool {
    let age_s = now_s.saturating_sub(info.number("rdb_last_save_time"));
    let changes = info.number("rdb_changes_since_last_save");
    let numbers: Vec<u64> = save_points.split(' ').filter_map(|number| number.parse().ok()).collect();
    let is_due = numbers.as_chunks().0.iter().any(|&[seconds, needed]| age_s > seconds && changes >= needed);
    is_due || !(info.has_failed_save() || info.is_set("rdb_bgsave_in_progress"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_without_config_gets_a_warning() {
        let judge = |has_config| judge_without_config(&Effective { has_config, ..Effective::default() });
        assert_eq!(judge(true), None);
        assert_eq!(judge(false).unwrap().severity, segue_store::finding::Severity::Note);
    }

    #[test]
    fn the_protection_returns_when_the_server_has_saved_or_would_have_failed_by_itself() {
        let restores = |state: &str, changes: u32, now_s| {
            let fields = format!("{state}\nrdb_last_save_time:1000\nrdb_changes_since_last_save:{changes}");
            may_restore(&fields.into(), "3600 1 60 100", now_s)
        };
        assert!(restores("rdb_last_bgsave_status:ok", 0, 1000));
        assert!(!restores("rdb_last_bgsave_status:ok\nrdb_bgsave_in_progress:1", 0, 1000));
        let failed = "rdb_last_bgsave_status:err";
        assert!(!restores(failed, 99, 1061) && !restores(failed, 100, 1060));
        assert!(restores(failed, 100, 1061) && restores(failed, 1, 4601));
    }
}
