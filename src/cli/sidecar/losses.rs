//! `segue losses`: lists the content that translation has dropped.

use segue_api::observed::ObservedLosses;
use segue_ops::client::{self, Sidecar, typed};

use super::status::now_unix_s;
use crate::{
    cli::{Failure, LossesArgs, output::render, print, print_prose},
    diagnosis::losses::NodeLosses,
};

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
    if args.json {
        return Ok(format!("{:#}\n", client::get(admin, PATH).await?));
    }
    Ok(describe(&fetch(admin).await?.into()))
}

pub(crate) async fn fetch(admin: &Sidecar) -> Result<ObservedLosses, Failure> {
    Ok(typed(client::get(admin, PATH).await?)?)
}

pub(crate) fn describe(losses: &NodeLosses) -> String {
    render::losses(losses, now_unix_s())
}
