//! Determines the releases at the ends of a replica's link if a server rejects the sidecar's login.

use segue_api::ReleaseSource;
use segue_config::Credentials;
use segue_core::Capabilities;
use segue_store::directory::ResolvedRelease;

use crate::{context::RelayContext, transfer::session_host::NamedStore};

/// Fills in the releases of the replica and its master from other evidence. Returns whether one of them is only presumed.
pub async fn complete(
    context: &RelayContext,
    ends: &mut [NamedStore; 2],
    login: Option<&Credentials>,
) -> bool {
    let directory = &context.directory;
    let mut is_presumed = false;
    for (name, known) in &mut *ends {
        if known.is_some() || !directory.rejects_login(name) {
            continue;
        }
        *known = directory.release_by_substitute(name, login).await;
        if known.is_none() {
            is_presumed = true;
            *known = match context.step_aside.converted_for() {
                Some(binary) if name == directory.own_name() => Some(ResolvedRelease::new(
                    context.protocol(),
                    binary,
                    ReleaseSource::Config,
                    Capabilities::default(),
                )),
                _ => directory.remembered_release(name),
            };
        }
    }
    if !is_presumed {
        return false;
    }

    let [(_, replica), (master_name, master)] = ends;
    // Where nothing suggests mixed releases, the link would work without Segue, and the snapshot's header will confirm that.
    let expects_mixed = context.sessions.translation.governing_pin(None).is_some()
        || context.step_aside.converted_for().is_some();
    if master.is_none() && directory.rejects_login(master_name) && !expects_mixed {
        master.clone_from(replica);
    }
    // Unknown capabilities must not count as missing ones.
    if let (Some(replica), Some(master)) = (replica, master)
        && replica.release.short() == master.release.short()
        && [&replica.capabilities, &master.capabilities].contains(&&Capabilities::default())
    {
        replica.capabilities = Capabilities::default();
        master.capabilities = Capabilities::default();
    }
    true
}
