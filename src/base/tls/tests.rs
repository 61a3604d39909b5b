use std::{
    fs, io,
    sync::Arc,
    time::{Duration, SystemTime},
};

use prometheus::{IntCounterVec, Opts};
use segue_lab::test_ca::TestCa;
use tokio::net::TcpStream;

use super::{fixtures::*, *};

#[test]
fn tls_is_known_by_its_first_bytes() {
    for bytes in [&[0x16, 0x03, 0x01, 0x02][..], &[0x15, 0x03], &[0x16]] {
        assert!(begins_tls(bytes), "{bytes:?}");
    }
    for bytes in [&b"PING\r\n"[..], b"*1\r\n", b"", b"\n", &[0x16, 0x0d]] {
        assert!(!begins_tls(bytes), "{bytes:?}");
    }
}

#[tokio::test]
async fn a_handshake_with_a_silent_end_times_out() {
    let ca = TestCa::new("the lab").unwrap();
    let keys = keys(&ca.issue("n1").unwrap(), AuthClients::Yes, false);
    let limit = Duration::from_millis(50);
    let (_silent, near) = pair().await;
    let error = handshake::accept(&keys, near, limit).await.err().unwrap();
    assert_eq!(error.label(), Some("tls-timeout"));
    let (far, _silent) = pair().await;
    let error = handshake::connect(&keys, "127.0.0.1", far, limit).await.err().unwrap();
    assert_eq!(error.label(), Some("tls-timeout"));
}

#[tokio::test]
async fn a_certificate_that_is_only_for_servers_works_beside_one_for_clients() {
    let ca = TestCa::new("the lab").unwrap();
    let own = keys(&ca.issue_for_servers("server").unwrap(), AuthClients::Yes, false);
    let of_client = keys(&ca.issue_for_clients("client").unwrap(), AuthClients::Yes, false);
    let both = keys::with_client_files(own.clone(), of_client.options().files.clone()).unwrap();
    let reread = keys::reread(&both, false).unwrap();
    assert!(reread == both && *both.stamps() == both.present_stamps());
    for (keys, is_accepted) in [(&own, false), (&both, true), (&reread, true)] {
        let (far, near) = pair().await;
        let (_dialled, accepted) = tokio::join!(
            handshake::connect(keys, "127.0.0.1", far, LIMIT),
            handshake::accept(keys, near, LIMIT)
        );
        assert_eq!(accepted.is_ok(), is_accepted);
    }
}

#[tokio::test]
async fn a_dialer_gets_no_session_ticket() {
    let ca = TestCa::new("the lab").unwrap();
    let keys = keys(&ca.issue("n1").unwrap(), AuthClients::Yes, false);
    let (far, near) = pair().await;
    let far = far.into_std().unwrap();
    let watched = far.try_clone().unwrap();
    let far = TcpStream::from_std(far).unwrap();
    let (dialled, accepted) = tokio::join!(
        handshake::connect(&keys, "127.0.0.1", far, LIMIT),
        handshake::accept(&keys, near, LIMIT)
    );
    let _open = (dialled.unwrap(), accepted.unwrap());
    assert_eq!(watched.peek(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
}

#[tokio::test]
async fn the_host_name_is_verified_only_if_configured() {
    let ca = TestCa::new("the lab").unwrap();
    let files = ca.issue("n1").unwrap();
    for (verify_name, host, refused) in [
        (true, "127.0.0.1", None),
        (true, "localhost", None),
        (true, "n2.example", Some("tls-wrong-name")),
        (false, "n2.example", None),
    ] {
        let keys = keys(&files, AuthClients::Yes, verify_name);
        let (far, near) = pair().await;
        let (dialled, _accepted) =
            tokio::join!(handshake::connect(&keys, host, far, LIMIT), handshake::accept(&keys, near, LIMIT));
        assert_eq!(dialled.err().and_then(|error| error.label()), refused, "{verify_name} {host}");
    }
}

#[tokio::test]
async fn a_dialer_without_a_certificate_is_refused_if_one_is_required() {
    use tokio_rustls::{TlsConnector, rustls};
    let ca = TestCa::new("the lab").unwrap();
    let files = ca.issue("n1").unwrap();
    for (auth_clients, refused) in [
        (AuthClients::Yes, Some("tls-no-certificate")),
        (AuthClients::Optional, None),
        (AuthClients::No, None),
    ] {
        let keys = keys(&files, auth_clients, false);
        let mut bare = rustls::ClientConfig::clone(&keys.client);
        bare.client_auth_cert_resolver = Arc::new(NoCertificate);
        let (far, near) = pair().await;
        let name = "localhost".try_into().unwrap();
        let connector = TlsConnector::from(Arc::new(bare));
        let (_dialled, accepted) =
            tokio::join!(connector.connect(name, far), handshake::accept(&keys, near, LIMIT));
        assert_eq!(accepted.err().and_then(|error| error.label()), refused, "{auth_clients:?}");
    }

    #[derive(Debug)]
    struct NoCertificate;

    impl rustls::client::ResolvesClientCert for NoCertificate {
        fn resolve(
            &self,
            _issuers: &[&[u8]],
            _schemes: &[rustls::SignatureScheme],
        ) -> Option<Arc<rustls::sign::CertifiedKey>> {
            None
        }

        fn has_certs(&self) -> bool {
            false
        }
    }
}

#[test]
fn renewed_files_are_used_once_they_match() {
    let ca = TestCa::new("the lab").unwrap();
    let files = ca.issue("n1").unwrap();
    let renewals = IntCounterVec::new(Opts::new("renewals", "renewals"), &["outcome"]).unwrap();
    let first = keys(&files, AuthClients::Yes, false);
    let current = ReloadingKeys::new(Some(first.clone()), renewals.clone());
    let in_use = || current.keys.load_full().unwrap();
    let counted = || ["loaded", "refused"].map(|outcome| renewals.with_label_values(&[outcome]).get());
    current.reload_changed(&in_use());
    assert!(*in_use() == first && counted() == [0, 0]);

    // The resolution of file times is too low to distinguish two writes.
    let set_modified = |file, after_s| {
        let file = fs::File::options().write(true).open(file).unwrap();
        file.set_modified(SystemTime::now() + Duration::from_secs(after_s)).unwrap();
    };
    // Half of a renewal: the key is still the old one.
    let old_key = fs::read(&files.key).unwrap();
    ca.issue("n1").unwrap();
    let new_key = fs::read(&files.key).unwrap();
    fs::write(&files.key, old_key).unwrap();
    set_modified(&files.certificate, 10);
    set_modified(&files.key, 10);
    current.reload_changed(&in_use());
    current.reload_changed(&in_use());
    assert!(*in_use() == first && counted() == [0, 1], "logged more than once: {:?}", counted());

    fs::write(&files.key, new_key).unwrap();
    set_modified(&files.key, 20);
    current.reload_changed(&in_use());
    assert!(*in_use() != first && counted() == [1, 1], "{:?}", counted());
}
