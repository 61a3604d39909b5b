//! Generates `docs/rights.md`. The tests against real servers create their ACL user from that page.

use segue_family_redis::server::rights::RIGHTS;

use super::{code, table};

#[test]
fn the_page_is_current() {
    let mut page = "# Required rights\n\nEach sidecar logs in to every server with the `username` and `password_file` of its \
                    config. These commands create a user with every right that it needs. `segue check --live` reports those \
                    that are missing for an upgrade.\n\n```text\n"
        .to_owned();
    for (number, group) in RIGHTS.chunk_by(|a, b| a.since == b.since).enumerate() {
        let rules: Vec<_> = group.iter().map(|rights| rights.rules).collect();
        let login = if number == 0 { "on >PASSWORD " } else { "" };
        page += &format!("# {} and later\nACL SETUSER segue {login}{}\n", group[0].since, rules.join(" "));
    }
    let rows = RIGHTS.iter().map(|rights| [code([rights.rules]), rights.purpose.to_owned()]);
    super::check("rights", &format!("{page}```\n\n{}", table(["rules", "purpose"], rows)));
}
