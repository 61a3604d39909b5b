//! Chooses the hooks of a node by the way in which its store is started.
//!
//! | the store runs | its hooks |
//! |---|---|
//! | from a Debian package, under systemd | run as root, see `config/hooks/run-as-root.sh` |
//! | from a program in a folder of its release | run as the store's user, see `config/hooks/store-process.sh` |
//! | any other way | are given on the command line |

use std::path::Path;

use segue_ops::init::{
    Node,
    hooks::{Hook, Hooks, Login, PASSWORD_FILE, Package, REQUIRED, Recipes, SYSTEM_FOLDER, Starter, VERSION},
};

/// Scripts that hooks of `config/hooks/store-process.sh` need, and those of packages as well.
const SCRIPTS: [&str; 4] = ["start-store.sh", "set-aside.sh", "check-start.sh", "save-snapshot.sh"];
const PACKAGE_SCRIPTS: &[&str] = &["install-package.sh", "run-as-root.sh", "sentinel-file.sh"];
const PROGRAM_SCRIPTS: &[&str] = &["store-process.sh"];

const PACKAGES: [Package; 2] = [
    Package { store: "redis", unit: "redis-server", user: "redis" },
    Package { store: "valkey", unit: "valkey-server", user: "valkey" },
];

pub struct RedisRecipes;

impl Recipes for RedisRecipes {
    fn starter(&self, node: &Node, program: Option<&str>) -> Starter {
        if let Some(program) = program {
            return Starter::Program(program.to_owned());
        }
        let description = &node.description;
        let (Some(running), Some(config)) = (&description.program, &description.config_file) else {
            return Starter::Unknown;
        };
        let is_package = |package: &&Package| {
            package.store == description.version.store
                && *running == Path::new("/usr/bin").join(package.unit)
                && config.starts_with("/etc")
        };
        if let Some(package) = PACKAGES.iter().find(is_package) {
            return Starter::Package(*package);
        }
        with_placeholder(&running.display().to_string(), &description.version.version)
            .map_or(Starter::Unknown, Starter::Program)
    }

    fn hooks(
        &self,
        node: &Node,
        starter: &Starter,
        folder: &str,
        login: Login<'_>,
        own: &[Hook],
    ) -> Result<Hooks, String> {
        if REQUIRED.iter().all(|name| own.iter().any(|hook| hook.name == *name)) {
            return Ok(Hooks { hooks: own.to_vec(), ..Hooks::default() });
        }
        let description = &node.description;
        let text = |path: &Option<std::path::PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let address = &node.address;
        let (Some(config), Some(data)) = (text(&description.config_file), text(&description.data_dir)) else {
            return Err(format!(
                "the store at {address} was started without a configuration file, or doesn't tell it, so it can't be started again \
             as it is: start it with one, or give your own hooks by --hook: {}",
                REQUIRED.join(", ")
            ));
        };
        let mut chosen = match starter {
            Starter::Package(package) => of_package(package, &config, &data, login),
            Starter::Program(server) => of_program(server, &config, &data, folder, login),
            Starter::Unknown => {
                let running =
                    text(&description.program).unwrap_or_else(|| "a program that it doesn't name".to_owned());
                return Err(format!(
                    "the store at {address} runs {running}, which doesn't tell where other releases are: name the program of each \
                 by --program, such as /opt/redis-{VERSION}/bin/redis-server, or give your own hooks by --hook: {}",
                    REQUIRED.join(", ")
                ));
            }
        };
        chosen.hooks.retain(|hook| own.iter().all(|given| given.name != hook.name));
        chosen.hooks.extend(own.iter().cloned());
        Ok(chosen)
    }
}

/// Replaces the number of the release in a path, either whole or without its last part.
fn with_placeholder(program: &str, version: &str) -> Option<String> {
    let short = version.rsplit_once('.').map(|(short, _)| short);
    let number = [Some(version), short].into_iter().flatten().find(|number| program.contains(*number))?;
    Some(program.replacen(number, VERSION, 1))
}

fn hook(name: &'static str, words: &[&str]) -> Hook {
    Hook { name, words: words.iter().map(|word| (*word).to_owned()).collect() }
}

/// Returns hooks that run scripts in `/etc/segue/hooks` as root.
fn of_package(package: &Package, config: &str, data: &str, login: Login<'_>) -> Hooks {
    let Package { unit, user, .. } = package;
    let as_root = format!("{SYSTEM_FOLDER}/run-as-root.sh");
    let run = |name: &'static str, script: &str, words: &[&str]| {
        hook(name, &[&[&*as_root, script], words].concat())
    };
    let script = |command: &str| format!("#!/bin/sh\nexec {command}\n");
    let (config, data) = (quoted(config), quoted(data));
    let password = login.has_password.then(|| {
        let username = quoted(login.username.unwrap_or_default());
        format!(
            "REDISCLI_AUTH=$(cat {SYSTEM_FOLDER}/{PASSWORD_FILE}) REDIS_USER={username}\nexport REDISCLI_AUTH REDIS_USER\n"
        )
    });
    let tls =
        if login.uses_tls { format!("REDIS_TLS={SYSTEM_FOLDER}\nexport REDIS_TLS\n") } else { String::new() };
    let check = if *unit == "redis-server" { "redis-check-rdb" } else { "valkey-check-rdb" };
    let cli = check.replace("check-rdb", "cli");
    Hooks {
        samples: [&SCRIPTS, PACKAGE_SCRIPTS].concat(),
        hooks: vec![
            run("stop", "stop", &[]),
            run("install", "install", &["{release}"]),
            run("start", "start", &["{release}", "{from}", "{master_host}", "{master_port}"]),
            run("set_aside", "set-aside", &["{data}", "{release}"]),
            run("check_start", "check-start", &["{release}"]),
            run("save_snapshot", "save-snapshot", &["{from}", "{store_host}", "{store_port}"]),
        ],
        root_scripts: vec![
            ("stop", script(&format!("systemctl stop {unit}"))),
            ("install", script(&format!("{SYSTEM_FOLDER}/install-package.sh install \"$1\" {unit} {unit}"))),
            (
                "start",
                script(&format!("{SYSTEM_FOLDER}/start-store.sh \"$@\" {config} systemctl start {unit}")),
            ),
            ("set-aside", script(&format!("{SYSTEM_FOLDER}/set-aside.sh \"$@\" {data}"))),
            (
                "check-start",
                script(&format!("{SYSTEM_FOLDER}/install-package.sh check \"$1\" {unit} {config} {user}")),
            ),
            (
                "save-snapshot",
                format!(
                    "#!/bin/sh\n{}{tls}REDIS_CLI={cli} exec {SYSTEM_FOLDER}/save-snapshot.sh \"$@\" {data} {check}\n",
                    password.unwrap_or_default()
                ),
            ),
        ],
    }
}

