//! Supplies each session with random bytes. They are fetched in batches, so that a new connection costs no system call for them.

use std::cell::RefCell;

pub type Nonce = [u8; 20];

/// Number of nonces that one system call fetches.
const BATCH_NONCES: usize = 64;

thread_local! {
    static UNUSED: RefCell<Vec<Nonce>> = const { RefCell::new(Vec::new()) };
}

/// Returns a nonce that no other session gets.
///
/// # Errors
/// The system supplies no random bytes.
pub fn next() -> Result<Nonce, getrandom::Error> {
    UNUSED.with_borrow_mut(|unused| {
        if let Some(nonce) = unused.pop() {
            return Ok(nonce);
        }
        let mut batch = [Nonce::default(); BATCH_NONCES];
        getrandom::fill(batch.as_flattened_mut())?;
        let [first, rest @ ..] = batch;
        unused.extend(rest);
        Ok(first)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_nonce_is_handed_out_twice() {
        let count = 2 * BATCH_NONCES + 1;
        let nonces: BTreeSet<_> = (0..count).map(|_| next().unwrap()).collect();
        assert_eq!(nonces.len(), count);
    }
}
