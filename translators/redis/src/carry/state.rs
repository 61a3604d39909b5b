//! The per-connection state that a server keeps, and the commands that recreate it on another server.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use bytes::Bytes;
use segue_core::carry::Part;

use crate::resp::Command;

/// Memory limit for the settings and subscriptions of a movable session, enough for about 200,000 channels.
pub const STATE_BYTES_MAX: usize = 16 << 20;
/// Estimated memory overhead per stored argument, in addition to its bytes.
const WORD_BYTES: usize = 64;

/// Connection settings, in the order in which they are restored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    Login,
    /// The client name. It may be set by `HELLO`, so it is restored before the protocol version.
    Name,
    Protocol,
    Database,
    Tracking,
    /// A setting that doesn't affect replies, and that an older release may reject.
    Optional(Vec<u8>),
}

impl Setting {
    fn part(&self) -> Part {
        if *self == Self::Tracking { Part::Subscriptions } else { Part::Settings }
    }
}

/// A command that restores part of the session state on a new connection.
pub struct Restoring {
    pub command: Command,
    pub must_succeed: bool,
}

impl Restoring {
    pub const fn required(command: Command) -> Self {
        Self { command, must_succeed: true }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    Channel,
    Pattern,
    Shard,
}

#[derive(Debug)]
pub enum Change {
    Set(Vec<(Setting, Command)>),
    StopTracking,
    Subscribe(Topic, Vec<Bytes>),
    /// Unsubscribes from the listed channels, patterns or shard channels. An empty list cancels all subscriptions of that
    /// [`Topic`].
    Unsubscribe(Topic, Vec<Bytes>),
    Reset,
}

#[derive(Default)]
pub struct State {
    settings: BTreeMap<Setting, Command>,
    /// The client's subscribed channels, patterns and shard channels, indexed by [`Topic`].
    subscriptions: [BTreeSet<Bytes>; 3],
    bytes: usize,
}

impl State {
    /// Returns the number of replies with which a server confirms a change.
    pub fn confirmations(&self, change: &Change) -> usize {
        match change {
            Change::Unsubscribe(topic, names) if names.is_empty() => {
                self.subscriptions[*topic as usize].len()
            }
            Change::Subscribe(_, names) | Change::Unsubscribe(_, names) => names.len(),
            _ => 1,
        }
    }

    /// Applies a change that the server has confirmed. Returns false if the session can no longer be restored.
    pub fn apply(&mut self, change: Change) -> bool {
        match change {
            Change::Set(settings) => {
                for (setting, command) in settings {
                    // Prefixes of several commands add up.
                    if setting == Setting::Tracking
                        && self.settings.get(&setting).is_some_and(|old| *old != command)
                    {
                        return false;
                    }
                    self.bytes += size(&command);
                    self.bytes -= self.settings.insert(setting, command).map_or(0, |old| size(&old));
                }
            }
            Change::StopTracking => {
                self.bytes -= self.settings.remove(&Setting::Tracking).map_or(0, |old| size(&old));
            }
            Change::Subscribe(topic, names) => {
                for name in names {
                    // A copy, so that one name doesn't keep its whole command.
                    if self.subscriptions[topic as usize].insert(Bytes::copy_from_slice(&name)) {
                        self.bytes += size([&name]);
                    }
                }
            }
            Change::Unsubscribe(topic, names) if names.is_empty() => {
                self.bytes -= size(&std::mem::take(&mut self.subscriptions[topic as usize]));
            }
            Change::Unsubscribe(topic, names) => {
                self.bytes -=
                    size(names.iter().filter(|name| self.subscriptions[topic as usize].remove(*name)));
            }
            Change::Reset => *self = Self::default(),
        }
        self.bytes <= STATE_BYTES_MAX
    }

    /// Returns the commands that restore one part of the session. Each produces exactly one reply.
    pub fn commands(&self, part: Part) -> Vec<Restoring> {
        let mut commands = Vec::new();
        for (setting, command) in self.settings.iter().filter(|(setting, _)| setting.part() == part) {
            let must_succeed = !matches!(setting, Setting::Optional(_));
            commands.push(Restoring { command: command.clone(), must_succeed });
        }
        if part == Part::Subscriptions {
            commands.extend(self.for_each_subscription(["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE"]));
        }
        commands
    }

    /// Returns the commands that cancel all subscriptions. Each produces exactly one reply.
    pub fn withdrawal(&self) -> Vec<Restoring> {
        self.for_each_subscription(["UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE"]).collect()
    }

    /// Generates one command per subscription. `commands` holds the command name for each [`Topic`].
    fn for_each_subscription(&self, commands: [&'static str; 3]) -> impl Iterator<Item = Restoring> {
        commands.into_iter().zip(&self.subscriptions).flat_map(|(command, names)| {
            names.iter().map(move |name| Restoring::required(vec![command.into(), name.clone()]))
        })
    }

    /// Returns whether the client may receive messages that each server generates locally: invalidations, keyspace events and
    /// Sentinel hello messages. All of those channel names start with an underscore.
    pub fn has_local_messages(&self) -> bool {
        let any_begins_with = |topic: Topic, byte: u8| {
            let from = (Bound::Included(&[byte][..]), Bound::Unbounded);
            let next = self.subscriptions[topic as usize].range::<[u8], _>(from).next();
            next.is_some_and(|name| name.first() == Some(&byte))
        };
        self.is_tracking()
            || any_begins_with(Topic::Channel, b'_')
            || br"_*?[\".iter().any(|byte| any_begins_with(Topic::Pattern, *byte))
    }

    pub fn is_subscribed(&self) -> bool {
        self.subscriptions.iter().any(|names| !names.is_empty())
    }

    pub fn is_resp3(&self) -> bool {
        self.settings
            .get(&Setting::Protocol)
            .and_then(|hello| hello.get(1))
            .is_some_and(|version| version == "3")
    }

    pub fn is_tracking(&self) -> bool {
        self.settings.contains_key(&Setting::Tracking)
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Estimates the memory used by these command arguments.
pub fn size<'a>(words: impl IntoIterator<Item = &'a Bytes>) -> usize {
    words.into_iter().map(|word| word.len() + WORD_BYTES).sum()
}
