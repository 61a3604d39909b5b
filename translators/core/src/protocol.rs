use bytes::BytesMut;

use crate::{
    Answer, Capability, Change, Effects, Fault, Limits, LossPolicy, Release, Side, Verdict, carry::Carrier,
};

/// The protocol between the nodes of a server, in all its releases.
pub trait Protocol: Send + Sync {
    fn name(&self) -> &'static str;

    /// Returns every release known by name. Empty where releases make no difference; stores are then not
    /// asked for theirs.
    fn releases(&self) -> &[Release];

    /// Returns the release of a running server from its own version text (`8.0.6`). A release that is
    /// well-formed but unknown is returned too; [`Self::stand_in`] indicates how it is treated.
    fn recognize(&self, store: &str, version: &str) -> Option<Release>;

    /// Returns the known release whose form a server of an unknown one gets; `None` if the release is known, or
    /// nothing is known that it could read.
    fn stand_in(&self, _release: &Release) -> Option<Release> {
        None
    }

    /// Returns the verdict on a link whose master has the release `from` and whose replica has the release
    /// `to`.
    fn verdict(&self, from: &Release, to: &Release) -> Verdict;

    /// Describes for a person what a session between two releases changes. Empty where nothing is rewritten,
    /// or the link is refused.
    fn changes(&self, _from: &Release, _to: &Release) -> Vec<Change> {
        Vec::new()
    }

    /// Returns the release whose form servers of `before` and of `to` can both read; `None` if there is none.
    fn common_release(&self, before: &Release, to: &Release) -> Option<Release> {
        #[expect(deprecated, reason = "a protocol may still implement the former name")]
        self.held_to(before, to)
    }

    #[doc(hidden)]
    #[deprecated = "use `common_release`"]
    fn held_to(&self, _before: &Release, _to: &Release) -> Option<Release> {
        None
    }

    /// Returns the first line of a server's configuration file that a release is known not to read. A server that finds
    /// such a line doesn't start.
    fn unknown_setting(&self, _settings: &str, _release: &Release) -> Option<UnknownSetting> {
        None
    }

    /// Returns what the sidecar queries a server for in addition to its release.
    fn capabilities(&self) -> Vec<&'static Capability> {
        Vec::new()
    }

    /// Returns whether servers of a release have this module without being told to load it.
    fn brings_module(&self, _module: &str, _release: &Release) -> bool {
        false
    }

    /// Opens a session for one connection.
    fn open(&self, hints: Hints, limits: Limits) -> Box<dyn Session>;

    /// Opens a carrier for one client of the master; `None` if clients have to reconnect after a switchover.
    fn open_carrier(&self) -> Option<Box<dyn Carrier>> {
        None
    }

    /// Returns whether the relay waits for a listener that is not there yet, up to its limit for dialing. A server may dial
    /// another one again only if it was refused, and draw other conclusions from a connection that ends at once.
    fn waits_for_listener(&self) -> bool {
        false
    }

    /// Returns the names of the rules that an operator can switch off.
    fn rules(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns whether `to` may get something that it can't read if this rule is switched off.
    fn needs_rule(&self, _rule: &str, _from: &Release, _to: &Release) -> bool {
        false
    }

    /// Returns the distance from a server's port to the port of its bus, unless the server is configured
    /// otherwise. `None` where servers of this protocol have no bus.
    fn bus_port_offset(&self) -> Option<u16> {
        None
    }

    /// Opens a session for one connection of the bus; `None` where there is no bus.
    fn open_bus(&self, _hints: Hints, _limits: Limits) -> Option<Box<dyn Session>> {
        None
    }
}

/// A line of a configuration file that a release can't read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownSetting {
    /// Number of the line, from 1.
    pub line: usize,
    /// The option, or the part of it, that the release doesn't know.
    pub name: String,
}

