//! Infers from a running server how it is installed and started on its host.

use std::path::Path;

use segue_hosts::packages::copies::Copied;
use segue_ops::init::{
    Node,
    hooks::{Recipes, Starter, VERSION},
};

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
        let product = &description.version.store;
        let installed = Copied::at(running).map_or_else(|| running.clone(), |copied| copied.installed);
        if installed == Path::new("/usr/bin").join(format!("{product}-server")) && config.starts_with("/etc")
        {
            return Starter::Package(product.clone());
        }
        with_placeholder(&running.display().to_string(), &description.version.version)
            .map_or(Starter::Unknown, Starter::Program)
    }

    fn scripts(&self, starter: &Starter) -> &'static [&'static str] {
        match starter {
            Starter::Package(_) => &["start-store.sh", "set-aside.sh", "run-as-root.sh"],
            Starter::Program(_) => &["start-store.sh", "set-aside.sh", "store-process.sh"],
            Starter::Unknown => &[],
        }
    }
}

/// Replaces the version number in a binary's path with the `VERSION` placeholder. The number may appear in full or without its
/// patch level.
fn with_placeholder(program: &str, version: &str) -> Option<String> {
    let short = version.rsplit_once('.').map(|(short, _)| short);
    let number = [Some(version), short].into_iter().flatten().find(|number| program.contains(*number))?;
    Some(program.replace(number, VERSION))
}

#[cfg(test)]
mod tests {
    use segue_ops::init::fixtures::description;

    use super::*;

    fn node(program: &str, config: &str) -> Node {
        let mut description = description("a", &[]);
        description.program = Some(program.into());
        description.config_file = (!config.is_empty()).then(|| config.into());
        Node {
            auth_clients: Default::default(),
            id: "n1".to_owned(),
            address: "10.0.0.1:6379".parse().unwrap(),
            description,
        }
    }

    #[test]
    fn the_way_in_which_a_store_was_started_is_recognized() {
        let starter = |program, config| RedisRecipes.starter(&node(program, config), None);
        assert_eq!(
            starter("/usr/bin/redis-server", "/etc/redis/redis.conf"),
            Starter::Package("redis".to_owned())
        );
        assert_eq!(
            starter("/opt/segue-packages/redis_7.0.15/root/usr/bin/redis-server", "/etc/redis/a.conf"),
            Starter::Package("redis".to_owned())
        );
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
}
