//! Parses `tests/suites.toml`, which assigns each slow test to a part of the suite and sets its concurrency.

use std::{collections::BTreeMap, fmt};

use anyhow::{Result, ensure};
use clap::ValueEnum;

#[derive(serde::Deserialize)]
pub struct Suites {
    pub slow: Vec<String>,
    pub sample: Vec<String>,
    pub end_to_end: Vec<String>,
    pub manual: Vec<String>,
    pub areas: BTreeMap<String, Vec<String>>,
    pub searches: BTreeMap<String, Search>,
}

/// A group of tests that can look for new faults with fresh seeds.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Search {
    pub area: String,
    pub target: String,
    pub tests: Vec<String>,
    /// Number of seeds in a round, if it has more than one.
    pub seeds: Option<u64>,
    /// The expected duration of a round.
    pub round_s: u64,
}

/// A part of `--all`. Every test belongs to exactly one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// The tests that need no server
    Quick,
    /// Translation, links, interception and etcd
    Servers,
    /// Upgrades and switchovers
    #[value(alias = "pauses")]
    Upgrades,
    /// Packages and deployments, on hosts with systemd
    Hosts,
    /// Faults during upgrades and switchovers
    #[value(alias = "switchovers")]
    Faults,
    /// Rollouts on Kubernetes, and Docker Compose
    Kubernetes,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

impl Part {
    /// Returns how many of its tests run at a time on two cores. Tests spend much of their time waiting, but a waiting cluster
    /// uses the processor too, so more of them take longer in total and starve the sidecars.
    pub const fn tests_per_two_cores(self) -> usize {
        match self {
            Self::Hosts | Self::Kubernetes => 3,
            Self::Quick | Self::Faults => 4,
            Self::Servers | Self::Upgrades => 6,
        }
    }
}

fn matches(test: &str, names: &[String]) -> bool {
    names.iter().any(|name| test.contains(name))
}

impl Suites {
    #[allow(clippy::expect_used, reason = "the file is part of the program")]
    pub fn read() -> Self {
        toml::from_str(include_str!("../../../suites.toml")).expect("tests/suites.toml is invalid")
    }

    pub fn area_names(&self) -> String {
        self.areas.keys().cloned().collect::<Vec<_>>().join(", ")
    }

    /// Expands each area in `names` into the test name filters that it stands for.
    pub fn expand_areas(&self, names: &[String]) -> Vec<String> {
        names
            .iter()
            .flat_map(|name| self.areas.get(name).cloned().unwrap_or_else(|| vec![name.clone()]))
            .collect()
    }

    pub fn search_names(&self) -> String {
        let described = self.searches.iter().map(|(name, search)| format!("{name} ({})", search.area));
        described.collect::<Vec<_>>().join(", ")
    }

    /// Returns the searches with these names or in these areas, or all of them if `names` is empty.
    pub fn select_searches(&self, names: &[String]) -> Result<BTreeMap<&String, &Search>> {
        if names.is_empty() {
            return Ok(self.searches.iter().collect());
        }
        let mut selected = BTreeMap::new();
        for wanted in names {
            let found: Vec<_> = self
                .searches
                .iter()
                .filter(|(name, search)| [*name, &search.area].contains(&wanted))
                .collect();
            ensure!(
                !found.is_empty(),
                "{wanted} is neither a search nor an area that has one; the searches are {}",
                self.search_names()
            );
            selected.extend(found);
        }
        Ok(selected)
    }

    pub fn part_of(&self, test: &str) -> Part {
        if test.starts_with("kubernetes::") || test.starts_with("compose::") {
            Part::Kubernetes
        } else if test.starts_with("packages::") {
            Part::Hosts
        } else if test.starts_with("upgrade::faults::") || test.starts_with("upgrade::switchover::") {
            Part::Faults
        } else if matches(test, &self.areas["upgrade"]) {
            Part::Upgrades
        } else {
            Part::Servers
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use segue_lab::{rust_files, workspace};

    use super::*;

    /// A renamed test must not silently drop out of its tier, and a new module must not be missing from the areas.
    #[test]
    fn the_suites_agree_with_the_tests() {
        let mut tests = Vec::new();
        for target in
            ["matrix", "netns", "compat", "sim", "lab/tests", "../translators/described/tests/kaitai"]
        {
            let root = workspace().join("tests").join(target);
            for file in rust_files(&root).unwrap() {
                let module = file.strip_prefix(&root).unwrap().with_extension("");
                let module = module.to_str().unwrap().trim_end_matches("/mod").replace('/', "::");
                let text = fs::read_to_string(&file).unwrap();
                let attributed = text.split("#[test]").skip(1).chain(text.split("#[tokio::test").skip(1));
                let names = attributed.filter_map(|rest| rest.split_once("fn ")?.1.split('(').next());
                tests.extend(names.map(|name| (target, format!("{module}::{name}"))));
            }
        }
        let Suites { sample, end_to_end, manual, areas, searches, .. } = Suites::read();
        assert!(searches.values().all(|search| areas.contains_key(&search.area)));
        let searched: Vec<_> = searches.into_values().flat_map(|search| search.tests).collect();
        let areas: Vec<_> = areas.into_values().flatten().collect();
        for part in [&sample, &end_to_end, &manual, &areas, &searched].into_iter().flatten() {
            assert!(
                tests.iter().any(|(_, test)| test.contains(part)),
                "tests/suites.toml: no test matches {part}"
            );
        }
        for (_, test) in tests.iter().filter(|(target, _)| ["matrix", "netns"].contains(target)) {
            assert!(areas.iter().any(|part| test.contains(part)), "tests/suites.toml: no area has {test}");
        }
    }
}
