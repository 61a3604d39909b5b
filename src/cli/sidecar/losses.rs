//! `segue losses`: lists the content that translation has dropped.

use segue_api::LossesStatus;
use segue_ops::client::{self, Sidecar, typed};

use super::status::now_unix_s;
use crate::cli::{Failure, LossesArgs, output::render, print, print_prose};

const PATH: &str = "/v1/losses";

/// Prints the content that translation has dropped since the sidecar started.
///
/// # Errors
/// Fails if the sidecar is unreachable or its response can't be parsed.
pub async fn run(args: &LossesArgs) -> Result<(), Failure> {
    let page = page(&args.admin.sidecar()?, args).await?;
    if args.json { print(&page) } else { print_prose(&page).map(drop) }
}

pub(crate) async fn page(admin: &Sidecar, args: &LossesArgs) -> Result<String, Failure> {
    if args.json { Ok(format!("{:#}\n", client::get(admin, PATH).await?)) } else { describe(admin).await }
}

pub(crate) async fn describe(admin: &Sidecar) -> Result<String, Failure> {
    let losses: LossesStatus = typed(client::get(admin, PATH).await?)?;
    Ok(render::losses(&losses, now_unix_s()))
}
