//! Adapts the config and ACL files that are in the data directory, where a newer server may have rewritten them. `prepare` writes
//! the result, and `segue pods --to` predicts it.

use std::path::Path;

use segue_family_redis::{
    files::ConfigFiles,
    fit::{self, ConfigVerdict, Rejections},
    node::ServerFiles,
};
use segue_redis::releases::StoreVersion;

/// Returns the edited files, and what they have lost. Files outside `dir` are left to the server.
pub(crate) fn adapt(config: &ConfigFiles, dir: &Path, level: StoreVersion) -> (ServerFiles, ConfigVerdict) {
    // The server reports an ACL file that can't be read.
    let acl = config.path("aclfile").filter(|file| file.starts_with(dir));
    let acl = acl.and_then(|file| ConfigFiles::read_acl(&file).ok());
    let config = if config.main().starts_with(dir) { config.clone() } else { ConfigFiles::none(dir) };
    let mut files = ServerFiles { config, acl };
    let mut verdict = fit::config(&mut files, level, &Rejections::default());
    verdict.dropped.extend(files.config.drop_vanished_modules());
    (files, verdict)
}
