//! `segue losses`: lists the content that translation has dropped.

use segue_api::LossesStatus;
use segue_ops::client;
use segue_ops::client::typed;

use super::{Failure, LossesArgs, print, print_prose, render, status::now_unix_s};

/// Prints the content that translation has dropped since the sidecar started.
///
/// # Errors
/// Fails if the sidecar is unreachable or its response can't be parsed.
pub async fn run(args: &LossesArgs) -> Result<(), Failure> {
    let response = client::get(&args.admin.sidecar()?, "/v1/losses").await?;
    if args.json {
        return print(&format!("{response:#}\n"));
    }
    let losses: LossesStatus = typed(response)?;
    print_prose(&render::losses(&losses, now_unix_s())).map(drop)
}
