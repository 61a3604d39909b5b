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
    connection::pool,
    only_copy::{OnlyCopy, Pause, Refusal},
    server::effective::config_files,
};

/// See [`Upkeep::check_only_copy`](segue_store::upkeep::Upkeep::check_only_copy).
pub async fn judge(options: &ConnectOptions, restart: &Restart<'_>) -> Option<Finding> {
    match plan(options, restart).await {
        Err(refusal) => Some(Finding::harm(CauseCode::ONLY_COPY, refusal)),
        Ok(Some(pause)) if pause.saves() && has_failed_save(options).await => {
            Some(Finding::harm(CauseCode::ONLY_COPY, "the server's last save has failed").with_remedy(REMEDY))
        }
        Ok(pause) => {
            let text = format!(
                "if the sidecar dies during the stop hook, this release resumes writes within {} s, and loses those that it doesn't \
                 save when the hook stops it",
                pause?.time_without_sidecar()?.as_secs()
            );
            Some(
                Finding::note(text)
                    .with_remedy("use [upgrade.host], or a hook that stops the server at once"),
            )
        }
    }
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
