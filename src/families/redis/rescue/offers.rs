//! Points the operator to a data set that may be better than the server's own, and keeps the server from overwriting it.

use std::path::{Path, PathBuf};

use anyhow::{Error, anyhow};
use segue_ops::Progress;

use crate::{
    Options,
    copies::Inventory,
    report::{Report, counted},
    subject::Subject,
};

pub(crate) struct Offers<'a> {
    pub subject: &'a Subject,
    pub inventory: &'a Inventory,
    pub options: &'a Options,
    pub progress: &'a Progress,
}

impl Offers<'_> {
    /// Lists the copies in the report, and offers one that may be better than the `keys` that the server gets.
    pub fn make(&self, keys: u64, report: &mut Report) {
        report.copies = self.inventory.reports();
        let link = self.protect(keys, report);
        if keys == 0 {
            self.mention_uncounted(report);
        }
        let Some(better) = self.inventory.better_than(keys) else { return };
        let name = &better.report.name;
        let is_linked = self.inventory.endangered(keys).is_some_and(|copy| copy.report.name == *name);
        let lasting_name = link.as_ref().filter(|_| is_linked).unwrap_or(name);
        let verb = if self.subject.has_options() { "gets" } else { "may get only" };
        let (fact, keys_text) = (better.describe(), counted(keys, "key"));
        report
            .warnings
            .push(format!("{fact}, but the server {verb} {keys_text}. {}", self.how_to_choose(lasting_name)));
        report.dialogue.needs_consent |= keys == 0;
    }

    /// Warns of the files that an empty server ignores, and whose keys are unknown.
    fn mention_uncounted(&self, report: &mut Report) {
        let copies = self.inventory.copies.iter().map(|copy| &copy.report);
        for copy in copies.filter(|copy| copy.keys.is_none() && copy.is_loaded != Some(true)) {
            let name = copy.name.display();
            report
                .warnings
                .push(format!("{name} may have keys, but Segue couldn't load it. --from {name} shows why"));
            report.dialogue.needs_consent = true;
        }
    }

    /// Links a snapshot that a save of only `keys` would overwrite, and returns the name of the link. This must run as the
    /// server's user.
    pub fn protect(&self, keys: u64, report: &mut Report) -> Option<PathBuf> {
        let snapshot = self.inventory.endangered(keys)?;
        let link = (!self.options.is_dry_run).then(|| snapshot.keep(&self.subject.dir, self.progress));
        let consequence = match &link {
            Some(Ok(link)) => format!("so Segue has kept it as {}", link.display()),
            Some(Err(error)) => format!("so copy it now. Segue couldn't: {error:#}"),
            None => "so copy it now, or run the rescue without --dry-run".to_owned(),
        };
        let name = snapshot.report.name.display();
        report.warnings.push(format!("the server's next save may overwrite {name}, {consequence}"));
        link?.ok()
    }

    /// Adds another copy with keys, if there is one, to the reason why the server's own files can't be repaired.
    pub fn add_to(&self, error: Error) -> Error {
        match self.inventory.better_than(0) {
            Some(copy) => {
                anyhow!("{error:#}\n{}. {}", copy.describe(), self.how_to_choose(&copy.report.name))
            }
            None => error,
        }
    }

    fn how_to_choose(&self, name: &Path) -> String {
        let command = if self.subject.has_options() { "" } else { " and the server's command" };
        format!("To start from that file instead, run the rescue with --from {}{command}", name.display())
    }
}
