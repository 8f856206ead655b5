//! Reads the small files that people name: configuration, keys, certificates and tokens.

use encoding_rs_io::DecodeReaderBytesBuilder;
use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

/// Most bytes of such a file.
pub const LIMIT: u64 = 16 << 20;

/// Reads a file. `FileTooLarge`: it has more than [`LIMIT`] bytes, or no end.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(LIMIT + 1).read_to_end(&mut bytes)?;
    within_limit(bytes)
}

/// Reads a text file as [`decode`] understands it. `InvalidData`: it is not UTF-8.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(decode(&read(path)?))
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8 text"))
}

/// Removes a byte order mark, and turns the UTF-16 that one announces into UTF-8. Other bytes stay, because the name of
/// a file need not be UTF-8.
pub fn decode(bytes: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(bytes.len());
    DecodeReaderBytesBuilder::new()
        .utf8_passthru(true)
        .strip_bom(true)
        .build(bytes)
        .read_to_end(&mut text)
        .expect("reading from memory cannot fail");
    text
}

/// Refuses more than [`LIMIT`] bytes.
pub fn within_limit(bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    if bytes.len() as u64 <= LIMIT {
        return Ok(bytes);
    }
    let text = format!(
        "it is larger than {} MiB: check that it is the right one",
        LIMIT >> 20
    );
    Err(io::Error::new(io::ErrorKind::FileTooLarge, text))
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn a_byte_order_mark_is_no_part_of_the_text() {
        for saved in [&b"a=1"[..], b"\xef\xbb\xbfa=1", b"\xff\xfea\0=\x001\0"] {
            assert_eq!(decode(saved), b"a=1");
        }
        assert_eq!(decode(b"\xef\xbb\xbfcaf\xe9"), b"caf\xe9");
        assert_eq!(decode(b"a"), b"a");
    }
}
