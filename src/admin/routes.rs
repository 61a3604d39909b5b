//! Routes requests to their handlers.

use bytes::Bytes;
use hyper::{
    Method, Request, StatusCode,
    body::Incoming,
    header::{ALLOW, HeaderValue},
};
use prometheus::{Encoder, TextEncoder};
use segue_api::observed::ObservedLosses;
use segue_base::net::accept::Place;
use segue_ops::token::CHALLENGE_PATH;
use serde_json::json;

use super::{
    access::{self, Client},
    audit,
    backend::AdminBackend,
    browser,
    hidden_keys::Keys,
    http::{self, Answer, ApiError},
    page::File,
    tap, translation,
    upgrade::{self, UpgradeAction},
};

/// Set of routes that a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routes {
    Admin,
    Metrics,
}

/// Handles one request. The connection counts as idle until the whole request has arrived, so a slow client can be evicted to
/// make room for another.
pub(super) async fn handle(
    mut request: Request<Incoming>,
    client: &Client,
    routes: Routes,
    sidecar: &dyn AdminBackend,
    place: &Place,
) -> Answer {
    let read = match admit(&request, client, routes, sidecar) {
        Ok(page) if page.has_body(request.method()) => {
            http::read_body(request.body_mut()).await.map(|body| (page, body))
        }
        admitted => admitted.map(|page| (page, Bytes::new())),
    };
    let answer = async {
        match read {
            Ok((page, body)) => answer(page, &request, &body, client, sidecar).await,
            Err(refused) => refused.into(),
        }
    };
    place.answer(answer).await
}

/// Resolves a request to its route and checks that the client is authorized to send it.
fn admit(
    request: &Request<Incoming>,
    client: &Client,
    routes: Routes,
    sidecar: &dyn AdminBackend,
) -> Result<Page, ApiError> {
    if routes == Routes::Admin {
        browser::check(request.headers(), |name| sidecar.is_own_name(name))?;
    }
    let page = Page::at(request.uri().path(), routes).ok_or_else(|| {
        ApiError(StatusCode::NOT_FOUND, format!("no such page; there are {}", routes.pages()))
    })?;
    if page.is_changed_by(request.method()) {
        access::check_change(client, request.headers(), &sidecar.admin_config())?;
    }
    Ok(page)
}

async fn answer(
    page: Page,
    request: &Request<Incoming>,
    body: &[u8],
    client: &Client,
    sidecar: &dyn AdminBackend,
) -> Answer {
    let keys =
        if access::may_see_keys(client, request.headers(), sidecar) { Keys::Shown } else { Keys::Hidden };
    let answer = match (page, request.method()) {
        (Page::File(file), &Method::GET | &Method::HEAD) => Ok(file.answer()),
        (Page::Status, &Method::GET | &Method::HEAD) => {
            Ok(http::json(StatusCode::OK, &keys.apply(sidecar.status())))
        }
        (Page::Losses, &Method::GET | &Method::HEAD) => {
            Ok(http::json(StatusCode::OK, &keys.apply(losses(sidecar))))
        }
        (Page::Translation, &Method::GET | &Method::HEAD) => {
            Ok(http::json(StatusCode::OK, &keys.apply(sidecar.translation())))
        }
        (Page::Tap, &Method::GET) => tap::open(request, client, sidecar),
        (Page::Translation, &Method::PUT) => translation::change(body, client, sidecar).await,
        (Page::TranslationOfAll, &Method::PUT) => upgrade::change_translation(body, client, sidecar).await,
        (Page::Audit, &Method::GET | &Method::HEAD) => audit::audit(sidecar),
        (Page::Upgrade, &Method::GET | &Method::HEAD) => upgrade::status(sidecar, keys).await,
        (Page::Report, &Method::GET | &Method::HEAD) => upgrade::report(sidecar, keys).await,
        (Page::UpgradeAction(action), &Method::POST) => {
            upgrade::run_action(action, body, client, sidecar).await
        }
        (Page::Reload, &Method::PUT) => {
            sidecar.reload_config().map(|status| http::json(StatusCode::OK, &status)).map_err(ApiError::from)
        }
        (Page::Challenge, &Method::GET | &Method::HEAD) => challenge(client),
        (Page::Live, &Method::GET | &Method::HEAD) => {
            Ok(http::json(StatusCode::OK, &json!({ "live": true })))
        }
        (Page::Ready, &Method::GET | &Method::HEAD) => match sidecar.ready() {
            Ok(()) => Ok(http::json(StatusCode::OK, &json!({ "ready": true }))),
            Err(reason) => Err(ApiError(StatusCode::SERVICE_UNAVAILABLE, reason)),
        },
        (Page::Metrics, &Method::GET | &Method::HEAD) => metrics(sidecar),
        (page, method) => return refuse_method(method, page),
    };
    answer.unwrap_or_else(|error| keys.apply(error).into())
}

/// Returns whether a request only reads the status or an asset of the status page. Unknown paths under `/page/` count as assets,
/// because a newer sidecar may have more of them.
pub(super) fn only_reads_status(method: &Method, path: &str) -> bool {
    match Page::at(path, Routes::Admin) {
        Some(Page::Tap) => false,
        Some(page) => !page.is_changed_by(method),
        None => method == Method::GET && path.starts_with("/page/"),
    }
}

