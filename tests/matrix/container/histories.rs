//! Tests seeded random sequences of container starts on one volume. The last start of each sequence runs twice: with Segue, and
//! without it as a control.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, Permissions},
    os::unix::fs::{PermissionsExt, chown},
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use redis::Connection;
use segue_lab::{
    child::{ChildProcess, wait_for, write_script},
    client, command, port,
    server::START_TIME_MAX,
    stores::Store,
    tier,
};

use super::prepare::contents;

const RELEASES: [&str; 7] =
    ["redis-6.0", "redis-6.2", "redis-7.0", "redis-7.4", "redis-8.0", "valkey-8.1", "valkey-9.1"];
/// Number of histories to run concurrently. Each spends most of its time waiting for servers.
const THREADS: usize = 4;
const OTHER_USER: u32 = 64400;
const ENTRYPOINT: &str =
    "#!/bin/sh\ncase \"$1\" in -*) set -- redis-server \"$@\";; esac\nexec \"$@\" $EXTRA_FLAGS\n";

type Keys = BTreeSet<String>;

/// How the server receives its options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Direct,
    Entrypoint,
    OptionsOnly,
    Shell,
    Environment,
    /// A config file on the volume. When the test runs as root, the file is a mount point.
    ConfigFile,
    // Segue doesn't see the final command of these.
    AbsolutePath,
    HiddenInScript,
    InitContainer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum User {
    Own,
    WithoutCapabilities,
    Other,
}

#[derive(Clone, Debug)]
struct Start {
    release: &'static str,
    has_segue: bool,
    form: Form,
    appends: bool,
    has_own_names: bool,
    writes: bool,
    /// Whether to add a hash field with a TTL, if the release supports that.
    expires_field: bool,
    rewrites_log: bool,
    is_killed: bool,
    /// If set, a first start attempt is killed after this delay.
    interrupted_after: Option<Duration>,
}

impl Start {
    /// Generates a random start. Like real deployments, it usually keeps the settings of the previous start.
    fn random(rng: &mut Rng, previous: Option<&Self>) -> Self {
        use Form::*;
        let forms = [
            Direct,
            Entrypoint,
            OptionsOnly,
            Shell,
            Environment,
            ConfigFile,
            AbsolutePath,
            HiddenInScript,
            InitContainer,
        ];
        let kept = previous.filter(|_| rng.u8(..5) > 0);
        Self {
            release: RELEASES[rng.usize(..RELEASES.len())],
            has_segue: rng.u8(..3) > 0,
            form: forms[rng.usize(..forms.len())],
            appends: kept.map_or_else(|| rng.bool(), |kept| kept.appends),
            has_own_names: kept.map_or_else(|| rng.u8(..4) == 0, |kept| kept.has_own_names),
            writes: rng.u8(..6) > 0,
            expires_field: rng.u8(..6) == 0,
            rewrites_log: rng.u8(..3) == 0,
            is_killed: rng.u8(..3) == 0,
            interrupted_after: (rng.u8(..5) == 0).then(|| Duration::from_millis(rng.u64(..60))),
        }
    }

    fn is_seen(&self) -> bool {
        ![Form::AbsolutePath, Form::HiddenInScript, Form::InitContainer].contains(&self.form)
    }

    fn options(&self, port: u16) -> String {
        let mut options = format!("--bind 127.0.0.1 --port {port}");
        if self.appends {
            options += " --appendonly yes --appendfsync always";
        }
        if self.has_own_names {
            options += " --dbfilename own.rdb --appendfilename own.aof";
        }
        options
    }
}

/// The directory of one history, with its images, volumes and logs.
struct Site<'a> {
    dir: tempfile::TempDir,
    segue: &'a Path,
    user: User,
}

struct Outcome {
    /// The keys that the server had, or `None` if no server came up.
    served: Option<Keys>,
    log: String,
}

