//! Debian packages of two ZooKeeper releases and a Java runtime, unpacked under `target/peers`.

use std::path::PathBuf;

use anyhow::Result;
use segue_lab::programs::Programs as Unpacked;

const JARS: &str = "usr/share/java";
const JAVA_HOME: &str = "usr/lib/jvm/java-17-openjdk-amd64";

/// Packages that are unpacked into a directory of their own.
struct Packages {
    folder: &'static str,
    suite: &'static str,
    names: &'static [&'static str],
}

/// The Java packages. They include the compiler, because the test client is run from source.
const JAVA: Packages = Packages {
    folder: "java",
    suite: "bookworm",
    names: &["openjdk-17-jre-headless", "openjdk-17-jdk-headless"],
};
const OLD: Packages = Packages {
    folder: "zookeeper-3.4",
    suite: "bullseye",
    names: &["libzookeeper-java", "liblog4j1.2-java", "libslf4j-java"],
};
const NEW: Packages = Packages {
    folder: "zookeeper-3.9",
    suite: "trixie",
    names: &[
        "libzookeeper-java",
        "libslf4j-java",
        "libnetty-java",
        "libdropwizard-metrics-java",
        "libsnappy-java",
        "libcommons-cli-java",
        "libcommons-io-java",
    ],
};

/// The JARs that a server loads. Both releases log to stderr.
const OLD_JARS: &[&str] = &["zookeeper", "log4j-1.2", "slf4j-api", "slf4j-log4j12"];
const NEW_JARS: &[&str] = &[
    "zookeeper",
    "zookeeper-jute",
    "slf4j-api",
    "slf4j-simple",
    "netty-buffer",
    "netty-codec",
    "netty-common",
    "netty-handler",
    "netty-resolver",
    "netty-transport",
    "metrics-core",
    "snappy-java",
    "commons-cli",
    "commons-io",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    Old,
    New,
}

impl Release {
    /// Returns the release name used in a sidecar's config.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Old => "zookeeper-3.4",
            Self::New => "zookeeper-3.9",
        }
    }
}

/// Paths of the unpacked software.
pub struct Programs {
    pub java: PathBuf,
    old: PathBuf,
    new: PathBuf,
}

impl Programs {
    /// Returns the paths, fetching any missing packages first.
    ///
    /// # Errors
    /// Fails if no Debian archive can be reached, or the packages can't be unpacked.
    pub fn fetch() -> Result<Self> {
        Ok(Self {
            java: JAVA.fetch()?.join(JAVA_HOME).join("bin/java"),
            old: OLD.fetch()?,
            new: NEW.fetch()?,
        })
    }

    /// Returns the value of `java -cp`.
    pub fn class_path(&self, release: Release) -> String {
        let (root, jars) = match release {
            Release::Old => (&self.old, OLD_JARS),
            Release::New => (&self.new, NEW_JARS),
        };
        let paths = jars.iter().map(|jar| root.join(JARS).join(format!("{jar}.jar")).display().to_string());
        paths.collect::<Vec<_>>().join(":")
    }
}

impl Packages {
    /// Returns the directory that the packages are unpacked in.
    fn fetch(&self) -> Result<PathBuf> {
        let folder = segue_lab::workspace().join("target/peers").join(self.folder);
        Ok(Unpacked::from_debian(self.suite, &folder, self.names)?.root().to_owned())
    }
}