/// The translation of one connection. One session serves both directions, because acknowledgements and
/// handshakes couple them.
///
/// A session guarantees:
/// * the same bytes give the same effects, however they are cut into calls;
/// * it holds at most what [`Limits`] allows, whatever the peer sends;
/// * it is finished after a [`Fault`]: the relay does not call it again;
/// * an [`crate::Effect::Ask`] is the last effect of its call, and [`Session::feed`] consumes nothing until
///   the answer comes.
pub trait Session: Send {
    /// Consumes what it can from the front of `input`, which came from `from`.
    fn feed(&mut self, from: Side, input: &mut BytesMut, out: &mut Effects) -> Result<Flow, Fault>;

    /// Takes the answer to the last [`crate::Effect::Ask`].
    fn answer(&mut self, answer: Answer, out: &mut Effects) -> Result<(), Fault>;

    /// Saves what the next link needs. Called when the link has ended, on either side and for any reason.
    fn finish(&mut self, out: &mut Effects);

    /// Returns the number of bytes that were taken and neither sent nor dropped yet.
    fn held_bytes(&self) -> usize;

    /// Returns the memory of bytes that were sent on already and are still examined. No message waits for them.
    fn examined_bytes(&self) -> usize {
        0
    }

    /// Returns how far a stream has come that this session rewrites.
    fn position(&self) -> Option<StreamPosition> {
        None
    }
}

/// A place in a rewritten stream, as both ends count it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamPosition {
    /// The master's offset.
    pub master: u64,
    /// The offset that the replica reports once it has applied everything up to this place.
    pub replica: u64,
}

/// The answer to whether more bytes of a side are useful.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// Read on.
    More,
    /// Stop reading this side until the other side has sent something.
    Hold,
}

/// The facts known before the first byte. What the wire reveals takes precedence, because an upgrade changes
/// the server at an address.
#[derive(Clone, Debug)]
pub struct Hints {
    /// The end where the sidecar's own server is.
    pub near: Side,
    pub mode: Mode,
    pub on_loss: LossPolicy,
    pub second_connection: SecondConnection,
    /// Random bytes from the relay, because translators have no randomness of their own.
    pub nonce: [u8; 20],
}

/// An operator's settings for one peer, in place of those in [`Hints`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerSettings {
    pub mode: Mode,
    pub on_loss: LossPolicy,
    /// Rules that are switched off: what they would rewrite passes unchanged.
    pub without_rules: Vec<String>,
}

/// The treatment of a server's offer to take its snapshot over a second connection, on links that are
/// rewritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecondConnection {
    /// Remove the offer: the snapshot comes over the one connection.
    Strip,
    /// Accept the offer: both connections are rewritten.
    Translate,
}

impl SecondConnection {
    pub const ALL: [Self; 2] = [Self::Strip, Self::Translate];

    /// Returns the variant with this label.
    #[must_use]
    pub fn named(label: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|second| second.label() == label)
    }

    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Strip => "strip",
            Self::Translate => "translate",
        }
    }
}

/// Stands before the release of [`Mode::Shadow`].
const SHADOW: &str = "shadow:";

/// The way in which the sidecar translates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Send each peer what its release understands.
    Auto,
    /// Pass all bytes unchanged.
    Off,
    /// Send what this release understands, or the peer's own release where that is older.
    Pin(Release),
    /// Act as [`Mode::Auto`]. Where bytes pass unchanged, also translate them for this release, and only report what that
    /// would change and lose.
    Shadow(Release),
    /// An upgrade from this release is under way. Acts as [`Mode::Pin`] towards peers for which
    /// [`Protocol::common_release`] returns a release, as [`Mode::Auto`] towards the others. Not selectable
    /// by an operator.
    Upgrade(Release),
}

impl std::str::FromStr for Mode {
    type Err = crate::ParseReleaseError;

    /// Parses the text that an operator's [`Mode`] is displayed as.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "auto" => Ok(Self::Auto),
            "off" => Ok(Self::Off),
            _ => match text.strip_prefix(SHADOW) {
                Some(release) => release.parse().map(Self::Shadow),
                None => text.parse().map(Self::Pin),
            },
        }
    }
}

impl std::fmt::Display for Mode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Auto | Self::Upgrade(_) => f.write_str("auto"),
            Self::Off => f.write_str("off"),
            Self::Pin(release) => release.fmt(f),
            Self::Shadow(release) => write!(f, "{SHADOW}{release}"),
        }
    }
}
