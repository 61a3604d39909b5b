//! Judges the config with which the only copy will start where hooks replace the built-in steps that preserve its settings.

use segue_api::{assessment::Usage, cause_code::CauseCode};
use segue_config::Upgrade;
use segue_hosts::helper::{Event, Request, Task};
use segue_store::{
    failure::{AlignMode, Alignment, FileClues, MemoryLimit},
    finding::Finding,
    upkeep::Upkeep,
};

use crate::environment::host::Host;

pub struct StartConfig<'a> {
    pub host: &'a dyn Host,
    pub upgrade: &'a Upgrade,
    pub upkeep: &'a dyn Upkeep,
    /// The limit that the server had last.
    pub last_limit: Option<MemoryLimit>,
}

impl StartConfig<'_> {
    /// Finds out how the running server would start. `first_limit` is the one with which it has started, if that was recorded.
    pub async fn trial(&self, first_limit: Option<MemoryLimit>) -> Alignment {
        let clues = FileClues {
            settings: self.upkeep.settings().await.unwrap_or_default(),
            config_file: self.upkeep.config_file().await,
            first_limit: first_limit.or_else(|| self.upkeep.last_known()?.first_limit),
            ..FileClues::default()
        };
        let request = Request::outside_upgrade(Task::AlignConfig(AlignMode::Trial), None);
        self.align(AlignMode::Trial, request, &clues).await
    }

    /// Reports a lower limit that Segue couldn't see: in a config that it can't read, or in a `start` hook. It may have been raised
    /// before the sidecar's first poll.
    pub async fn unseen_limit(&self, is_config_unread: bool) -> Option<Finding> {
        let is_hook_opaque = !self.host.keeps_configured_limit(&self.upgrade.hooks.start);
        self.wanted_limit().filter(|_| is_config_unread || is_hook_opaque)?;
        let evicting = self.upkeep.usage(None).await.ok().filter(|usage| usage.evicts);
        if !is_config_unread {
            let text = "Segue can't see what the start hook does, and the server would evict keys if that sets a lower maxmemory \
                        than it runs with";
            let remedy = "check the hook if you have raised the limit at run time";
            return evicting.map(|_| Finding::note(text).with_remedy(remedy));
        }
        let text = "Segue can't read the server's config, and the server would evict keys as it starts if that has a lower maxmemory \
                    than it runs with";
        // An eviction policy without a limit suggests that the limit was lifted at run time.
        let is_suspect = evicting.is_some_and(|usage| usage.limit_bytes.is_none());
        let finding = if is_suspect { Finding::harm(CauseCode::MEMORY, text) } else { Finding::note(text) };
        Some(finding.with_remedy("let the sidecar's user read that file"))
    }

    /// Aligns the config through the host's helper, which gets the `request`. If there is none, or it can't read the config, the
    /// sidecar follows the `clues` itself.
    pub async fn align(&self, mode: AlignMode, request: Request, clues: &FileClues) -> Alignment {
        let by_helper = self.align_on_host(request).await;
        by_helper.unwrap_or_else(|| self.upkeep.align_config(mode, clues, self.wanted_limit()))
    }

    async fn align_on_host(&self, request: Request) -> Option<Alignment> {
        let helper = self.upgrade.host.as_ref()?;
        let request = Request { memory_limit: self.wanted_limit().cloned(), ..request };
        let mut found = None;
        let mut note = |event| {
            if let Event::Aligned(alignment) = event {
                found = Some(alignment);
            }
        };
        if let Err(error) = self.host.run_task(helper, request, &mut note).await {
            tracing::warn!(error, "segue host cannot check the server's config");
        }
        found
    }

    /// Objects to a configured limit that is stricter than the last one, and can't be corrected.
    pub fn stricter_limit(&self, alignment: &Alignment, waiver: CauseCode) -> Option<Finding> {
        let Alignment { limit, obstacle, .. } = alignment;
        let obstacle = obstacle.as_ref().filter(|_| self.may_evict_under(limit))?;
        self.wanted_limit().filter(|last| limit.is_stricter_than(last))?;
        let text = format!(
            "the server may evict keys as it starts with maxmemory {} and {}, because Segue can't correct its config ({obstacle})",
            limit.bytes, limit.policy
        );
        Some(Finding::harm(waiver, text).with_remedy(remedy(&alignment.lines.join(" and "), alignment)))
    }

    /// Objects if the data may have outgrown a limit with which the server was started, because a `start` hook may set that again.
    /// `earlier` are the recorded limits of such starts.
    pub fn outgrown_limit(&self, earlier: Vec<MemoryLimit>, waiver: CauseCode) -> Option<Finding> {
        let known = self.upkeep.last_known();
        let is_outgrown = |limit: &MemoryLimit| match &known {
            Some(known) => {
                self.wanted_limit().is_some_and(|last| limit.is_stricter_than(last))
                    && known.used_bytes > limit.bytes
            }
            // The sidecar has restarted since the server failed.
            None => limit.evicts(),
        };
        let first_limit = known.as_ref().and_then(|known| known.first_limit.clone());
        let MemoryLimit { bytes, policy, .. } = earlier.into_iter().chain(first_limit).find(is_outgrown)?;
        if self.host.keeps_configured_limit(&self.upgrade.hooks.start) {
            return None;
        }
        let has = if known.is_some() { "has" } else { "may have" };
        let text = format!(
            "the server {has} outgrown the maxmemory {bytes} with {policy} of an earlier start, and would evict keys if the start hook \
             sets that again, on the command line or in a config; Segue can't see what the hook does"
        );
        Some(
            Finding::harm(waiver, text)
                .with_remedy("make sure that it starts the server with enough room, and then use the waiver"),
        )
    }

    /// Returns whether `limit` evicts, and isn't known to be far above the server's data.
    pub fn may_evict_under(&self, limit: &MemoryLimit) -> bool {
        let usage_of = |data_bytes| Usage {
            data_bytes,
            limit_bytes: Some(limit.bytes),
            spare_bytes: Some(u64::MAX),
            ..Usage::default()
        };
        let known = self.upkeep.last_known();
        limit.evicts() && !known.is_some_and(|known| usage_of(known.used_bytes).is_far_below_limits())
    }

    fn wanted_limit(&self) -> Option<&MemoryLimit> {
        let is_exempt = self.upgrade.ignore_settings.iter().any(|name| name == "maxmemory");
        self.last_limit.as_ref().filter(|_| !is_exempt)
    }
}

/// Describes how to get past a refusal by putting `lines` into the config.
pub fn remedy(lines: &str, alignment: &Alignment) -> String {
    let proviso = if alignment.is_presumed {
        ", and let the sidecar's user read that file (without that, the edit needs the waiver too)"
    } else {
        ""
    };
    format!("set {lines} in the server's config{proviso}")
}