impl Site<'_> {
    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns a container's shell command. It works on its own, or with Segue prepended.
    fn container_command(&self, start: &Start, volume: &Path, port: u16) -> Result<String> {
        let (image, options) = (self.path(start.release), start.options(port));
        let server = image.join("redis-server");
        if !image.exists() {
            fs::create_dir(&image)?;
            let real = Store::want(start.release)?.server;
            write_script(&server, &format!("#!/bin/sh\nexec {} \"$@\"\n", real.display()))?;
            write_script(&image.join("entrypoint.sh"), ENTRYPOINT)?;
        }
        Ok(match start.form {
            Form::Direct | Form::InitContainer => format!("redis-server {options}"),
            Form::Entrypoint => format!("entrypoint.sh redis-server {options}"),
            Form::OptionsOnly => format!("entrypoint.sh {options}"),
            Form::Shell => format!("entrypoint.sh sh -c 'exec redis-server {options}'"),
            Form::Environment => "entrypoint.sh redis-server".to_owned(),
            Form::ConfigFile => {
                fs::write(volume.join("redis.conf"), options.replace("--", "\n"))?;
                "entrypoint.sh redis-server redis.conf".to_owned()
            }
            Form::AbsolutePath => format!("entrypoint.sh {} {options}", server.display()),
            Form::HiddenInScript => {
                write_script(
                    &image.join("start.sh"),
                    &format!("#!/bin/sh\nexec {} {options}\n", server.display()),
                )?;
                "entrypoint.sh start.sh".to_owned()
            }
        })
    }

    fn spawn(&self, start: &Start, volume: &Path, port: u16) -> Result<ChildProcess> {
        let own = self.container_command(start, volume, port)?;
        let prepare = format!("{} prepare {}", self.segue.display(), volume.display());
        let script = match start.form {
            _ if !start.has_segue => format!("exec {own}"),
            Form::InitContainer => format!("{prepare} --only -- {own} && exec {own}"),
            _ => format!("exec {prepare} -- {own}"),
        };
        let mut words = Vec::new();
        if start.form == Form::ConfigFile && self.user != User::Own {
            let mount = "mount --bind redis.conf redis.conf && exec \"$@\"";
            words.extend(["unshare", "--mount", "sh", "-c", mount, "sh"]);
        }
        let user = OTHER_USER.to_string();
        match self.user {
            User::Own => {}
            User::WithoutCapabilities => words.extend(["setpriv", "--bounding-set", "-all"]),
            User::Other => words.extend(["setpriv", "--reuid", &user, "--regid", &user, "--clear-groups"]),
        }
        words.extend(["sh", "-c", &script]);
        let log = File::create(self.path("log"))?;
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(volume).stdout(log.try_clone()?).stderr(log);
        command.env("PATH", format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", self.path(start.release).display()));
        command.env(
            "EXTRA_FLAGS",
            if start.form == Form::Environment { start.options(port) } else { String::new() },
        );
        ChildProcess::spawn(&mut command)
    }

    /// Starts a container, runs its workload, and stops it so that its data is saved to the volume.
    fn run(&self, start: &Start, volume: &Path, number: usize) -> Result<Outcome> {
        if let Some(delay) = start.interrupted_after.filter(|_| start.has_segue && start.form == Form::Direct)
        {
            // Only Segue's part is interrupted, so that no server changes the volume.
            let mut prepare = Command::new(self.segue);
            prepare.arg("prepare").arg(volume).arg("--program").arg(Store::want(start.release)?.server);
            prepare.args(["--only", "--", "redis-server"]).args(start.options(1).split(' '));
            if self.user != User::Other {
                let mut process = ChildProcess::spawn(prepare.stderr(File::create(self.path("log"))?))?;
                thread::sleep(delay);
                process.kill()?;
            }
        }
        let port = port::free()?;
        let mut process = self.spawn(start, volume, port)?;
        let settled = wait_for(START_TIME_MAX, || {
            let server = client::connect(port).ok().and_then(|mut it| keys(&mut it).is_ok().then_some(it));
            Ok((server.is_some() || process.exited()?.is_some()).then_some(server))
        })?;
        let log = || fs::read_to_string(self.path("log")).unwrap_or_default();
        let Some(mut server) = settled.with_context(|| format!("the container hangs:\n{}", log()))? else {
            return Ok(Outcome { served: None, log: log() });
        };
        work(&mut server, start, number)?;
        let served = keys(&mut server)?;
        if start.is_killed && start.appends {
            process.kill()?;
        } else {
            let _closed = command!("SHUTDOWN", "SAVE").exec(&mut server);
            wait_for(START_TIME_MAX, || process.exited())?.context("the server doesn't stop")?;
        }
        Ok(Outcome { served: Some(served), log: log() })
    }
}

fn keys(server: &mut Connection) -> redis::RedisResult<Keys> {
    command!("KEYS", "*").query(server)
}

fn work(server: &mut Connection, start: &Start, number: usize) -> Result<()> {
    if !start.writes {
        return Ok(());
    }
    let key = |kind: &str| format!("{kind}:{number}");
    command!("HSET", key("hash"), "field", 1).exec(server)?;
    command!("SADD", key("set"), "member").exec(server)?;
    command!("XADD", key("stream"), "*", "field", 1).exec(server)?;
    if start.rewrites_log && start.appends {
        command!("BGREWRITEAOF").exec(server)?;
        let is_done = || {
            Ok(command!("INFO").query::<String>(server)?.contains("aof_rewrite_in_progress:0").then_some(()))
        };
        wait_for(START_TIME_MAX, is_done)?.context("the rewrite doesn't finish")?;
    }
    command!("SET", key("string"), 1, "EX", 9999).exec(server)?;
    if start.expires_field {
        let _lacks_command = command!("HEXPIRE", key("hash"), 9999, "FIELDS", 1, "field").exec(server);
    }
    Ok(())
}

