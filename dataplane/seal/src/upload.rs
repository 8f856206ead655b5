//! The IDs of multipart uploads that S3 clients get: that of the under store, signed together with the path. Any gateway
//! can continue an upload, and no client can use it for another path.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::hmac;

/// Bytes of an HMAC-SHA256.
const TAG_LEN: usize = 32;
/// Distinguishes this key from others that may be derived.
const PURPOSE: &[u8] = b"forebay upload";

pub struct UploadSigner(hmac::Key);

impl UploadSigner {
    pub fn new(secret: &[u8]) -> UploadSigner {
        let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), PURPOSE);
        UploadSigner(hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref()))
    }

    /// Equal arguments give equal IDs, so that a listing shows the ID that the client has.
    pub fn sign(&self, path: &[u8], id: &str) -> String {
        let tag = hmac::sign(&self.0, &message(path, id));
        URL_SAFE_NO_PAD.encode([id.as_bytes(), tag.as_ref()].concat())
    }

    /// The ID of the store, if this was signed for the path.
    pub fn open(&self, path: &[u8], signed: &str) -> Option<String> {
        let bytes = URL_SAFE_NO_PAD.decode(signed).ok()?;
        let (id, tag) = bytes.split_last_chunk::<TAG_LEN>()?;
        let id = str::from_utf8(id).ok()?;
        hmac::verify(&self.0, &message(path, id), tag).ok()?;
        Some(id.to_owned())
    }
}

fn message(path: &[u8], id: &str) -> Vec<u8> {
    postcard::to_vec(&(path, id)).expect("texts can be encoded")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_opens_only_for_its_path_and_cluster() {
        let signer = UploadSigner::new(b"secret");
        let signed = signer.sign(b"/a/k", "u+1");
        assert_eq!(signer.open(b"/a/k", &signed).as_deref(), Some("u+1"));
        assert_eq!(signer.open(b"/b/k", &signed), None);
        assert_eq!(UploadSigner::new(b"other").open(b"/a/k", &signed), None);
    }

    #[test]
    fn fuzz_upload_ids() {
        let signer = UploadSigner::new(b"secret");
        let signed = signer.sign(b"/a/k", "u");
        forebay_fuzz::fuzz(&[signed.as_bytes()], |bytes| {
            let opened = signer.open(b"/a/k", &String::from_utf8_lossy(bytes));
            assert_eq!(opened.is_some(), bytes == signed.as_bytes());
        });
    }
}
