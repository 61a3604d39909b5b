//! The phases of `segue deploy` that modify the hosts. Each phase is idempotent.

use std::{collections::BTreeSet, fs};

use segue_core::Release;

use super::{
    Deployment, Job, Shell,
    discover::ask,
    node::Request,
    rules::{self, Situation},
    ssh::quote,
};
use crate::{
    Error, Event, Progress,
    check::CheckOutcome,
    check::CheckResult,
    init::{
        self, CA_DIRECTORY, CONFIG_FILE,
        keys::{self, Identity, MeshCa},
        set_up::PROGRAM,
    },
};

impl Deployment {
    /// Sets up all hosts in parallel, then checks them and returns the findings.
    ///
    /// # Errors
    /// At least one host could not be set up. Others may have succeeded.
    pub fn apply(mut self, progress: &Progress) -> Result<Vec<CheckResult>, Error> {
        // First, so that an interrupted deployment can be completed or removed.
        self.remember()?;
        self.issue_certificates()?;
        self.place_binaries()?;
        self.install_sidecars(progress)?;
        progress(Event::Step("checking all nodes and the paths between them".to_owned()));
        self.check_and_intercept()
    }

    fn remember(&self) -> Result<(), Error> {
        self.inventory.save(&self.cluster)?;
        for (id, job) in &self.jobs {
            self.inventory.save_token(&self.cluster, id, &job.token.secret)?;
        }
        Ok(())
    }

    /// Loads this machine's mesh CA for the cluster, creating it if necessary.
    fn own_ca(&self) -> Result<MeshCa, Error> {
        let directory = self.inventory.directory(&self.cluster.name).join(CA_DIRECTORY);
        if let Ok(ca) = MeshCa::read(&directory) {
            return Ok(ca);
        }
        let _absent = fs::remove_dir_all(&directory);
        init::create_directory(&directory).map_err(Error::cannot("create", &directory))?;
        MeshCa::create(&directory)
    }

    fn issue_certificates(&mut self) -> Result<(), Error> {
        let ca = self.own_ca()?;
        for (id, job) in &mut self.jobs {
            let mut keys = vec![(keys::CA_FILE.to_owned(), self.trust.bundle(&ca.certificate))];
            // Otherwise the host keeps its certificate, because the others accept this machine's CA only after this run.
            if job.is_new || self.trust.includes_own {
                let Identity { certificate, key } = ca.issue(id)?;
                keys.push((keys::KEY_FILE.to_owned(), key));
                keys.push((keys::CERTIFICATE_FILE.to_owned(), certificate));
            }
            job.files.splice(..0, keys);
            // The config goes last, because it marks a host as set up.
            job.files.sort_by_key(|(name, _)| name == CONFIG_FILE);
        }
        Ok(())
    }

    /// Moves each uploaded binary into place. All nodes on a host share one binary, so this runs before the parallel
    /// installation.
    fn place_binaries(&mut self) -> Result<(), Error> {
        for (id, shell) in &mut self.fleet.0 {
            if let Some(upload) = self.jobs.get(id).and_then(|job| job.upload.as_deref()).map(quote) {
                shell.succeed(&format!("test ! -e {upload} || mv {upload} {PROGRAM}"))?;
            }
        }
        Ok(())
    }

    fn install_sidecars(&mut self, progress: &Progress) -> Result<(), Error> {
        progress(Event::Step("installing the sidecars".to_owned()));
        let results = self.fleet.each(|id, shell| self.jobs.get(id).map_or(Ok(()), |job| job.install(shell)));
        let failures: Vec<_> =
            results.into_iter().filter_map(Result::err).map(|error| error.to_string()).collect();
        if failures.is_empty() {
            return Ok(());
        }
        Err(Error::Aborted {
            cause: failures.join("\n"),
            state: "run the command again to complete the deployment",
        })
    }

    fn check_and_intercept(&mut self) -> Result<Vec<CheckResult>, Error> {
        let situation = self.situation();
        let mut findings = rules::check_and_install(&mut self.fleet, situation)?;
        if findings.iter().all(|finding| finding.result != CheckOutcome::Failed) {
            findings.extend(self.fleet.await_mesh());
        }
        Ok(findings)
    }

    fn situation(&self) -> Situation {
        if self.upgrade.is_some() {
            return Situation::Upgrading;
        }
        let releases = self.nodes.iter().filter_map(|node| node.release.as_ref()?.parse::<Release>().ok());
        let releases: BTreeSet<_> = releases.map(|release| release.short()).collect();
        if releases.len() > 1 { Situation::Mixed } else { Situation::Uniform }
    }
}

impl Job {
    fn install(&self, shell: &mut Shell) -> Result<(), Error> {
        let instance = shell.instance;
        if self.is_left_over {
            shell.succeed(&format!(
                "systemctl stop {} && rm -rf {}",
                instance.name(),
                instance.state_dir()
            ))?;
        }
        if self.intercepts && (self.is_new || self.is_left_over) {
            rules::withhold(shell)?;
        }
        ask(shell, PROGRAM, &Request::install(instance, self.files.clone()))
    }
}