/// Returns the files that matter to a server.
fn data_files(volume: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = contents(volume);
    files.retain(|path, _| !path.ends_with("redis.conf") && !path.starts_with(volume.join(".segue-staging")));
    files
}

/// The acceptable outcomes of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    /// The server has the same data as its predecessor.
    Served,
    /// No server starts, and the volume is unchanged.
    Refused,
    /// The settings make the server load an older file. That can't be detected from the files, unless the older one is empty.
    OlderFile,
    /// The server starts empty, just as it would without Segue. Either Segue can't see the server's settings, or it logged a
    /// warning.
    Empty,
}

fn check_history(seed: u64, segue: &Path) -> Result<End> {
    let mut rng = Rng::with_seed(seed);
    let user = [User::Own, User::WithoutCapabilities, User::Other][rng.usize(..3)];
    let user = if rustix::process::geteuid().is_root() { user } else { User::Own };
    let site = Site { dir: tempfile::tempdir()?, segue, user };
    let (volume, copy) = (site.path("volume"), site.path("control"));
    fs::set_permissions(site.dir.path(), Permissions::from_mode(0o755))?;
    fs::create_dir(&volume)?;
    if user == User::Other {
        chown(&volume, Some(OTHER_USER), Some(OTHER_USER))?;
    }

    let (mut starts, mut expected) = (Vec::new(), Keys::new());
    for number in 0..rng.usize(1..=3) {
        let start = Start::random(&mut rng, starts.last());
        expected = site.run(&start, &volume, number)?.served.unwrap_or(expected);
        starts.push(start);
    }
    let last = Start { writes: false, has_segue: true, ..Start::random(&mut rng, starts.last()) };
    ensure!(Command::new("cp").arg("-a").args([&volume, &copy]).status()?.success());
    let before = data_files(&volume);
    let control = site.run(&Start { has_segue: false, ..last.clone() }, &copy, 0)?.served;
    let Outcome { served, log } = site.run(&last, &volume, 0)?;

    let end = match &served {
        Some(served) if *served == expected => Some(End::Served),
        _ if control.as_ref() == Some(&expected) => None,
        None => (data_files(&volume) == before).then_some(End::Refused),
        Some(served) if !served.is_empty() => {
            let has_controls_keys = control.as_ref().is_none_or(|control| served.is_superset(control));
            (has_controls_keys && has_changed_settings(&starts, &last)).then_some(End::OlderFile)
        }
        Some(_) => {
            let is_excused = !last.is_seen() || log.contains("would ignore");
            (is_excused && control.as_ref().is_none_or(Keys::is_empty)).then_some(End::Empty)
        }
    };
    end.with_context(|| {
        format!("as {user:?}: {starts:#?} and {last:#?}\nexpected {expected:?}\ncontrol  {control:?}\nserved   {served:?}\n{log}")
    })
}

/// Returns whether any earlier start used different data files from the last start. For a start without Segue, a change in AOF
/// layout also counts.
fn has_changed_settings(starts: &[Start], last: &Start) -> bool {
    starts.iter().any(|start| {
        (start.appends, start.has_own_names) != (last.appends, last.has_own_names)
            || start.appends && !start.has_segue
    })
}

/// Removes the symlinks to the `segue` binary, which would normally disappear with their container.
fn remove_stand_ins(segue: &Path) -> Result<()> {
    for dir in fs::read_dir("/dev/shm")?.flatten().map(|entry| entry.path()) {
        if fs::read_link(dir.join("redis-server")).is_ok_and(|target| target == segue) {
            fs::remove_dir_all(dir)?;
        }
    }
    Ok(())
}

#[test]
fn with_segue_a_volume_never_fares_worse_than_without() -> Result<()> {
    let seeds = tier::seeds(0..16, 0..2000)?;
    // The other user may be unable to enter the target directory.
    let dir = tempfile::tempdir()?;
    let segue = dir.path().join("segue");
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755))?;
    ensure!(Command::new("install").arg(env!("CARGO_BIN_EXE_segue")).arg(&segue).status()?.success());
    let check = |seed| check_history(seed, &segue).with_context(|| format!("SEGUE_SEED={seed}"));
    let check_share = |share: usize| seeds.clone().skip(share).step_by(THREADS).map(check).collect();
    let shares: Vec<Result<Vec<End>>> = thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|share| scope.spawn(move || check_share(share))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    remove_stand_ins(&segue)?;
    let mut counts = BTreeMap::<End, usize>::new();
    for share in shares {
        share?.into_iter().for_each(|end| *counts.entry(end).or_default() += 1);
    }
    println!("{counts:?}");
    Ok(())
}
