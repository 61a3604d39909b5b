//! Errors of TLS connections, with their stable labels.

use std::{io, time::Duration};

use tokio_rustls::rustls::{self, AlertDescription, CertificateError, InvalidMessage};

/// The reason why a TLS connection failed.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(
        "no TLS handshake within {0:?} (limits.tls_handshake_timeout_ms); check that the other end uses TLS"
    )]
    TimedOut(Duration),
    #[error("the other end does not use TLS, but the config expects it")]
    Plain,
    #[error("the other end uses TLS, but the config expects a plain connection")]
    NotPlain,
    #[error("the client sent no certificate, but tls.auth_clients requires one")]
    NoCertificate,
    #[error("the certificate of the other end is not accepted: {0}")]
    Certificate(CertificateError),
    /// The peer sent a TLS alert, usually because it rejected our certificate.
    #[error("the other end refused the handshake: {}", describe_alert(*.0))]
    Alert(AlertDescription),
    #[error("TLS failed: {0}")]
    Other(rustls::Error),
    #[error("the config no longer has a [tls]")]
    NoKeys,
    #[error(transparent)]
    Io(io::Error),
}

impl TlsError {
    /// Returns the stable label used in `segue_refusals_total{reason}`, or `None` for a plain I/O error.
    #[must_use]
    pub const fn label(&self) -> Option<&'static str> {
        let [
            timeout,
            plain,
            not_plain,
            no_certificate,
            expired,
            unknown_ca,
            name,
            certificate,
            alert,
            failed,
            no_keys,
        ] = Self::LABELS;
        Some(match self {
            Self::TimedOut(_) => timeout,
            Self::Plain => plain,
            Self::NotPlain => not_plain,
            Self::NoCertificate => no_certificate,
            Self::Certificate(error) => match error {
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. } => expired,
                CertificateError::UnknownIssuer | CertificateError::BadSignature => unknown_ca,
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => name,
                _ => certificate,
            },
            Self::Alert(_) => alert,
            Self::Other(_) => failed,
            Self::NoKeys => no_keys,
            Self::Io(_) => return None,
        })
    }

    /// Extracts the TLS error wrapped in a stream's I/O error, if any.
    #[must_use]
    pub fn in_error(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref::<rustls::Error>().map(|error| error.clone().into())
    }

    /// The metric labels of all TLS errors. [`Self::label`] reads from this array, which keeps it complete.
    pub const LABELS: [&str; 11] = [
        "tls-timeout",
        "plain-on-tls",
        "tls-on-plain",
        "tls-no-certificate",
        "tls-certificate-expired",
        "tls-unknown-ca",
        "tls-wrong-name",
        "tls-certificate",
        "tls-alert",
        "tls-failed",
        "tls-no-keys",
    ];
}

/// Returns a description of a common alert, or the RFC 8446 code of any other.
fn describe_alert(alert: AlertDescription) -> String {
    let known = match alert {
        AlertDescription::AccessDenied => "access denied",
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateRequired => "no certificate was sent",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateUnknown => "certificate not accepted",
        AlertDescription::HandshakeFailure => "no common cipher or setting",
        AlertDescription::ProtocolVersion => "no common version of TLS",
        AlertDescription::UnknownCA => "unknown CA",
        AlertDescription::UnrecognisedName => "unknown host name",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        other => return format!("TLS alert {}", u8::from(other)),
    };
    known.to_owned()
}

impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> Self {
        match error {
            rustls::Error::NoCertificatesPresented => Self::NoCertificate,
            rustls::Error::InvalidCertificate(error) => Self::Certificate(error),
            rustls::Error::AlertReceived(alert) => Self::Alert(alert),
            rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => Self::Plain,
            other => Self::Other(other),
        }
    }
}

impl From<io::Error> for TlsError {
    fn from(error: io::Error) -> Self {
        Self::in_error(&error).unwrap_or(Self::Io(error))
    }
}
