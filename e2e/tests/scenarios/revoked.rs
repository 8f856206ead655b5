//! The store stops accepting the key of a mount whose files are cached.

use crate::world::{World, eventually};
use forebay_testkit::s3::{Effect, Fault, Op};
use std::{fs, io::ErrorKind, time::Duration};

#[test]
fn a_denial_ends_the_reading_of_cached_files_and_an_expiry_does_not() {
    let [expired, denied] = [(); 2].map(|()| World::new());
    let refusals = [
        (&expired, Effect::ExpiredToken),
        (&denied, Effect::AccessDenied),
    ];
    let [(_first, expiry), (_second, denial)] = refusals.map(|(world, effect)| {
        world.put_bytes("private", b"secret");
        world.put_bytes("public", b"open");
        let local = world.local("1GiB", &[]);
        for name in ["private", "public"] {
            fs::read(world.at(name)).unwrap();
        }
        let refusal = Fault::new(effect).on(Op::Get).below("private");
        (local, world.server.inject(refusal))
    });
    eventually("the open is refused", Duration::from_mins(2), || {
        assert_eq!(fs::read(expired.at("private")).unwrap(), b"secret");
        let read = fs::read(denied.at("private"));
        read.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    });
    assert_eq!(fs::read(expired.at("private")).unwrap(), b"secret");
    assert_ne!(expiry.hits(), 0);
    assert_eq!(denial.hits(), 1);
    assert_eq!(fs::read(denied.at("public")).unwrap(), b"open");
    assert!(fs::read(denied.at("private")).is_err());
    denial.lift();
    assert_eq!(fs::read(denied.at("private")).unwrap(), b"secret");
}
