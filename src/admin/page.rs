//! The status page, whose assets are embedded in the binary and served on the admin address.
//!
//! The page uses the same API routes as the CLI, so it has no special privileges. Its modules are listed in `page/main.js`.

use std::{collections::BTreeMap, sync::LazyLock};

use hyper::{
    StatusCode,
    header::{CONTENT_SECURITY_POLICY, HeaderValue, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS},
};
use segue_relay::{LOSSES_UNLISTED, refusal_reasons};
use serde::Serialize;

use super::{
    advice,
    http::{self, Answer},
};
use crate::registry;

/// The Content Security Policy. It restricts the page to loading its own assets and calling the sidecar that served it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const ICON: &str = "image/svg+xml";

/// The URL path, content type and contents of each asset.
const FILES: [(&str, &str, &str); 12] = [
    ("/", HTML, include_str!("page/index.html")),
    ("/page/page.css", CSS, include_str!("page/page.css")),
    ("/page/cluster.css", CSS, include_str!("page/cluster.css")),
    ("/page/icon.svg", ICON, include_str!("page/icon.svg")),
    ("/page/main.js", SCRIPT, include_str!("page/main.js")),
    ("/page/view.js", SCRIPT, include_str!("page/view.js")),
    ("/page/cluster.js", SCRIPT, include_str!("page/cluster.js")),
    ("/page/charts.js", SCRIPT, include_str!("page/charts.js")),
    ("/page/upgrade.js", SCRIPT, include_str!("page/upgrade.js")),
    ("/page/links.js", SCRIPT, include_str!("page/links.js")),
    ("/page/records.js", SCRIPT, include_str!("page/records.js")),
    ("/page/changes.js", SCRIPT, include_str!("page/changes.js")),
];
const TABLES_PATH: &str = "/page/tables.json";

/// An asset of the status page.
#[derive(Clone, Copy)]
pub(super) enum File {
    Text {
        content_type: &'static str,
        text: &'static str,
    },
    /// The lookup [`Tables`], served as JSON.
    Tables,
}

/// Static lookup tables that the status page needs and that no API response contains.
#[derive(Serialize)]
struct Tables {
    /// Known releases, by protocol.
    releases: BTreeMap<String, Vec<String>>,
    /// Translation rules that can be disabled, keyed by protocol.
    rules: BTreeMap<String, Vec<&'static str>>,
    /// Remedies for refused links, keyed by refusal reason.
    refusals: BTreeMap<&'static str, &'static str>,
    /// Remedies for links that were refused because of a loss, keyed by loss kind.
    refused_losses: BTreeMap<&'static str, &'static str>,
    /// Remedies for dropped content, keyed by loss kind.
    losses: BTreeMap<&'static str, &'static str>,
}

static TABLES: LazyLock<Tables> = LazyLock::new(Tables::new);

impl Tables {
    fn new() -> Self {
        let mut releases = BTreeMap::new();
        let mut rules = BTreeMap::new();
        let mut refused_losses = BTreeMap::new();
        let mut losses = BTreeMap::new();
        let mut add = |kind: &'static str| {
            let refused = advice::for_refused_loss(kind).or_else(|| advice::for_refusal("loss"));
            refused_losses.extend(refused.map(|remedy| (kind, remedy)));
            losses.extend(advice::for_loss(kind).map(|remedy| (kind, remedy)));
        };
        add(LOSSES_UNLISTED);
        for protocol in registry::protocols() {
            let known = protocol.releases();
            for (from, to) in known.iter().flat_map(|from| known.iter().map(move |to| (from, to))) {
                protocol
                    .changes(from, to)
                    .iter()
                    .flat_map(|change| &change.losses)
                    .for_each(|loss| add(loss.name));
            }
            releases.insert(protocol.name().to_owned(), known.iter().map(ToString::to_string).collect());
            rules.insert(protocol.name().to_owned(), protocol.rules());
        }
        let refusals = refusal_reasons().filter_map(|reason| Some((reason, advice::for_refusal(reason)?)));
        Self { releases, rules, refusals: refusals.collect(), refused_losses, losses }
    }
}

impl File {
    pub fn at(path: &str) -> Option<Self> {
        if path == TABLES_PATH {
            return Some(Self::Tables);
        }
        let found = FILES.iter().find(|(known, ..)| *known == path);
        found.map(|(_, content_type, text)| Self::Text { content_type, text })
    }

