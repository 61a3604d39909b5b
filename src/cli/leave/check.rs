//! `segue leave --check`: tells whether this node still needs its sidecar. Packages ask before they are removed.

use segue_config::Config;
use segue_intercept::watch;

use super::{LeaveArgs, Output, check_dependents, check_no_upgrade, check_releases};
use crate::cli::{
    Failure,
    client::{self, Sidecar},
    store_access,
};

/// Changes nothing.
///
/// # Errors
/// Segue is still needed. The message says for what, and how the node leaves.
pub async fn run(args: &LeaveArgs, config: &Config) -> Result<(), Failure> {
    let output = Output::new(args);
    still_needed(config, &output).await.map_err(|failure| Failure {
        message: format!(
            "{}\n{} still needs its sidecar; link its store directly first: segue leave --config {}",
            failure.message,
            config.node.id,
            args.config.config.display()
        ),
        ..failure
    })?;
    output.tell(format!("{} no longer needs Segue\n", config.node.id))?;
    output.finish(config)
}

async fn still_needed(config: &Config, output: &Output) -> Result<(), Failure> {
    // Without its sidecar, a node has no links between different releases that could break.
    let is_running =
        client::get(&Sidecar::of_config(config.admin.clone().into()), "/v1/status").await.is_ok();
    if is_running {
        check_no_upgrade(config).await?;
    }
    if config.intercept.is_some() && watch::wanted(&config.state.dir).is_some() {
        return Err(Failure::failed(
            "the kernel still redirects the connections of this node to the sidecar",
        ));
    }
    if let Some(driver) = store_access::driver(config)? {
        if is_running {
            check_releases(config, &*driver).await?;
        }
        let own = match driver.status().await {
            Ok(own) => own,
            Err(error) if is_running => return Err(Failure::failed(error)),
            Err(_) => return Ok(()),
        };
        let followed = own.follows.filter(|_| !own.is_master);
        if let Some(followed) = followed
            .filter(|followed| config.peer_at(followed).is_some_and(|master| master.store != *followed))
        {
            return Err(Failure::failed(format_args!(
                "the store follows its master through {followed}, a sidecar"
            )));
        }
    }
    check_dependents(config, output).await
}
