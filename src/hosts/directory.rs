//! Locates a release's binaries on hosts that install each release in its own directory.

use std::path::PathBuf;

use segue_config::host::VERSION;

/// Returns the existing files that match a binary's path template for a `version` such as `8.0`. If the template contains one of
/// the product names in `relatives`, such as `redis`, it is also tried with that name replaced by `product`.
#[must_use]
pub fn candidates(template: &str, product: &str, relatives: &[&str], version: &str) -> Vec<PathBuf> {
    let mut patterns = vec![String::new()];
    for part in template.split('/').skip(1) {
        let renamed =
            relatives.iter().fold(part.to_owned(), |part, relative| part.replace(relative, product));
        let mut spellings = vec![renamed, part.to_owned()];
        spellings.dedup();
        let extend = |start: &String| {
            spellings
                .iter()
                .map(|spelling| format!("{start}/{}", glob::Pattern::escape(spelling)))
                .collect::<Vec<_>>()
        };
        patterns = patterns.iter().flat_map(extend).collect();
    }
    let matches = |pattern: String| {
        glob::glob(&pattern.replace(VERSION, &format!("{version}*"))).into_iter().flatten().flatten()
    };
    patterns.into_iter().flat_map(matches).filter(|path| path.is_file()).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn each_part_of_the_path_may_name_the_other_product() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| root.path().join("one [x]").join(path);
        for path in ["one-8.0.6/one-server", "two-8.0.1/two-server", "two-9.0.0/two-server"].map(at) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        let found = |product| {
            candidates(at("one-VERSION/one-server").to_str().unwrap(), product, &["one", "two"], "8.0")
        };
        assert_eq!(found("one"), [at("one-8.0.6/one-server")]);
        assert_eq!(found("two"), [at("two-8.0.1/two-server"), at("one-8.0.6/one-server")]);
    }
}
