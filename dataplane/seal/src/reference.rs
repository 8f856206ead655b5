//! Signatures of file references: Ed25519 (RFC 8032). Only masters have the private key, so neither a
//! node nor a worker can name bytes that the masters have not named.

use forebay_types::{FileRef, SigningKey};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};

#[derive(Debug)]
pub struct Signer(Ed25519KeyPair);

impl Signer {
    pub fn new(key: &SigningKey) -> Signer {
        Signer(Ed25519KeyPair::from_seed_unchecked(&key.0).expect("any 32 bytes are a seed"))
    }

    /// The key for [`is_signed`].
    pub fn public_key(&self) -> &[u8] {
        self.0.public_key().as_ref()
    }

    pub fn sign(&self, file: &mut FileRef) {
        file.signature = self.0.sign(&message(file)).as_ref().to_vec().into();
    }
}

/// Whether the owner of `public_key` has signed exactly this reference.
pub fn is_signed(file: &FileRef, public_key: &[u8]) -> bool {
    let key = UnparsedPublicKey::new(&ED25519, public_key);
    key.verify(&message(file), &file.signature).is_ok()
}

fn message(file: &FileRef) -> Vec<u8> {
    // Without `..`, so that a new field cannot be left unsigned by accident.
    let FileRef {
        id,
        mount,
        key,
        fingerprint,
        is_isolated,
        signature: _,
        // Workers do not read it.
        live: _,
        // It opens nothing.
        path: _,
    } = file;
    let fields = (id, mount, key, fingerprint, is_isolated);
    postcard::to_vec(&fields).expect("numbers and texts can be encoded")
}
