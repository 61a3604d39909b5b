//! Rejects cross-site requests that a malicious web page could send from an operator's browser.
//!
//! A page can submit a form to any address that the browser can reach. It can't suppress the `Origin` header, although old
//! browsers omit it. With DNS rebinding, the page's own host name resolves to the sidecar, so `Origin` matches, but the foreign
//! name shows up in `Host`.

use std::net::IpAddr;

use hyper::{
    HeaderMap, StatusCode,
    header::{CONTENT_TYPE, HOST, HeaderName, ORIGIN},
};

use super::http::ApiError;

/// Content types that indicate an HTML form submission. The third form type, `application/x-www-form-urlencoded`, is allowed
/// because `curl -d` sends it too, and such a form's encoded body is never valid JSON. An empty form of that type can still
/// invoke a command that needs no body, and is caught only by the `Origin` check.
const FORM_TYPES: [&str; 2] = ["text/plain", "multipart/form-data"];

/// Rejects a request whose `Host`, `Origin` or `Content-Type` header suggests a cross-site request. `is_own` returns whether a
/// host name belongs to this sidecar.
pub(super) fn check(headers: &HeaderMap, is_own: impl Fn(&str) -> bool) -> Result<(), ApiError> {
    let text = |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let host = text(HOST);
    // Containers call each other by names without a dot. A stranger's page can have one only where the resolver appends a domain
    // that is the stranger's.
    if let Some(name) = host.map(without_port)
        && !(is_address(name) || !name.contains('.') || is_own(name))
    {
        return refuse(format!(
            "the request names the host \"{name}\", which this sidecar does not know: add it to hosts in [admin], or use its \
             IP address"
        ));
    }
    if let Some(origin) = text(ORIGIN)
        && origin.split_once("://").map(|(_, host)| host) != host
    {
        return refuse(format!(
            "the request comes from a web page of \"{origin}\", which may not control this sidecar"
        ));
    }
    let content_type = text(CONTENT_TYPE).and_then(|content_type| content_type.split(';').next());
    if let Some(form) = content_type.map(str::trim)
        && FORM_TYPES.iter().any(|refused| refused.eq_ignore_ascii_case(form))
    {
        let message = format!(
            "the request has the Content-Type {form}, which forms of foreign web pages can have: send application/json"
        );
        return Err(ApiError(StatusCode::UNSUPPORTED_MEDIA_TYPE, message));
    }
    Ok(())
}

fn refuse(message: String) -> Result<(), ApiError> {
    Err(ApiError(StatusCode::FORBIDDEN, message))
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) && !name.ends_with(':') => {
            name
        }
        _ => host,
    }
}

fn is_address(name: &str) -> bool {
    let name = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    name.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;

    fn are_accepted(values: &[(HeaderName, Option<&str>)]) -> bool {
        let mut headers = HeaderMap::new();
        for (name, value) in values {
            headers.extend(value.map(|value| (name.clone(), HeaderValue::from_str(value).unwrap())));
        }
        check(&headers, |name| name == "n1.example").is_ok()
    }

    fn is_accepted(host: Option<&str>, origin: Option<&str>) -> bool {
        are_accepted(&[(HOST, host), (ORIGIN, origin)])
    }

    #[test]
    fn commands_call_by_any_address_and_by_the_sidecars_names() {
        for host in [
            "127.0.0.1:9901",
            "10.0.0.1",
            "[::1]:9901",
            "[::1]",
            "localhost:9901",
            "segue-0",
            "n1.example:9901",
            "n1.example",
        ] {
            assert!(is_accepted(Some(host), None), "{host}");
        }
        assert!(is_accepted(None, None));
    }

    #[test]
    fn other_names_and_pages_are_refused() {
        for host in ["evil.example", "127.0.0.1.evil.example:9901", "n1.example.evil"] {
            assert!(!is_accepted(Some(host), None), "{host}");
        }
        let host = Some("127.0.0.1:9901");
        assert!(is_accepted(host, Some("http://127.0.0.1:9901")));
        for origin in
            ["http://evil.example", "null", "http://127.0.0.1", "http://127.0.0.1:9901.evil.example"]
        {
            assert!(!is_accepted(host, Some(origin)), "{origin}");
        }
        assert!(!is_accepted(None, Some("http://evil.example")));
    }

    #[test]
    fn types_of_forms_are_refused_except_that_of_curl() {
        let has_type = |content_type| are_accepted(&[(CONTENT_TYPE, Some(content_type))]);
        for form in ["text/plain", "Text/Plain; charset=utf-8", "multipart/form-data; boundary=x"] {
            assert!(!has_type(form), "{form}");
        }
        for other in ["application/json", "application/x-www-form-urlencoded"] {
            assert!(has_type(other), "{other}");
        }
    }
}
