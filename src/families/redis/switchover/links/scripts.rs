//! Loads the Lua scripts of proxied clients on the successor, because servers don't replicate scripts from 7.0 on.

use bytes::Bytes;
use redis::{FromRedisValue, RedisResult};
use segue_store::carried::Scripts;

use crate::connection::{Connection, reply::ReplyKind};

/// Loads the clients' scripts on the successor. Scripts known only by their SHA are fetched from the old master with `SCRIPT
/// SHOW`, which requires Valkey 8.0 or later.
pub async fn copy(scripts: &Scripts, [old, successor]: [&mut Connection; 2]) {
    load(&scripts.bodies, successor).await;
    let missing = select(&scripts.digests, successor, false).await;
    let missing = select(&missing, old, true).await;
    let shown = each::<Vec<u8>>(old, "SHOW", &missing).await;
    let bodies: Vec<Bytes> = shown.into_iter().flatten().map(Bytes::from).collect();
    load(&bodies, successor).await;
    if bodies.len() < missing.len() {
        tracing::warn!(
            scripts = missing.len() - bodies.len(),
            "clients get NOSCRIPT after the switchover for scripts that were not loaded through a link"
        );
    }
}

pub async fn load(bodies: &[Bytes], successor: &mut Connection) {
    let answers = each::<String>(successor, "LOAD", bodies).await;
    // Other errors concern single scripts, and may quote them.
    if answers.iter().any(|answer| {
        answer.as_ref().is_err_and(|error| matches!(ReplyKind::of(error), Some(ReplyKind::Forbidden(_))))
    }) {
        tracing::warn!("clients get NOSCRIPT after the switchover, because the sidecar's user lacks +script");
    }
}

/// Filters `digests` to the scripts that `server` has, or to those that it lacks if `exists` is false.
async fn select(digests: &[Bytes], server: &mut Connection, exists: bool) -> Vec<Bytes> {
    let answers = each::<(bool,)>(server, "EXISTS", digests).await;
    let selected =
        digests.iter().zip(answers).filter(|(_, answer)| matches!(answer, Ok((found,)) if *found == exists));
    selected.map(|(digest, _)| digest.clone()).collect()
}

/// Runs `SCRIPT <subcommand>` once for each argument. Returns an empty list if the connection fails.
async fn each<T: FromRedisValue>(
    server: &mut Connection,
    subcommand: &str,
    arguments: &[Bytes],
) -> Vec<RedisResult<T>> {
    if arguments.is_empty() {
        return Vec::new();
    }
    let mut commands = redis::pipe();
    for argument in arguments {
        commands.cmd("SCRIPT").arg(subcommand).arg(&argument[..]);
    }
    server.ask_all(commands.ignore_errors()).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "clients may get NOSCRIPT after the switchover, because their scripts can't be copied");
        Vec::new()
    })
}
