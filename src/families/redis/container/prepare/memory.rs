//! Warns after a conversion if the server's release won't have room for its data.

use std::{os::unix::ffi::OsStrExt, path::Path};

use segue_family_redis::{
    assess::{self, Estimator},
    files::judge,
};
use segue_hosts::process::spare_bytes;

use super::observe::Target;

/// Returns a warning about the `converted` files, if the server or its container has a limit that they may exceed.
pub(super) fn warning(target: &Target, converted: &Path) -> Option<String> {
    let settings = &target.command.settings;
    let usage = assess::limits(settings, spare_bytes(std::process::id().into(), 0));
    let modules: Vec<_> =
        target.module_files().iter().map(|file| vec![file.as_os_str().as_bytes().to_vec()]).collect();
    let estimator = Estimator { build: &target.build, settings, modules: &modules, usage, used_slots: None };
    Some(estimator.concern_about(&judge::parts(&target.dir.join(converted)), &target.release)?.message())
}
