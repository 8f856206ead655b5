//! No message makes the protocol panic, or lose track of where a message ends.

use super::written;
use crate::kernel::protocol::{
    abi::{Dirent, EntryOut, InHeader, capability},
    init::Offer,
    notification::{expire_name, forget_content, forget_name, send_all},
    reply::Dirents,
    request::{self, Arguments, Operation},
};
use forebay_fuzz::fuzz;
use forebay_types::Ino;
use zerocopy::IntoBytes as _;

fn message(opcode: u32, arguments: &[u8]) -> Vec<u8> {
    [&[0; 4], opcode.as_bytes(), &[1; 32], arguments].concat()
}

#[test]
fn fuzz_fuse_requests() {
    // Long enough for each structure, and for two names after any of them.
    let arguments = b"name\0".repeat(20);
    let corpus: Vec<_> = (0..56).map(|code| message(code, &arguments)).collect();
    for whole in &corpus {
        assert!(matches!(request::parse(whole), Some((_, Some(_)))));
        for length in 0..whole.len() {
            check_request(&whole[..length]);
        }
    }
    fuzz(&corpus, check_request);
}

fn check_request(message: &[u8]) {
    let parsed = request::parse(message);
    // A request with a header can be answered, whatever follows.
    assert_eq!(parsed.is_some(), message.len() >= size_of::<InHeader>());
    let operation = parsed.and_then(|(_, operation)| operation);
    let has_data = request::is_write(message) && message.len() >= request::WRITE_HEAD;
    assert_eq!(matches!(operation, Some(Operation::Write(_))), has_data);
    let names = match operation {
        Some(
            Operation::Lookup(name)
            | Operation::Unlink(name)
            | Operation::Rmdir(name)
            | Operation::RemoveXattr(name)
            | Operation::Mknod { name, .. }
            | Operation::Mkdir { name, .. }
            | Operation::Link { name, .. }
            | Operation::GetXattr { name, .. }
            | Operation::SetXattr { name, .. },
        ) => vec![name],
        Some(Operation::Create { name, .. }) => Vec::from_iter(name),
        Some(Operation::Symlink { name, target }) => vec![name, target],
        Some(Operation::Rename { name, to, .. }) => vec![name, to.1],
        _ => Vec::new(),
    };
    assert!(!names.concat().contains(&0));
}

#[test]
fn fuzz_the_fuse_handshake() {
    const WANTED: u64 = capability::ASYNC_READ | capability::PASSTHROUGH;
    let corpus = [0x3ff_ffff, u32::MAX];
    let corpus = corpus.map(|flags| message(26, [7, 40, 4096, flags, u32::MAX].as_bytes()));
    assert!(corpus.iter().all(|init| Offer::parse(init).is_some()));
    fuzz(&corpus, |message| {
        let Some(offer) = Offer::parse(message) else {
            return;
        };
        let replies = written(|device| offer.accept(&device, WANTED, 1 << 20).unwrap());
        let words: [u32; 20] = Arguments(&replies[0]).take().unwrap();
        assert_eq!(words[0] as usize, replies[0].len());
        let accepted = u64::from(words[7]) | u64::from(words[12]) << 32;
        assert_eq!(accepted & !offer.capabilities, 0);
        assert_eq!(accepted & WANTED, offer.capabilities & WANTED);
    });
}

#[test]
fn fuzz_fuse_directory_listings() {
    // The size of the kernel's buffer, whether it asks for attributes, and the names.
    let corpus: [&[u8]; 2] = [b"\x80\0\0a/12345678/123456789", b"\0\x02\x01a/bc/def/ghij"];
    fuzz(&corpus, |input| {
        let [low, high, plus, names @ ..] = input else {
            return;
        };
        let limit = u16::from_le_bytes([*low, *high]);
        let entry = (plus % 2 == 1).then(EntryOut::default);
        let skipped = entry.map_or(0, |entry| size_of_val(&entry));
        let mut dirents = Dirents::new(limit.into());
        let mut added = Vec::new();
        for (ino, name) in (1..).zip(names.split(|byte| *byte == b'/')) {
            let size = (skipped + size_of::<Dirent>() + name.len()).next_multiple_of(8);
            let fits = dirents.bytes().len() + size <= limit.into();
            assert_eq!(dirents.add(entry.as_ref(), ino, ino + 1, 0, name), fits);
            added.extend(fits.then_some((ino, name)));
        }
        // As the kernel reads them.
        let mut rest = Arguments(dirents.bytes());
        for (ino, name) in added {
            rest.0 = &rest.0[skipped..];
            assert_eq!(rest.take(), Some([ino, ino + 1]));
            assert_eq!(rest.take(), Some([name.len() as u32, 0]));
            assert!(rest.0.starts_with(name));
            rest.0 = &rest.0[name.len().next_multiple_of(8)..];
        }
        assert!(rest.0.is_empty());
    });
}

#[test]
fn fuzz_fuse_notifications() {
    let all = [
        forget_name(Ino(1), b"name"),
        forget_content(Ino(2)),
        expire_name(Ino(3), b"other"),
    ];
    assert_eq!(written(|device| send_all(&device, &all.concat())), all);
    fuzz(&[all.concat()], |input| {
        let messages = written(|device| send_all(&device, input));
        let mut rest = input;
        for message in messages {
            assert_eq!(Arguments(rest).take(), Some(message.len() as u32));
            rest = rest.strip_prefix(&message[..]).unwrap();
        }
    });
}
