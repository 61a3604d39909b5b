//! Helpers for building HTTP responses and errors, and for reading request bodies.

use bytes::Bytes;
use http_body_util::{BodyExt, Either, Full, LengthLimitError, Limited, combinators::UnsyncBoxBody};
use hyper::{
    Response, StatusCode,
    body::Incoming,
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE},
};
use serde::{Serialize, de::DeserializeOwned};

/// Maximum size of a request body.
pub const BODY_BYTES_MAX: usize = 8 << 10;

/// An HTTP response whose body is either buffered in full or streamed for as long as the client keeps reading.
pub(super) type Answer = Response<Either<Full<Bytes>, UnsyncBoxBody<Bytes, !>>>;

/// Status and message of a failed request.
pub(super) struct ApiError(pub StatusCode, pub String);

impl From<ApiError> for Answer {
    fn from(ApiError(status, message): ApiError) -> Self {
        let mut answer = json(status, &serde_json::json!({ "error": message }));
        if status == StatusCode::UNAUTHORIZED {
            answer.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        answer
    }
}

pub(super) fn json(status: StatusCode, value: &impl Serialize) -> Answer {
    match serde_json::to_vec(value) {
        Ok(text) => answer(status, HeaderValue::from_static("application/json"), text),
        Err(_) => {
            answer(StatusCode::INTERNAL_SERVER_ERROR, HeaderValue::from_static("text/plain"), Vec::new())
        }
    }
}

pub(super) fn answer(status: StatusCode, content_type: HeaderValue, text: Vec<u8>) -> Answer {
    let mut answer = Response::new(Either::Left(Full::new(Bytes::from(text))));
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, content_type);
    answer.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    answer
}

/// Reads a request body of at most `BODY_BYTES_MAX` bytes.
pub(super) async fn read_body(body: &mut Incoming) -> Result<Bytes, ApiError> {
    match Limited::new(body, BODY_BYTES_MAX).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(e) if e.is::<LengthLimitError>() => {
            let message = format!("the body is larger than {BODY_BYTES_MAX} bytes");
            Err(ApiError(StatusCode::PAYLOAD_TOO_LARGE, message))
        }
        Err(e) => Err(ApiError(StatusCode::BAD_REQUEST, format!("the body is incomplete: {e}"))),
    }
}

/// Parses a JSON request body. `what` describes the expected content for the error message.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8], what: &str) -> Result<T, ApiError> {
    serde_json::from_slice(body)
        .map_err(|e| ApiError(StatusCode::BAD_REQUEST, format!("the body is not {what} in JSON: {e}")))
}
