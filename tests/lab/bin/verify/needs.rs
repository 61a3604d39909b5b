//! Fetches servers and tools, and determines which tests can't run on this machine.

use std::env;

use anyhow::{Context, Result};
use segue_lab::{
    browser, debian_root, earlier, kaitai, kubernetes, netns, node_js, programs::Programs,
    progress::Progress, stores,
};

use crate::{Arguments, suites::Part};

/// The tests that run client libraries for Node.js.
const WITH_NODE_JS: [&str; 5] = [
    "sentinels::sentinels_follow_an_upgrade_from",
    "sentinels::sentinels_of_valkey_follow",
    "shards::a_cluster_with_shards_goes_from",
    "harm::job_queues",
    "master_link::libraries::",
];

/// A set of tests to skip, and the reason for skipping them.
pub struct Skip {
    /// The name of a slow test target, or a substring of the test names.
    pub tests: String,
    pub why: String,
}

impl Skip {
    pub fn new(tests: &str, why: &str) -> Self {
        Self { tests: tests.to_owned(), why: why.to_owned() }
    }

    pub fn covers(&self, test: &str) -> bool {
        test.contains(&self.tests)
    }
}

/// Fetches the test dependencies, and returns the tests to skip because one is unavailable. In CI, those tests run anyway and fail.
pub fn fetch(arguments: &Arguments) -> Result<Vec<Skip>> {
    stores::fetch(&stores::all_names(), &Progress::quiet()).context("cannot fetch the servers")?;
    Programs::etcd().context("cannot fetch etcd")?;
    let installed = |program| browser::find(program).map(drop).with_context(|| format!("needs {program}"));
    let has_browser = || installed("chromium").and(installed("chromedriver"));
    let mut needs = vec![
        ("netns", netns::prepare()),
        ("own::a_store_is_known_by_its_cgroup", netns::cgroups().map(drop)),
        ("originals::on_a_small_volume", netns::prepare()),
        ("kaitai", kaitai::fetch()),
        ("monitoring::", Programs::prometheus().map(drop)),
        ("page::a", has_browser()),
        ("page::losses", has_browser()),
    ];
    needs.extend(WITH_NODE_JS.map(|tests| (tests, node_js::require())));

    let runs = |part| {
        arguments.end_to_end || arguments.all && arguments.names.is_empty() && arguments.includes(part)
    };
    let can_nest = || netns::prepare().and_then(|()| netns::cgroups()).map(drop);
    let selects = |module| arguments.names.iter().any(|name| name.starts_with(module));
    let boots_hosts = runs(Part::Hosts) || selects("packages::");
    let starts_pods = runs(Part::Kubernetes) || selects("kubernetes::");
    let hosts = can_nest().and_then(|()| if boots_hosts { debian_root::prepare().map(drop) } else { Ok(()) });
    let pods = can_nest().and_then(|()| if starts_pods { kubernetes::fetch().map(drop) } else { Ok(()) });
    needs.extend([("packages::", hosts), ("kubernetes::", pods), ("compose::", can_nest())]);
    if arguments.all && (runs(Part::Upgrades) || runs(Part::Hosts)) {
        for release in earlier::RELEASES {
            earlier::segue(release.commit)?;
        }
    }

    if env::var_os("CI").is_some_and(|ci| ci == "true") {
        return Ok(Vec::new());
    }
    let unmet =
        needs.into_iter().filter_map(|(tests, met)| Some(Skip::new(tests, &format!("{:#}", met.err()?))));
    Ok(unmet.collect())
}
