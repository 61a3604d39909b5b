//! Manages the admin API token of a deployed sidecar. The host holds the authoritative token, and the operator's machine keeps a
//! copy.

use std::path::Path;

use anyhow::{Context, Result};
use segue_config::{Secret, admin::TOKEN_FILE, secret};
use toml_edit::{DocumentMut, table, value};

use super::{
    members::Members,
    ssh::{Shell, quote},
};
use crate::{Error, token};

/// The admin token that a host will have after the deployment.
pub(super) struct Token {
    pub secret: Secret,
    /// Whether the token is stored in [`TOKEN_FILE`], which every deployment rewrites with the correct owner and mode.
    pub is_managed: bool,
}

impl Token {
    /// Determines a host's admin token, reusing the existing one so that the operator's other machines and scripts keep working.
    /// A token in [`TOKEN_FILE`] is regenerated if it is missing, is world-readable, or requires challenge-response
    /// authentication while the host's Segue doesn't support that.
    pub fn of_host(shell: &mut Shell, members: &Members, has_challenge: bool) -> Result<Self, Error> {
        if let Some(file) = members.admin.token_file.as_ref().filter(|file| *file != TOKEN_FILE) {
            let Some(secret) = read(shell, file)? else {
                return Err(Error::failed(format_args!(
                    "{}: [admin] token_file = {file:?} is missing or empty: restore that file, or remove the key",
                    shell.destination.host
                )));
            };
            return Ok(Self { secret, is_managed: false });
        }
        let is_exposed = !shell
            .run(&format!("find -L {}/{TOKEN_FILE} -perm -o+r", shell.instance.directory()))?
            .stdout
            .is_empty();
        let is_usable = |existing: &Secret| has_challenge || !token::needs_challenge(existing);
        let secret = match read(shell, TOKEN_FILE)? {
            Some(existing) if !is_exposed && is_usable(&existing) => existing,
            _ if has_challenge => token::generate().map_err(Error::failed)?,
            _ => secret::random().map_err(Error::failed)?,
        };
        Ok(Self { secret, is_managed: true })
    }
}

/// Reads a host's admin token through a root shell. Returns `None` if the host has no token.
///
/// # Errors
/// The connection is lost, or the config is invalid.
pub fn fetch_token(shell: &mut Shell) -> Result<Option<Secret>, Error> {
    match installed_members(shell)?.admin.token_file {
        Some(file) => read(shell, &file),
        None => Ok(None),
    }
}

/// Reads and parses the sidecar config installed on a host, through a root shell.
pub(super) fn installed_members(shell: &mut Shell) -> Result<Members, Error> {
    let config = shell.run(&format!("cat {}", shell.instance.config()))?;
    Members::parse(&config.stdout).map_err(Error::failed)
}

fn read(shell: &mut Shell, file: &str) -> Result<Option<Secret>, Error> {
    let path = Path::new(&shell.instance.directory()).join(file);
    let output = shell.run(&format!("cat {}", quote(&path.to_string_lossy())))?;
    Ok(secret::from_text(&output.stdout))
}

/// Adds the `[admin]` keys that protect the admin API to a config that lacks them. Existing values are preserved.
pub(super) fn protect(config: &str, knows_hide_keys: bool) -> Result<String> {
    let mut document: DocumentMut = config.parse()?;
    let admin = document
        .entry("admin")
        .or_insert_with(table)
        .as_table_like_mut()
        .context("[admin] is not a table")?;
    let keys_before = admin.len();
    admin.entry("token_file").or_insert(value(TOKEN_FILE));
    if knows_hide_keys {
        admin.entry("hide_keys").or_insert(value(true));
    }
    Ok(if admin.len() == keys_before { config.to_owned() } else { document.to_string() })
}

/// Removes `hide_keys` from a generated config, for a host that stays on a Segue 0.3 package, which would reject it.
pub(super) fn without_hide_keys(generated: &str) -> Result<String> {
    let mut document: DocumentMut = generated.parse()?;
    if let Some(admin) = document.get_mut("admin").and_then(|admin| admin.as_table_like_mut()) {
        admin.remove("hide_keys");
    }
    Ok(document.to_string())
}

#[cfg(test)]
mod tests {
    use toml::{Table, Value};

    use super::*;

    fn admin(config: &str) -> Value {
        config.parse::<Table>().unwrap()["admin"].clone()
    }

    #[test]
    fn every_way_to_write_the_table_gains_the_keys_and_keeps_the_rest() {
        for config in [
            "# mine\n[node]\nid = 'n1' # é\n[admin]\nlisten = '127.0.0.1:1'\n[log]\nlevel = 'warn'",
            "\u{feff}# mine\r\n[ admin ]\r\nlisten = '127.0.0.1:1'\r\n[node]\r\nid = 'n1' # é\r\n",
            "# mine\nadmin = { listen = '127.0.0.1:1' }\n[node]\nid = 'n1' # é\n",
            "# mine\nadmin.listen = '127.0.0.1:1'\n[node]\nid = 'n1' # é\n",
        ] {
            let protected = protect(config, true).unwrap();
            let expected = toml::toml! { listen = "127.0.0.1:1" token_file = "admin.token" hide_keys = true };
            assert_eq!(admin(&protected), expected.into(), "{protected}");
            assert!(protected.contains("# mine") && protected.contains("id = 'n1' # é"), "{protected}");
            assert_eq!(protect(&protected, true).unwrap(), protected);
        }
    }

    #[test]
    fn a_missing_table_is_added_with_only_the_keys_that_the_host_knows() {
        let protected = protect("[node]\nid = 'n1'\n[[peer]]\nid = 'n2'", false).unwrap();
        assert_eq!(
            protected,
            "[node]\nid = 'n1'\n[[peer]]\nid = 'n2'\n\n[admin]\ntoken_file = \"admin.token\"\n"
        );
    }

    #[test]
    fn the_operators_own_settings_stay() {
        let config = "[admin]\r\ntoken_file = '/srv/token'\r\nhide_keys = false\r\n";
        assert_eq!(protect(config, true).unwrap(), config);
    }
}
