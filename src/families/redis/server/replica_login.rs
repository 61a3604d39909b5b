//! Tests the credentials with which a server logs in to its master.

use std::path::PathBuf;

use segue_config::{Credentials, Secret, StoreAddress};
use segue_store::driver::ConnectOptions;

use crate::connection::{Connection, StoreError, reply::ReplyKind};

/// The `masteruser` and `masterauth` of a server.
pub type Login = [String; 2];

pub async fn read(server: &ConnectOptions) -> Result<Login, StoreError> {
    let mut server = Connection::open(server).await?;
    let user = server.setting("masteruser").await?;
    let password = server.setting("masterauth").await?;
    Ok([user, password].map(Option::unwrap_or_default))
}

/// Connects to `master` through `address`, and authenticates the way that a replica would.
pub async fn try_at(
    address: StoreAddress,
    master: &ConnectOptions,
    [user, password]: &Login,
) -> Result<(), StoreError> {
    let username = Some(user.clone()).filter(|user| !user.is_empty());
    let credentials = (!password.is_empty()).then(|| Credentials {
        username,
        password_file: PathBuf::new(),
        password: Secret::new(password.clone()),
    });
    let mut server = Connection::open(&ConnectOptions { address, credentials, ..master.clone() }).await?;
    match server.ask::<()>(&redis::cmd("PING")).await {
        // A replica goes on without that right, and a busy server has accepted the login.
        Err(error)
            if matches!(
                error.reply(),
                Some(
                    ReplyKind::Forbidden(_)
                        | ReplyKind::Loading
                        | ReplyKind::MasterDown
                        | ReplyKind::Rejected(_)
                )
            ) => {}
        answer => answer?,
    }
    let user = if user.is_empty() { "default" } else { user };
    match Connection::open(master)
        .await?
        .ask::<String>(redis::cmd("ACL").arg(&["DRYRUN", user, "PSYNC", "?", "-1"]))
        .await
    {
        Ok(answer) if answer != "OK" => Err(StoreError::Redis(
            (redis::ErrorKind::AuthenticationFailed, "masteruser lacks +psync", answer).into(),
        )),
        _ => Ok(()),
    }
}
