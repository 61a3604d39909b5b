//! `GET /v1/tap`, which streams the translations made on live links as newline-delimited JSON.

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::{BodyExt, Either};
use hyper::{
    Request, Response, StatusCode,
    body::{Body, Frame, Incoming},
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue},
};
use segue_relay::{Tap, TapFilter};
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::{
    access::{self, Client},
    backend::AdminBackend,
    http::{Answer, ApiError},
};

/// Interval between keepalive blank lines, which let either end detect a dead connection.
const ALIVE_PERIOD: Duration = Duration::from_secs(3);

/// A response body that streams tap lines for as long as the client keeps reading.
struct TapBody {
    tap: Tap,
    alive: Interval,
}

/// Handles `GET /v1/tap`. The client needs write access if it requests values or if `hide_keys` is set.
pub(super) fn open(
    request: &Request<Incoming>,
    client: &Client,
    sidecar: &dyn AdminBackend,
) -> Result<Answer, ApiError> {
    let invalid = |message| ApiError(StatusCode::BAD_REQUEST, message);
    let (filter, shows_values) = parse(request.uri().query().unwrap_or_default()).map_err(invalid)?;
    if shows_values || sidecar.hides_keys() {
        let what = if shows_values { "reading values" } else { "reading keys" };
        access::check_right(what, client, request.headers(), &sidecar.admin_config())?;
    }
    let tap = sidecar.tap(filter, shows_values).map_err(invalid)?;
    let mut alive = interval(ALIVE_PERIOD);
    alive.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut answer = Response::new(Either::Right(TapBody { tap, alive }.boxed_unsync()));
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(answer)
}

fn parse(query: &str) -> Result<(TapFilter, bool), String> {
    let mut filter = TapFilter::default();
    let mut shows_values = false;
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        match (&*name, &*value) {
            ("link", id) => {
                let id = id.parse().map_err(|_| format!("link = \"{id}\": expected the ID of a link"))?;
                filter.link = Some(id);
            }
            ("peer", peer) => filter.peer = Some(peer.to_owned()),
            ("rule", rule) => filter.rule = Some(rule.to_owned()),
            ("values", "true") => shows_values = true,
            ("values", "false") => shows_values = false,
            ("values", other) => return Err(format!("values = \"{other}\": expected true or false")),
            (other, _) => {
                return Err(format!("unknown parameter \"{other}\"; expected link, peer, rule or values"));
            }
        }
    }
    Ok((filter, shows_values))
}

impl Body for TapBody {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        let line = match self.tap.poll_next(cx) {
            Poll::Ready(None) => return Poll::Ready(None),
            Poll::Ready(Some(line)) => serde_json::to_vec(&line).unwrap_or_default(),
            Poll::Pending if self.alive.poll_tick(cx).is_pending() => return Poll::Pending,
            Poll::Pending if self.tap.is_over() => return Poll::Ready(None),
            Poll::Pending => Vec::new(),
        };
        let line = [&*line, b"\n"].concat();
        Poll::Ready(Some(Ok(Frame::data(line.into()))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_read_and_unknown_ones_refused() {
        let (filter, shows_values) =
            parse("link=7&peer=%5B%3A%3A1%5D%3A6379&rule=set-pxat&values=true").unwrap();
        let expected = TapFilter {
            link: Some(7),
            peer: Some("[::1]:6379".to_owned()),
            rule: Some("set-pxat".to_owned()),
        };
        assert_eq!((filter, shows_values), (expected, true));
        assert_eq!(parse("").unwrap(), (TapFilter::default(), false));
        for wrong in ["link=x", "values=1", "value=true"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
