//! Notifies the new master's sidecar of a switchover, using pub/sub on the new master.
//!
//! That sidecar subscribes to [`CHANNEL`] if it has work to do before clients start writing. The old master's sidecar publishes
//! the notice, and waits until all listeners have unsubscribed.

use std::time::Duration;

use redis::Cmd;
use segue_base::poll::Poller;
use segue_config::StoreAddress;
use segue_store::driver::{ConnectOptions, PROMOTED_TIME_MAX, RoleListener};

use crate::connection::{Connection, StoreError, subscribe};

/// The pub/sub channel for promotion notices. Its name must not change, because other sidecar versions use it too.
pub const CHANNEL: &str = "__segue__:promoted";
const POLL_PERIOD: Duration = Duration::from_millis(1);
/// Interval for rechecking whether this sidecar needs promotion notices.
const INTEREST_PERIOD: Duration = Duration::from_secs(5);

/// Waits for one promotion notice and passes it to `listener`. Returns once it has been handled.
pub async fn listen(options: &ConnectOptions, listener: &(dyn RoleListener + '_)) -> Result<(), StoreError> {
    while !listener.is_interested() {
        tokio::time::sleep(INTEREST_PERIOD).await;
    }
    let mut notices = subscribe(options, CHANNEL).await?;
    if let Some(notice) = notices.next().await {
        listener.promoted(notice.and_then(|address| address.parse().ok())).await;
    }
    Ok(())
}

/// Notifies the new master's sidecar of the promotion, and waits until it has handled the notice.
pub async fn tell(new_master: &mut Connection, known_as: &StoreAddress) -> Result<(), StoreError> {
    notify(new_master, CHANNEL, &known_as.to_string(), PROMOTED_TIME_MAX).await.map(drop)
}

/// Publishes `notice` on `channel`, and waits up to `time_max` for the subscribers to acknowledge it by unsubscribing. Returns
/// whether there were any subscribers.
pub async fn notify(
    server: &mut Connection,
    channel: &str,
    notice: &str,
    time_max: Duration,
) -> Result<bool, StoreError> {
    let listeners =
        publish_counted(server, channel, redis::cmd("PUBLISH").arg(channel).arg(notice).take()).await?;
    if listeners > 0 {
        await_listeners(server, channel, time_max).await?;
    }
    Ok(listeners > 0)
}

/// Runs `publish` and returns the number of direct subscribers to `channel`. The `PUBLISH` reply can't be used for this, because
/// it also counts pattern subscribers.
pub async fn publish_counted(
    server: &mut Connection,
    channel: &str,
    publish: Cmd,
) -> Result<usize, StoreError> {
    let mut commands = redis::pipe();
    commands.cmd("PUBSUB").arg("NUMSUB").arg(channel).add_command(publish).ignore();
    let ((_, listeners),): ((String, usize),) = server.ask_all(&commands).await?;
    Ok(listeners)
}

pub async fn count_listeners(server: &mut Connection, channel: &str) -> Result<usize, StoreError> {
    let (_, listeners): (String, usize) = server.ask(redis::cmd("PUBSUB").arg("NUMSUB").arg(channel)).await?;
    Ok(listeners)
}

/// Waits up to `time_max` for `channel` to have no subscribers.
pub async fn await_listeners(
    server: &mut Connection,
    channel: &str,
    time_max: Duration,
) -> Result<(), StoreError> {
    let poller = Poller::new(time_max, POLL_PERIOD);
    while count_listeners(server, channel).await? > 0 && poller.again().await {}
    Ok(())
}
