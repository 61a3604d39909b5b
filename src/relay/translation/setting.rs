//! A translation setting that an operator can change permanently or temporarily.

use std::time::Duration;

/// A setting with a permanent value and an optional temporary override.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting<T> {
    pub lasting: Option<T>,
    pub temporary: Option<(T, Term)>,
}

/// The expiry and the author of a temporary setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term {
    /// When the temporary setting expires, as time since the host booted.
    pub end: Duration,
    pub who: String,
    /// True if the setting should expire even if that disconnects a peer.
    pub forced: bool,
}

/// Why a temporary setting is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TermEnding {
    Expired,
    /// A later change for all nodes takes its place.
    Replaced,
}

impl<T> Default for Setting<T> {
    fn default() -> Self {
        Self { lasting: None, temporary: None }
    }
}

impl<T> Setting<T> {
    /// Returns the value currently in effect, or `None` if it is inherited from a broader scope.
    pub fn current(&self) -> Option<&T> {
        self.temporary.as_ref().map(|(value, _)| value).or(self.lasting.as_ref())
    }

    /// Returns the expiry and author of the temporary value, if there is one.
    pub fn term(&self) -> Option<&Term> {
        self.temporary.as_ref().map(|(_, term)| term)
    }

    /// Sets a temporary value if `term` is given, and the permanent value otherwise.
    pub fn set(&mut self, value: T, term: Option<Term>) {
        match term {
            Some(term) => self.temporary = Some((value, term)),
            None => *self = Self { lasting: Some(value), temporary: None },
        }
    }

    /// Removes the temporary value if `is_over` reports that it has expired, and returns its term.
    pub fn end(&mut self, is_over: impl Fn(&Term) -> bool) -> Option<Term> {
        self.temporary.take_if(|(_, term)| is_over(term)).map(|(_, term)| term)
    }

    /// Makes the temporary value permanent if `is_over` reports that it has expired.
    pub fn keep(&mut self, is_over: impl Fn(&Term) -> bool) {
        if let Some((value, _)) = self.temporary.take_if(|(_, term)| is_over(term)) {
            self.lasting = Some(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn term(end_s: u64) -> Term {
        Term { end: Duration::from_secs(end_s), who: "operator".to_owned(), forced: false }
    }

    fn over_at(now_s: u64) -> impl Fn(&Term) -> bool {
        move |term| term.end <= Duration::from_secs(now_s)
    }

    #[test]
    fn a_temporary_value_hides_the_lasting_one_until_it_ends() {
        let mut setting = Setting::default();
        setting.set(1, None);
        setting.set(2, Some(term(10)));
        setting.set(3, Some(term(20)));
        assert_eq!(setting.end(over_at(19)), None);
        assert_eq!(setting.current(), Some(&3));
        assert_eq!(setting.end(over_at(20)), Some(term(20)));
        assert_eq!(setting.current(), Some(&1));
    }

    #[test]
    fn a_lasting_change_ends_a_temporary_one() {
        let mut setting = Setting::default();
        setting.set(2, Some(term(10)));
        setting.set(3, None);
        assert_eq!(setting, Setting { lasting: Some(3), temporary: None });
        setting.set(4, Some(term(10)));
        setting.keep(over_at(10));
        assert_eq!(setting, Setting { lasting: Some(4), temporary: None });
    }
}
