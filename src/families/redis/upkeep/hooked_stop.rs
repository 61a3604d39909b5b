//! Lets a hook stop a server that has the only copy of its data.

use std::{fmt::Display, time::Duration};

use segue_api::cause_code::CauseCode;
use segue_store::{
    cause::StepError,
    driver::ConnectOptions,
    finding::Finding,
    upkeep::{KeyCount, Restart},
};

use super::failed_saves::REMEDY;
use crate::{
    connection::{Connection, pool},
    only_copy::{OnlyCopy, Pause, Refusal},
    server::effective::{config_files, current_settings},
};

/// See [`Upkeep::check_only_copy`](segue_store::upkeep::Upkeep::check_only_copy).
pub async fn judge(options: &ConnectOptions, restart: &Restart<'_>) -> Option<Finding> {
    match plan(options, restart).await {
        Err(refusal) => Some(Finding::harm(CauseCode::ONLY_COPY, refusal)),
        Ok(Some(pause)) if pause.saves() && has_failed_save(options).await => {
            Some(Finding::harm(CauseCode::ONLY_COPY, "the server's last save has failed").with_remedy(REMEDY))
        }
        Ok(pause) => {
            let pause_s = pause?.time_without_sidecar()?.as_secs();
            if let Some(timeout_s) = idle_timeout_s(options).await.filter(|timeout_s| *timeout_s < pause_s) {
                return Some(short_timeout(timeout_s, pause_s));
            }
            let text = format!(
                "if the sidecar dies during the stop hook, this release resumes writes within {pause_s} s, and loses those that it \
                 doesn't save when the hook stops it"
            );
            Some(
                Finding::note(text)
                    .with_remedy("use [upgrade.host], or a hook that stops the server at once"),
            )
        }
    }
}

fn short_timeout(timeout_s: u64, pause_s: u64) -> Finding {
    let text = format!(
        "this release pauses all clients for {pause_s} s at a time during the stop hook, and with timeout {timeout_s} it disconnects \
         them meanwhile: a hook's commands then fail, and a hook that kills the server may lose writes"
    );
    Finding::note(text).with_remedy("run CONFIG SET timeout 0, or use [upgrade.host]")
}

/// Returns the time after which the server closes an idle connection, if it does and that is known.
async fn idle_timeout_s(options: &ConnectOptions) -> Option<u64> {
    let settings = current_settings(&mut Connection::open(options).await.ok()?).await.ok()?;
    let timeout_s: u64 = str::from_utf8(settings.get("timeout")?).ok()?.parse().ok()?;
    (timeout_s > 0).then_some(timeout_s)
}

async fn has_failed_save(options: &ConnectOptions) -> bool {
    pool::info(options, "persistence").await.is_ok_and(|info| info.has_failed_save())
}

/// Returns `None` if the server is down.
async fn plan(options: &ConnectOptions, restart: &Restart<'_>) -> Result<Option<Pause>, Refusal> {
    let files = pool::info(options, "server").await.ok().and_then(|info| config_files(&info));
    let Some(server) = OnlyCopy::observe(options, files.as_ref()).await? else { return Ok(None) };
    let pause = server.pause(restart).await?;
    if !restart.is_waived {
        server.check_pause_of_rollback(restart).await?;
    }
    Ok(Some(pause))
}

/// See [`Upkeep::stop_only_copy`](segue_store::upkeep::Upkeep::stop_only_copy).
pub async fn run(
    options: &ConnectOptions,
    restart: &Restart<'_>,
    time_max: Duration,
    counted: &(dyn Fn(KeyCount) + Sync),
    hook: impl Future<Output = Result<(), StepError>>,
) -> Result<(), StepError> {
    let refusal = match plan(options, restart).await {
        Ok(None) => return hook.await,
        Ok(Some(pause)) => match pause.begin(options, counted).await {
            Ok(paused) => return paused.lasting(time_max).await.stop(hook).await.map_err(failure)?,
            Err(why) => failure(why),
        },
        Err(why) => failure(why),
    };
    if !restart.is_waived {
        return Err(refusal);
    }
    tracing::warn!(%refusal, "stopping the server without proof that it has saved every write");
    hook.await
}

fn failure(why: impl Display) -> StepError {
    StepError::fails(CauseCode::ONLY_COPY, why.to_string())
}
