//! Generates the load's commands pseudorandomly from a seed.

use fastrand::Rng;
use redis::Cmd;

/// A step generator and its relative weight. It is chosen with a probability of its weight divided by the sum of all weights.
type Family = (u32, fn(&mut Generator) -> Vec<Cmd>);

const FAMILIES: &[Family] = &[
    (30, Generator::string_step),
    (8, Generator::number_step),
    (6, Generator::bits_step),
    (12, Generator::expiry_step),
    (14, Generator::list_step),
    (12, Generator::set_step),
    (14, Generator::hash_step),
    (16, Generator::sorted_set_step),
    (4, Generator::place_step),
    (3, Generator::log_step),
    (16, Generator::stream_step),
    (5, Generator::whole_key_step),
    (4, Generator::transaction_step),
    (3, Generator::script_step),
    (4, Generator::database_step),
];

/// An endless sequence of commands that depends only on the seed, never on the server's replies.
#[derive(Debug)]
pub struct Generator {
    pub(super) rng: Rng,
    pub(super) keys_per_type: u32,
    /// The timestamp part of the last generated stream ID. It never decreases.
    pub(super) stream_clock: u64,
}

impl Generator {
    #[must_use]
    pub fn new(seed: u64, keys_per_type: u32) -> Self {
        Self { rng: Rng::with_seed(seed), keys_per_type: keys_per_type.max(2), stream_clock: 0 }
    }

    /// Returns the next group of related commands. Each group starts and ends with database 0 selected.
    pub fn step(&mut self) -> Vec<Cmd> {
        let total: u32 = FAMILIES.iter().map(|(weight, _)| weight).sum();
        let mut pick = self.rng.u32(0..total);
        for (weight, step) in FAMILIES {
            match pick.checked_sub(*weight) {
                Some(left) => pick = left,
                None => return step(self),
            }
        }
        Vec::new()
    }

    /// Returns a random key of the given type, such as `l:s:17`. Low numbers are more likely, to mimic the skew of real workloads.
    pub(super) fn key(&mut self, kind: &str) -> String {
        let limit = self.rng.u32(1..=self.keys_per_type);
        format!("l:{kind}:{}", self.rng.u32(0..limit))
    }

    /// Returns two distinct keys of the given type.
    pub(super) fn two_keys(&mut self, kind: &str) -> (String, String) {
        let first = self.rng.u32(0..self.keys_per_type);
        let second = (first + self.rng.u32(1..self.keys_per_type)) % self.keys_per_type;
        (format!("l:{kind}:{first}"), format!("l:{kind}:{second}"))
    }

    /// Returns a random value: usually a short word, sometimes a number, and occasionally long or binary data.
    pub(super) fn value(&mut self) -> Vec<u8> {
        match self.rng.u32(0..20) {
            0 => self.rng.i64(..).to_string().into_bytes(),
            1 => vec![b'x'; self.rng.usize(100..3000)],
            2 => {
                let mut bytes = vec![0; self.rng.usize(0..200)];
                self.rng.fill(&mut bytes);
                bytes
            }
            _ => self.word().into_bytes(),
        }
    }

    pub(super) fn word(&mut self) -> String {
        let length = self.rng.usize(1..24);
        (0..length).map(|_| self.rng.lowercase()).collect()
    }

    /// Returns a random member from a pool of only 40, so that commands often hit an existing member.
    pub(super) fn member(&mut self) -> String {
        format!("m{}", self.rng.u32(0..40))
    }

    pub(super) fn one_of<T: Copy>(&mut self, choices: &[T], otherwise: T) -> T {
        self.rng.choice(choices).copied().unwrap_or(otherwise)
    }

    /// Returns a random TTL in seconds. Most TTLs outlast a test, but some expire during it.
    pub(super) fn ttl_s(&mut self) -> u32 {
        if self.rng.u32(0..8) == 0 { self.rng.u32(1..3) } else { self.rng.u32(600..7200) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packed(seed: u64, steps: usize) -> Vec<u8> {
        let mut generator = Generator::new(seed, 50);
        let mut packed = Vec::new();
        for _ in 0..steps {
            generator.step().iter().for_each(|command| command.write_packed_command(&mut packed));
        }
        packed
    }

    #[test]
    fn commands_depend_on_the_seed_alone() {
        assert_eq!(packed(7, 2000), packed(7, 2000));
        assert_ne!(packed(7, 2000), packed(8, 2000));
    }

    #[test]
    fn two_keys_are_different() {
        let mut generator = Generator::new(1, 2);
        for _ in 0..100 {
            let (first, second) = generator.two_keys("s");
            assert_ne!(first, second);
        }
    }
}
