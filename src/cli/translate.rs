//! `segue translate`: changes the translation settings of a running sidecar.

use hyper::Method;
use segue_api::{TranslationChange, TranslationStatus};
use segue_core::LossPolicy;
use segue_ops::client;
use segue_ops::client::typed;

use super::{Failure, TranslateArgs, print, print_prose, render};

/// Changes the translation mode of one sidecar, or of all sidecars with `--all`. `user` is recorded as the author of the change.
///
/// # Errors
/// Fails if the sidecar is unreachable or rejects the change.
pub async fn run(args: &TranslateArgs, user: Option<String>) -> Result<(), Failure> {
    let change = TranslationChange {
        mode: Some(args.mode.to_string()),
        loss: args.loss.map(|loss| LossPolicy::from(loss).label().to_owned()),
        who: user,
        reason: args.reason.clone(),
        force: args.force,
        without_rules: (!args.without_rule.is_empty())
            .then(|| args.without_rule.iter().filter(|rule| *rule != "none").cloned().collect()),
        peer: args.peer.clone(),
        for_s: args.time.map(|time| time.as_secs()),
    };
    let body = serde_json::to_vec(&change).map_err(Failure::failed)?;
    let admin = args.admin.sidecar()?;
    if args.all {
        let response = client::request(&admin, Method::PUT, "/v1/translation/all", body).await?;
        if args.json {
            return print(&format!("{response:#}\n"));
        }
        return print("the change applies to all nodes; see segue upgrade status\n");
    }
    let response = client::request(&admin, Method::PUT, "/v1/translation", body).await?;
    if args.json {
        return print(&format!("{response:#}\n"));
    }
    let status: TranslationStatus = typed(response)?;
    let text = format!("translation {}\n{}", render::settings(&status), render::peer_settings(&status));
    print_prose(&text).map(drop)
}