/// Returns hooks that run as the store's user.
fn of_program(server: &str, config: &str, data: &str, folder: &str, login: Login<'_>) -> Hooks {
    let script = |name: &str| format!("{folder}/{name}");
    let (process, start, aside) =
        (script("store-process.sh"), script("start-store.sh"), script("set-aside.sh"));
    let user = login.username.map(|name| format!("REDIS_USER={name}"));
    let mut save = Vec::from_iter(user.as_deref().map(|user| ["env", user]).into_iter().flatten());
    save.extend([&process, "save", "{from}", server, "{store_host}", "{store_port}", data]);
    Hooks {
        samples: [&SCRIPTS, PROGRAM_SCRIPTS].concat(),
        hooks: vec![
            hook("stop", &[&process, "stop", "{store_port}"]),
            hook("install", &[&process, "install", "{release}", server]),
            hook(
                "start",
                &[
                    &start,
                    "{release}",
                    "{from}",
                    "{master_host}",
                    "{master_port}",
                    config,
                    &process,
                    "start",
                    "{release}",
                    server,
                    config,
                    data,
                    "{store_port}",
                ],
            ),
            hook("set_aside", &[&aside, "{data}", "{release}", data]),
            hook("check_start", &[&process, "check", "{release}", server, config]),
            hook("save_snapshot", &save),
        ],
        root_scripts: Vec::new(),
    }
}

/// Quotes a word for a shell, if it needs that.
fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-:@%+=,".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use segue_ops::init::{fixtures::description, hooks::parse_hook};

    use super::*;

    fn node(program: &str, config: &str) -> Node {
        let mut description = description("a", &[]);
        description.program = Some(program.into());
        description.config_file = (!config.is_empty()).then(|| config.into());
        Node { id: "n1".to_owned(), address: "10.0.0.1:6379".parse().unwrap(), description }
    }

    #[test]
    fn the_way_in_which_a_store_was_started_is_recognized() {
        let starter = |program, config| RedisRecipes.starter(&node(program, config), None);
        assert_eq!(starter("/usr/bin/redis-server", "/etc/redis/redis.conf"), Starter::Package(PACKAGES[0]));
        let program = |path: &str| Starter::Program(path.to_owned());
        assert_eq!(
            starter("/opt/redis-7.0.15/bin/redis-server", "/data/redis.conf"),
            program("/opt/redis-VERSION/bin/redis-server")
        );
        assert_eq!(
            starter("/opt/redis/7.0/redis-server", "/data/a.conf"),
            program("/opt/redis/VERSION/redis-server")
        );
        assert_eq!(starter("/usr/local/bin/redis-server", "/etc/redis.conf"), Starter::Unknown);
        assert_eq!(starter("/usr/bin/redis-server", ""), Starter::Unknown);
        assert_eq!(RedisRecipes.starter(&node("/a", "/b"), Some("/VERSION/a")), program("/VERSION/a"));
    }

    #[test]
    fn own_hooks_replace_the_chosen_ones() {
        let store = node("/usr/bin/redis-server", "/etc/redis/redis.conf");
        let own = parse_hook("stop=/opt/stop").unwrap();
        let starter = RedisRecipes.starter(&store, None);
        let chosen = RedisRecipes
            .hooks(&store, &starter, SYSTEM_FOLDER, Login::default(), std::slice::from_ref(&own))
            .unwrap();
        let stops: Vec<_> = chosen.hooks.iter().filter(|hook| hook.name == "stop").collect();
        assert_eq!((stops, chosen.hooks.len()), (vec![&own], 6));
        let all: Vec<_> = REQUIRED.iter().map(|name| parse_hook(&format!("{name}=a")).unwrap()).collect();
        let unknown = node("/usr/local/bin/redis-server", "");
        assert_eq!(
            RedisRecipes.hooks(&unknown, &Starter::Unknown, "", Login::default(), &all).unwrap().hooks,
            all
        );
        let missing =
            RedisRecipes.hooks(&unknown, &Starter::Unknown, "", Login::default(), &all[1..]).unwrap_err();
        assert!(missing.contains("10.0.0.1:6379 was started without a configuration file"), "{missing}");
    }

    #[test]
    fn words_are_quoted_for_a_shell_if_needed() {
        assert_eq!(quoted("/var/lib/redis"), "/var/lib/redis");
        assert_eq!(quoted("/a b's"), r"'/a b'\''s'");
        assert_eq!(quoted(""), "''");
    }
}