    pub fn answer(self) -> Answer {
        let mut answer = match self {
            Self::Text { content_type, text } => {
                http::answer(StatusCode::OK, HeaderValue::from_static(content_type), text.into())
            }
            Self::Tables => http::json(StatusCode::OK, &*TABLES),
        };
        for (name, value) in [
            (CONTENT_SECURITY_POLICY, POLICY),
            (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (REFERRER_POLICY, "no-referrer"),
        ] {
            answer.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs, path::Path};

    use super::{
        super::{
            Routes,
            tests::{FakeBackend, start},
        },
        *,
    };

    /// Budget for the total size of the assets, since an operator may load the page over a slow connection.
    const FILES_BYTES_MAX: usize = 128 << 10;

    #[tokio::test]
    async fn every_file_is_served_with_its_type_and_a_strict_policy() {
        let server = start(Routes::Admin, FakeBackend::default()).await;
        let tables = (TABLES_PATH, "application/json", "");
        for (path, content_type, text) in FILES.into_iter().chain([tables]) {
            let answer = server.get(path).await;
            assert_eq!(answer.status(), "200", "{path}");
            assert!(path == TABLES_PATH || answer.body == text, "{path}");
            let policy = format!("content-security-policy: {POLICY}");
            let content_type = format!("content-type: {content_type}");
            for header in
                [&*policy, &*content_type, "x-content-type-options: nosniff", "cache-control: no-store"]
            {
                assert!(answer.head.contains(&format!("\r\n{header}\r\n")), "{path}: {}", answer.head);
            }
            let head = server.send(&format!("HEAD {path} HTTP/1.1\r\nHost: segue\r\n\r\n")).await;
            assert_eq!((head.status(), &*head.body), ("200", ""), "{path}");
        }
        let changed = server.send("POST / HTTP/1.1\r\nHost: segue\r\nContent-Length: 0\r\n\r\n").await;
        assert_eq!(changed.error(), "POST is not allowed for this page; it accepts GET, HEAD");
    }

    #[tokio::test]
    async fn unknown_files_and_other_listeners_have_no_page() {
        let admin = start(Routes::Admin, FakeBackend::default()).await;
        for path in ["/page", "/page/", "/page/none.js", "/page/../page/main.js", "/index.html"] {
            let answer = admin.get(path).await;
            assert_eq!(answer.status(), "404", "{path}");
            assert!(answer.error().starts_with("no such page; there are / (the status page), "), "{path}");
        }
        assert_eq!(start(Routes::Metrics, FakeBackend::default()).await.get("/").await.status(), "404");
    }

    /// Every file in the page's directory is embedded in the binary, and every embedded file is referenced by the page.
    #[test]
    fn the_page_consists_of_the_files_in_its_folder() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/admin/page");
        let names =
            fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let served = FILES.iter().map(|(path, ..)| match *path {
            "/" => "index.html".to_owned(),
            path => path.strip_prefix("/page/").unwrap().to_owned(),
        });
        assert_eq!(served.collect::<BTreeSet<_>>(), names.collect());
        for (path, ..) in FILES.iter().skip(1) {
            let name = path.strip_prefix("/page/").unwrap();
            let is_used = |(_, _, text): &(&str, &str, &str)| text.contains(&format!("/{name}\""));
            assert!(FILES.iter().any(is_used), "no file loads {path}");
        }
        let bytes: usize = FILES.iter().map(|(_, _, text)| text.len()).sum();
        assert!(bytes <= FILES_BYTES_MAX, "the files have {bytes} bytes together");
    }

    #[test]
    fn the_tables_have_releases_and_remedies() {
        let tables = serde_json::to_value(&*TABLES).unwrap();
        assert!(tables["releases"]["redis"].as_array().unwrap().contains(&"redis-8.0".into()));
        assert!(!tables["rules"]["redis"].as_array().unwrap().is_empty());
        assert_eq!(tables["refusals"]["loss"], advice::for_refusal("loss").unwrap());
        assert_eq!(tables["refused_losses"]["vector-set"], tables["refusals"]["loss"]);
        assert_ne!(tables["refused_losses"]["geo-box"], tables["refusals"]["loss"]);
        assert_eq!(tables["losses"]["array"], advice::for_loss("array").unwrap());
    }
}
