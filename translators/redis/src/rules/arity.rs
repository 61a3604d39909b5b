//! The [`Arity`] type, which describes how many arguments a command can have.

/// The numbers of arguments, including the name, that a command has in any known release.
#[derive(Clone, Copy)]
pub struct Arity {
    pub min: u64,
    max: u64,
    step: u64,
}

pub const fn exactly(count: u64) -> Arity {
    at_least(count).at_most(count)
}

pub const fn at_least(min: u64) -> Arity {
    Arity { min, max: u64::MAX, step: 1 }
}

impl Arity {
    pub const fn at_most(self, max: u64) -> Self {
        Self { max, ..self }
    }

    /// Requires that further arguments come in groups of this size, such as the fields and values of `HSET`.
    pub const fn in_steps_of(self, step: u64) -> Self {
        Self { step, ..self }
    }

    pub const fn allows(self, count: u64) -> bool {
        self.min <= count
            && count <= self.max
            && (self.step == 1 || (count - self.min).is_multiple_of(self.step))
    }
}
