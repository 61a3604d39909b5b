//! Passwords, which never appear in logs or messages.

use std::{
    fmt,
    fs::File,
    io::{self, Read},
    path::Path,
};

/// Maximum size of a password file. In practice no server accepts a longer password, so a larger file must be a mistake.
pub const PASSWORD_BYTES_MAX: u64 = 4096;

/// Number of random bytes in a generated secret.
const RANDOM_BYTES: usize = 32;

/// Minimum length for a secret to be redacted from other text. A shorter one could match an ordinary word.
const SOUGHT_BYTES_MIN: usize = 6;
/// Replacement text for a redacted secret.
const HIDDEN: &str = "(hidden)";

/// A secret string that is never exposed through `Debug` or `Display`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    #[must_use]
    pub fn new(text: String) -> Self {
        Self(text)
    }

    /// Returns the plain text. Use it only to send the secret.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// Reads a secret from a file, stripping any byte order mark and trailing newline.
    ///
    /// # Errors
    /// Describes what is wrong with the file, without revealing its content.
    pub fn from_file(file: &Path) -> Result<Self, String> {
        let opened = File::open(file).map_err(|e| e.to_string())?;
        let mut bytes = Vec::new();
        let limit = PASSWORD_BYTES_MAX.saturating_add(1);
        opened.take(limit).read_to_end(&mut bytes).map_err(|e| e.to_string())?;
        if bytes.len() as u64 > PASSWORD_BYTES_MAX {
            return Err(format!("larger than {PASSWORD_BYTES_MAX} bytes"));
        }
        let text = String::from_utf8(bytes).map_err(|_| "not UTF-8 text".to_owned())?;
        from_text(&text).ok_or_else(|| "empty".to_owned())
    }
}

/// Extracts a secret from a file's content, like [`Secret::from_file`]. Returns `None` if the secret is empty.
#[must_use]
pub fn from_text(text: &str) -> Option<Secret> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let text = text.strip_suffix('\n').unwrap_or(text);
    let text = text.strip_suffix('\r').unwrap_or(text);
    (!text.is_empty()).then(|| Secret(text.to_owned()))
}

/// Generates a random, hex-encoded secret.
///
/// # Errors
/// The kernel's random number generator is unavailable.
pub fn random() -> io::Result<Secret> {
    let mut bytes = [0; RANDOM_BYTES];
    getrandom::fill(&mut bytes)
        .map_err(|error| io::Error::other(format!("cannot generate a secret: {error}")))?;
    Ok(Secret(bytes.iter().map(|byte| format!("{byte:02x}")).collect()))
}

/// Redacts secrets from externally produced text, such as a hook's output or a server's reply.
pub fn hide<'a>(secrets: impl IntoIterator<Item = &'a Secret>, text: &str) -> String {
    let mut secrets: Vec<&str> = secrets.into_iter().map(Secret::reveal).collect();
    secrets.retain(|secret| secret.len() >= SOUGHT_BYTES_MIN);
    // One may be a part of another.
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    secrets.into_iter().fold(text.to_owned(), |text, secret| text.replace(secret, HIDDEN))
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(content: &[u8]) -> Result<Secret, String> {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("password");
        std::fs::write(&file, content).unwrap();
        Secret::from_file(&file)
    }

    #[test]
    fn only_the_last_line_end_is_removed() {
        assert_eq!(read(b"pass word \n").unwrap().reveal(), "pass word ");
        assert_eq!(read(b"pass\r\n").unwrap().reveal(), "pass");
        assert_eq!(read(b"pass\n\n").unwrap().reveal(), "pass\n");
        assert_eq!(read(b"pass").unwrap().reveal(), "pass");
        assert_eq!(read(b"\xef\xbb\xbfpass\r\n").unwrap().reveal(), "pass");
    }

    #[test]
    fn files_that_hold_no_password_are_refused() {
        assert_eq!(read(b"\n"), Err("empty".to_owned()));
        assert_eq!(read(&[0xff]), Err("not UTF-8 text".to_owned()));
        assert!(read(&[b'a'; 4096]).is_ok());
        assert_eq!(read(&[b'a'; 4097]), Err("larger than 4096 bytes".to_owned()));
    }

    #[test]
    fn secrets_in_other_texts_are_replaced() {
        let secrets = ["hunter2", "hunter2-long", "ab"].map(|text| Secret::new(text.to_owned()));
        assert_eq!(hide(&secrets, "-a hunter2-long, hunter2 about"), "-a (hidden), (hidden) about");
    }

    #[test]
    fn debug_hides_the_secret() {
        assert_eq!(format!("{:?}", Secret::new("hunter2".to_owned())), "Secret(…)");
    }
}