/// Lists the methods and paths that the admin listener advertises, for the reference.
#[cfg(test)]
pub(crate) fn advertised() -> Vec<String> {
    let mut requests = Vec::new();
    for listed in Routes::Admin.pages().split(' ').filter(|word| word.starts_with('/')) {
        let listed = listed.trim_end_matches([',', '}']);
        let (stem, endings) = listed.split_once('{').unwrap_or((listed, ""));
        for path in endings.split(',').map(|ending| format!("{stem}{ending}")) {
            let methods = Page::at(&path, Routes::Admin).unwrap().methods().split(", ");
            requests
                .extend(methods.filter(|method| *method != "HEAD").map(|method| format!("{method} {path}")));
        }
    }
    requests
}

fn refuse_method(method: &Method, page: Page) -> Answer {
    let allowed = page.methods();
    let message = format!("{method} is not allowed for this page; it accepts {allowed}");
    let mut answer = Answer::from(ApiError(StatusCode::METHOD_NOT_ALLOWED, message));
    answer.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    answer
}

#[derive(Clone, Copy)]
enum Page {
    /// An asset of the status page.
    File(File),
    Status,
    Losses,
    Tap,
    Translation,
    TranslationOfAll,
    Audit,
    Upgrade,
    Report,
    UpgradeAction(UpgradeAction),
    Reload,
    Challenge,
    Live,
    Ready,
    Metrics,
}

impl Page {
    fn at(path: &str, routes: Routes) -> Option<Self> {
        match (routes, path) {
            (_, "/livez") => Some(Self::Live),
            (_, "/readyz") => Some(Self::Ready),
            (Routes::Admin, "/v1/status") => Some(Self::Status),
            (Routes::Admin, "/v1/losses") => Some(Self::Losses),
            (Routes::Admin, "/v1/tap") => Some(Self::Tap),
            (Routes::Admin, "/v1/translation") => Some(Self::Translation),
            (Routes::Admin, "/v1/translation/all") => Some(Self::TranslationOfAll),
            (Routes::Admin, "/v1/audit") => Some(Self::Audit),
            (Routes::Admin, "/v1/upgrade") => Some(Self::Upgrade),
            (Routes::Admin, "/v1/upgrade/report") => Some(Self::Report),
            (Routes::Admin, "/v1/config/reload") => Some(Self::Reload),
            (Routes::Admin, CHALLENGE_PATH) => Some(Self::Challenge),
            (Routes::Metrics, "/metrics") => Some(Self::Metrics),
            (Routes::Admin, path) => match path.strip_prefix("/v1/upgrade/") {
                Some(name) => UpgradeAction::named(name).map(Self::UpgradeAction),
                None => File::at(path).map(Self::File),
            },
            _ => None,
        }
    }

    /// Returns whether this route expects a request body for `method`.
    fn has_body(self, method: &Method) -> bool {
        matches!(self, Self::Translation | Self::TranslationOfAll | Self::UpgradeAction(_))
            && self.methods().contains(method.as_str())
            && ![Method::GET, Method::HEAD].contains(method)
    }

    /// Returns whether a `method` request to this route modifies state.
    fn is_changed_by(self, method: &Method) -> bool {
        let is_question = matches!(self, Self::UpgradeAction(UpgradeAction::Plan));
        !is_question
            && self.methods().contains(method.as_str())
            && ![Method::GET, Method::HEAD].contains(method)
    }

    /// Returns the allowed methods, formatted for the `Allow` header.
    const fn methods(self) -> &'static str {
        match self {
            Self::Translation => "GET, HEAD, PUT",
            Self::Tap => "GET",
            Self::Reload | Self::TranslationOfAll => "PUT",
            Self::UpgradeAction(_) => "POST",
            Self::File(_)
            | Self::Status
            | Self::Losses
            | Self::Audit
            | Self::Upgrade
            | Self::Report
            | Self::Challenge
            | Self::Live
            | Self::Ready
            | Self::Metrics => "GET, HEAD",
        }
    }
}

impl Routes {
    const fn pages(self) -> &'static str {
        match self {
            Self::Admin => {
                "/ (the status page), /v1/status, /v1/losses, /v1/tap, /v1/translation, /v1/translation/all, \
                 /v1/audit, /v1/upgrade, /v1/upgrade/{plan,start,pause,resume,abort,assess,rollback,finalize,forget,hand-over,waive,report}, /v1/config/reload, \
                 /v1/challenge, /livez and /readyz"
            }
            Self::Metrics => "/metrics, /livez and /readyz",
        }
    }
}

fn losses(sidecar: &dyn AdminBackend) -> ObservedLosses {
    match sidecar.relay() {
        Some(relay) => segue_relay::observed_losses(relay),
        None => ObservedLosses { losses: sidecar.losses(), ..ObservedLosses::default() },
    }
}

fn challenge(client: &Client) -> Result<Answer, ApiError> {
    let missing = || ApiError(StatusCode::NOT_FOUND, "this listener has no challenge".to_owned());
    Ok(http::json(StatusCode::OK, client.challenge().ok_or_else(missing)?))
}

fn metrics(sidecar: &dyn AdminBackend) -> Result<Answer, ApiError> {
    let mut text = Vec::new();
    TextEncoder::new().encode(&sidecar.gather_metrics(), &mut text).map_err(|e| {
        ApiError(StatusCode::INTERNAL_SERVER_ERROR, format!("the metrics can't be encoded: {e}"))
    })?;
    Ok(http::answer(StatusCode::OK, HeaderValue::from_static(prometheus::TEXT_FORMAT), text))
}
