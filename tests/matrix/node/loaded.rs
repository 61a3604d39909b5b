//! A server that restarts from the only copy of its data either loads all of it, or the shortfall is reported with the earlier files.

use std::{
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

use super::*;

/// The default user can't write hashes, so some releases drop them from a transaction when they load it.
const RESTRICTED: &str = "appendonly yes\nsave \"\"\nuser default on nopass ~* &* +@all -@hash +@read\nuser app on >secret ~* &* +@all\n";
const KEYS: usize = 1000;

fn single(releases: [&str; 2], config: &str, hooks: impl Fn(&Path) -> Vec<String>) -> Result<Site> {
    let mut site = site(&releases, 1, config)?;
    site.start(releases[0], &[])?;
    let hooks = hooks(&site.nodes[0].dir);
    let options: Vec<_> = hooks.iter().flat_map(|hook| ["--hook", hook]).collect();
    site.init(&options, "restart_master_within = \"60s\"\nattempts_max = 1")?;
    Ok(site)
}

fn keys() -> Vec<String> {
    (0..KEYS).map(|number| format!("key{number}")).collect()
}

fn write_hashes(connection: &mut redis::Connection) -> Result<()> {
    let mut transaction = redis::pipe();
    for key in keys() {
        transaction.hset(key, "field", 1);
    }
    Ok(transaction.atomic().exec(connection)?)
}

fn write_as_app(server: &Node) -> Result<()> {
    let mut connection = server.connect()?;
    redis::cmd("AUTH").arg("app").arg("secret").exec(&mut connection)?;
    write_hashes(&mut connection)
}

fn kept(server: &Node) -> PathBuf {
    server.dir.join("before-restart-1")
}

fn assert_complete(server: &Node) -> Result<()> {
    assert_eq!(redis::cmd("EXISTS").arg(keys()).query::<usize>(&mut server.connect()?)?, KEYS);
    ensure!(!kept(server).exists(), "the earlier files are left");
    Ok(())
}

#[test]
fn a_release_that_would_drop_transactions_is_refused_until_that_is_waived_or_corrected() -> Result<()> {
    let own_hook = |_: &Path| vec![r#"set_aside=["true"]"#.to_owned()];
    for (has_hook, is_waived) in [(false, true), (true, true), (false, false)] {
        let site = single(["redis-6.2", "redis-8.0"], RESTRICTED, |dir| {
            if has_hook { own_hook(dir) } else { Vec::new() }
        })?;
        let server = &site.nodes[0];
        write_as_app(server)?;
        for command in ["check --live --to redis-8.0", "upgrade start --to redis-8.0 --wait"] {
            assert_fails_with(
                site.segue(0, command),
                &["ACL SETUSER default off ~* +@all", "--waive aof-transactions"],
            )?;
        }
        if is_waived {
            site.upgrade("start --to redis-8.0 --waive aof-transactions")?;
        } else {
            server.ask::<()>("ACL SETUSER default +@all")?;
            site.upgrade("start --to redis-8.0")?;
        }
        assert_all_run(&site, "redis-8.0")?;
        assert_complete(server)?;
    }
    Ok(())
}

#[test]
fn a_rollback_to_a_release_that_drops_transactions_keeps_them_and_warns() -> Result<()> {
    for is_down in [false, true] {
        let site = single(["redis-8.0", "redis-8.6"], RESTRICTED, |_| Vec::new())?;
        let server = &site.nodes[0];
        site.upgrade("start --to redis-8.6")?;
        write_as_app(server)?;
        if is_down {
            server.stop()?;
        }
        let said = site.upgrade("rollback")?;
        ensure!(said.contains("ACL SETUSER default"), "{said}");
        assert_all_run(&site, "redis-8.0")?;
        assert_complete(server)?;
    }
    Ok(())
}

#[test]
fn missing_keys_fail_every_step_until_that_is_waived_and_the_earlier_files_stay() -> Result<()> {
    let stop =
        "pid=$(cat $0/pid) || exit 0; kill $pid; while grep -qs . /proc/$pid/cmdline; do sleep 0.02; done";
    for (old, config, file, has_hooks) in [
        ("redis-7.0", "save 3600 1\n", "dump.rdb", false),
        ("redis-6.0", "appendonly yes\nsave \"\"\n", "appendonly.aof", false),
        ("redis-7.0", "save 3600 1\n", "dump.rdb", true),
    ] {
        let hooks = |dir: &Path| {
            let mut hooks = vec![format!(r#"install=["rm","-f",{:?}]"#, dir.join(file))];
            if has_hooks {
                hooks.extend([
                    format!(r#"stop=["sh","-c","{stop}",{dir:?}]"#),
                    r#"set_aside=["true"]"#.to_owned(),
                ]);
            }
            hooks
        };
        let site = single([old, "redis-8.0"], config, hooks)?;
        let server = &site.nodes[0];
        write_hashes(&mut server.connect()?)?;
        let parts = ["has not loaded all of its data", "before-restart-1"];
        assert_fails_with(site.upgrade("start --to redis-8.0"), &parts)?;
        let has_given_up = || Ok(site.status()?["transaction"]["pending"][0].is_null().then_some(()));
        wait_for(SYNC_TIME_MAX, has_given_up)?.context("the recovery doesn't finish")?;
        assert_fails_with(site.upgrade("resume"), &parts)?;
        wait_for(SYNC_TIME_MAX, has_given_up)?.context("the recovery doesn't finish")?;

        site.segue(0, "upgrade waive data-missing")?;
        site.upgrade("resume")?;
        server.stop()?;
        let _absent = fs::remove_dir_all(server.dir.join("appendonlydir"));
        fs::copy(kept(server).join(file), server.dir.join(file))?;
        server.start("redis-8.0", &[])?;
        assert_eq!(redis::cmd("EXISTS").arg(keys()).query::<usize>(&mut server.connect()?)?, KEYS);
    }
    Ok(())
}

#[test]
fn keys_that_a_client_deletes_right_after_the_start_are_not_missed() -> Result<()> {
    for config in ["save 3600 1\n", "appendonly yes\n"] {
        let site = single(["redis-7.0", "redis-8.0"], config, |_| Vec::new())?;
        let server = &site.nodes[0];
        write_hashes(&mut server.connect()?)?;
        let is_over = AtomicBool::new(false);
        let delete = || {
            let mut connection = server.connect()?;
            let info: String = redis::cmd("INFO").query(&mut connection)?;
            ensure!(info.contains("redis_version:8.0"));
            let mut deletions = redis::pipe();
            for key in keys() {
                deletions.del(key);
            }
            Ok(deletions.exec(&mut connection)?)
        };
        let said = thread::scope(|scope| {
            scope.spawn(|| {
                wait_for(SYNC_TIME_MAX, || Ok((delete().is_ok() || is_over.load(Relaxed)).then_some(())))
            });
            let said = site.upgrade("start --to redis-8.0");
            is_over.store(true, Relaxed);
            said
        })?;
        ensure!(!server.ask::<bool>("EXISTS key0")?, "nothing was deleted");
        ensure!(!said.contains("fewer keys") && !kept(server).exists(), "{said}");
    }
    Ok(())
}
