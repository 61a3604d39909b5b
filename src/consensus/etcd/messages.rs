//! Request and response types for etcd's JSON gateway. Keys and values are base64-encoded, 64-bit integers are strings, and zero
//! or empty fields are omitted. Field names differ between gateway releases, so both spellings are accepted.

use std::fmt;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Bytes that serialize as a base64 string.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Base64Bytes(pub Bytes);

/// An integer that serializes as a JSON string.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Int64Text(pub i64);

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ResponseHeader {
    pub revision: Int64Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct KeyValue {
    pub key: Base64Bytes,
    pub value: Base64Bytes,
    #[serde(alias = "modRevision")]
    pub mod_revision: Int64Text,
    /// ID of the lease that the key is attached to, or 0 if there is none.
    pub lease: Int64Text,
}

/// A request for a single key, or for the keys in the half-open range from `key` to `range_end`.
#[derive(Clone, Debug, Serialize)]
pub(super) struct RangeRequest {
    pub key: Base64Bytes,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub range_end: Option<Base64Bytes>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct RangeResponse {
    pub header: ResponseHeader,
    pub kvs: Vec<KeyValue>,
    pub count: Int64Text,
}

/// A request for the number of keys in a range.
#[derive(Debug, Serialize)]
pub(super) struct CountRequest {
    #[serde(flatten)]
    pub range: RangeRequest,
    pub count_only: bool,
}

/// A transaction: performs the operations in `success` if all comparisons are true, otherwise those in `failure`.
#[derive(Debug, Serialize)]
pub(super) struct TxnRequest {
    pub compare: Vec<Compare>,
    pub success: Vec<RequestOp>,
    pub failure: Vec<RequestOp>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Compare {
    key: Base64Bytes,
    target: &'static str,
    result: &'static str,
    mod_revision: Int64Text,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RequestOp {
    RequestPut(PutRequest),
    RequestRange(RangeRequest),
    #[serde(rename = "request_delete_range")]
    DeleteRange(RangeRequest),
}

#[derive(Debug, Serialize)]
pub(super) struct PutRequest {
    pub key: Base64Bytes,
    pub value: Base64Bytes,
    pub lease: Int64Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct TxnResponse {
    pub header: ResponseHeader,
    pub succeeded: bool,
    pub responses: Vec<ResponseOp>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ResponseOp {
    #[serde(alias = "responseRange")]
    response_range: Option<RangeResponse>,
}

#[derive(Debug, Serialize)]
pub(super) struct LeaseGrantRequest {
    #[serde(rename = "TTL")]
    pub ttl: Int64Text,
}

#[derive(Debug, Serialize)]
pub(super) struct LeaseIdRequest {
    #[serde(rename = "ID")]
    pub id: Int64Text,
}

/// The response to a lease grant or keep-alive request. The TTL is 0 if the lease has expired.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct LeaseResponse {
    #[serde(rename = "ID")]
    pub id: Int64Text,
    #[serde(rename = "TTL")]
    pub ttl: Int64Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct LeaseRevokeResponse {}

#[derive(Debug, Serialize)]
pub(super) struct WatchRequest {
    create_request: WatchCreateRequest,
}

#[derive(Debug, Serialize)]
struct WatchCreateRequest {
    #[serde(flatten)]
    range: RangeRequest,
    start_revision: Int64Text,
    /// Allows etcd to split large responses into fragments.
    fragment: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    filters: Vec<&'static str>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct WatchResponse {
    pub header: ResponseHeader,
    pub canceled: bool,
    #[serde(alias = "cancelReason")]
    pub cancel_reason: String,
    #[serde(alias = "compactRevision")]
    pub compact_revision: Int64Text,
    pub events: Vec<Event>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Event {
    #[serde(rename = "type")]
    pub kind: EventKind,
    pub kv: KeyValue,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum EventKind {
    #[default]
    Put,
    Delete,
}

/// One line of a streamed response.
#[derive(Debug, Deserialize)]
pub(super) struct StreamItem<A> {
    pub result: Option<A>,
    pub error: Option<RpcStatus>,
}

/// An etcd error, sent as the body of a non-200 response or as the last line of a streamed response.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct RpcStatus {
    #[serde(alias = "grpc_code")]
    pub code: i64,
    pub message: String,
}

#[derive(Serialize)]
pub(super) struct AuthenticateRequest<'a> {
    pub name: &'a str,
    pub password: &'a str,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct AuthenticateResponse {
    pub token: String,
}

impl RpcStatus {
    /// Parses the body of an error response. For streaming APIs, the error is wrapped in a [`StreamItem`].
    pub fn parse(body: &[u8]) -> Option<Self> {
        let line = serde_json::from_slice::<StreamItem<de::IgnoredAny>>(body).ok();
        line.and_then(|line| line.error).or_else(|| serde_json::from_slice(body).ok())
    }
}

impl RangeRequest {
    pub fn one(key: &Base64Bytes) -> Self {
        Self { key: key.clone(), range_end: None }
    }

    /// Returns the range of all keys with a prefix. The last byte of the prefix must not be 255.
    pub fn prefix(text: &str) -> Self {
        let mut end = text.as_bytes().to_vec();
        if let Some(last) = end.last_mut() {
            *last = last.saturating_add(1);
        }
        Self { key: Base64Bytes::from(text.to_owned()), range_end: Some(Base64Bytes(end.into())) }
    }
}

impl Compare {
    /// Builds a condition that the key was last modified at `mod_revision`, where 0 means that the key does not exist.
    pub fn mod_revision(key: &Base64Bytes, mod_revision: i64) -> Self {
        Self { key: key.clone(), target: "MOD", result: "EQUAL", mod_revision: Int64Text(mod_revision) }
    }
}

impl RequestOp {
    /// Writes a key that has no lease.
    pub fn put(key: Base64Bytes, value: impl Into<Bytes>) -> Self {
        Self::RequestPut(PutRequest { key, value: Base64Bytes(value.into()), lease: Int64Text(0) })
    }

    /// Deletes the keys from `key` up to, but not including, `end`.
    pub fn delete(key: Base64Bytes, end: Base64Bytes) -> Self {
        Self::DeleteRange(RangeRequest { key, range_end: Some(end) })
    }
}

impl TxnResponse {
    /// Returns the key that the transaction's only range request found.
    pub fn found(self) -> Option<KeyValue> {
        self.all_found().into_iter().next()
    }

    /// Returns the keys that the transaction's range requests found.
    pub fn all_found(self) -> Vec<KeyValue> {
        self.responses
            .into_iter()
            .filter_map(|response| response.response_range)
            .flat_map(|range| range.kvs)
            .collect()
    }
}

impl WatchRequest {
    pub fn after(range: RangeRequest, revision: i64) -> Self {
        let start_revision = Int64Text(revision.saturating_add(1));
        Self {
            create_request: WatchCreateRequest { range, start_revision, fragment: true, filters: Vec::new() },
        }
    }

    pub fn without_deletions(mut self) -> Self {
        self.create_request.filters.push("NODELETE");
        self
    }
}

impl From<String> for Base64Bytes {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl fmt::Debug for Base64Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", String::from_utf8_lossy(&self.0))
    }
}

impl Serialize for Base64Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        BASE64_STANDARD.decode(text).map(|bytes| Self(bytes.into())).map_err(de::Error::custom)
    }
}

impl Serialize for Int64Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Int64Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Form {
            Text(String),
            Number(i64),
        }
        match Form::deserialize(deserializer)? {
            Form::Text(text) => text.parse().map(Self).map_err(de::Error::custom),
            Form::Number(number) => Ok(Self(number)),
        }
    }
}

/// Entry point for the `answers` fuzz target: parses the input as each type of etcd response.
pub fn fuzz_answer(answer: &[u8]) {
    if let Ok(answer) = serde_json::from_slice::<TxnResponse>(answer) {
        drop(answer.found());
    }
    drop(serde_json::from_slice::<RangeResponse>(answer));
    drop(serde_json::from_slice::<StreamItem<LeaseResponse>>(answer));
    drop(serde_json::from_slice::<StreamItem<WatchResponse>>(answer));
    drop(RpcStatus::parse(answer));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_of_old_and_new_gateways_are_read() {
        let old = r#"{"header":{"cluster_id":"15118495548433857066","revision":"2"},"responses":[
            {"response_range":{"kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2","value":"YQ=="}]}}]}"#;
        let new = r#"{"header":{"revision":2},"succeeded":false,"responses":[
            {"responseRange":{"kvs":[{"key":"Zm9v","modRevision":"2","value":"YQ==","lease":"0"}]}}]}"#;
        for text in [old, new] {
            let answer: TxnResponse = serde_json::from_str(text).unwrap();
            assert_eq!((answer.header.revision, answer.succeeded), (Int64Text(2), false));
            let found = answer.found().unwrap();
            assert_eq!(
                (found.key.0, found.mod_revision, found.value.0),
                ("foo".into(), Int64Text(2), "a".into())
            );
        }
        let event: WatchResponse =
            serde_json::from_str(r#"{"events":[{"type":"DELETE","kv":{"key":"Zm9v"}},{"kv":{}}]}"#).unwrap();
        assert_eq!([event.events[0].kind, event.events[1].kind], [EventKind::Delete, EventKind::Put]);
    }

    #[test]
    fn requests_have_the_form_that_the_gateway_expects() {
        let key = Base64Bytes::from("foo".to_owned());
        let put =
            PutRequest { key: key.clone(), value: Base64Bytes::from("a".to_owned()), lease: Int64Text(7) };
        let request = TxnRequest {
            compare: vec![Compare::mod_revision(&key, 0)],
            success: vec![RequestOp::RequestPut(put)],
            failure: vec![RequestOp::RequestRange(RangeRequest::one(&key))],
        };
        assert_eq!(
            serde_json::to_string(&request).unwrap(),
            r#"{"compare":[{"key":"Zm9v","target":"MOD","result":"EQUAL","mod_revision":"0"}],"success":[{"request_put":{"key":"Zm9v","value":"YQ==","lease":"7"}}],"failure":[{"request_range":{"key":"Zm9v"}}]}"#
        );
        let watch = serde_json::to_string(&WatchRequest::after(RangeRequest::prefix("/a/"), 2)).unwrap();
        assert_eq!(
            watch,
            r#"{"create_request":{"key":"L2Ev","range_end":"L2Ew","start_revision":"3","fragment":true}}"#
        );
    }

    #[test]
    fn malformed_answers_are_refused() {
        for text in [r#"{"revision":"x"}"#, r#"{"revision":{}}"#, "7", ""] {
            assert!(serde_json::from_str::<ResponseHeader>(text).is_err(), "{text}");
        }
        assert!(serde_json::from_str::<KeyValue>(r#"{"value":"not base64!"}"#).is_err());
    }
}
