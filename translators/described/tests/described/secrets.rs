//! Tests that secret fields are redacted.

use segue_core::Side;
use segue_described::{Decoder, Described};

const LOGIN: &str = "\
meta: {id: store, endian: be}
params:
  - {id: release, type: u4}
seq:
  - {id: len_body, type: u1}
  - id: body
    size: len_body
    type: login
types:
  login:
    seq:
      - {id: len_password, type: u1, -segue-secret: true}
      - {id: password, size: len_password, -segue-secret: true}
      - {id: user, size-eos: true}
enums:
  releases:
    1: {id: v1, -segue-name: store-1.0}
";

/// The password's length is redacted too, but the decoder still uses it to find where the password ends.
#[test]
fn secrets_are_hidden_and_what_depends_on_them_is_read() {
    let protocol = Described::read("store.ksy", LOGIN).unwrap_or_else(|mistakes| panic!("{}", mistakes[0]));
    let mut decoder = Decoder::new(&protocol, [None; 2]).hiding_secrets();
    let messages = decoder.feed(Side::Dialer, b"\x0c\x03abcoperator").unwrap();
    let value = &messages[0].value;
    assert_eq!(
        value.to_string(),
        "{len_body: 12, body: {len_password: <secret>, password: <secret>, user: [6f70657261746f72]}}"
    );
    let json: serde_json::Value = serde_json::from_str(&value.to_json()).unwrap();
    assert_eq!(
        json["body"],
        serde_json::json!({ "len_password": null, "password": null, "user": "6f70657261746f72" })
    );
}
