//! Conversions between wire and vocabulary. Those from the wire check.

use crate::v1;
use bytes::Bytes;
use forebay_types as types;
use forebay_types::{Address, Code, ContentVersion, FileId, Ino, MountId, page::MAX_FILE_SIZE};
use tonic::{Request, Status, metadata::MetadataValue};

/// Name of the metadata entry that carries the number of a [`Code`].
pub const CODE_KEY: &str = "forebay-code";

/// Name of the metadata entry that carries the leader's address beside [`Code::NotLeader`].
pub const LEADER_KEY: &str = "forebay-leader";

/// A gRPC status that carries `code`, so that the other side gets exactly it back.
pub fn status(code: Code, message: impl Into<String>) -> Status {
    let grpc = match code {
        Code::NotFound => tonic::Code::NotFound,
        Code::AlreadyExists => tonic::Code::AlreadyExists,
        Code::PermissionDenied => tonic::Code::PermissionDenied,
        Code::NoSpace | Code::QuotaExceeded | Code::TooManyFiles => tonic::Code::ResourceExhausted,
        Code::Busy | Code::Stale => tonic::Code::Aborted,
        Code::Timeout | Code::Unconfirmed => tonic::Code::DeadlineExceeded,
        Code::NotLeader | Code::Unavailable => tonic::Code::Unavailable,
        Code::Unsupported => tonic::Code::Unimplemented,
        Code::InvalidArgument | Code::TooLarge | Code::NameTooLong => tonic::Code::InvalidArgument,
        Code::Corrupt => tonic::Code::DataLoss,
        Code::Internal => tonic::Code::Internal,
        Code::NotEmpty
        | Code::NotDirectory
        | Code::IsDirectory
        | Code::ReadOnly
        | Code::CrossMount
        | Code::Renaming
        | Code::UpgradePending
        | Code::Unseen
        | Code::Cancelled
        | Code::TooManyLinks => tonic::Code::FailedPrecondition,
    };
    let mut status = Status::new(grpc, message);
    status
        .metadata_mut()
        .insert(CODE_KEY, MetadataValue::from(u32::from(code as u8)));
    status
}

const GENERATION_KEY: &str = "forebay-generation";

/// A request that names the generation of the mount which its sender has used.
pub fn with_generation<T>(message: T, generation: u64) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request
        .metadata_mut()
        .insert(GENERATION_KEY, generation.into());
    request
}

/// The generation that [`with_generation`] has put into a request.
pub fn generation_of<T>(request: &tonic::Request<T>) -> Option<u64> {
    request
        .metadata()
        .get(GENERATION_KEY)?
        .to_str()
        .ok()?
        .parse()
        .ok()
}

/// The code of a status, whoever made it.
pub fn code_of(status: &Status) -> Code {
    let own = status
        .metadata()
        .get(CODE_KEY)
        .and_then(|v| v.to_str().ok());
    if let Some(number) = own.and_then(|v| v.parse().ok()) {
        return Code::from_number(number);
    }
    if is_refused(status) {
        return Code::PermissionDenied;
    }
    match status.code() {
        tonic::Code::NotFound => Code::NotFound,
        tonic::Code::DeadlineExceeded | tonic::Code::Cancelled => Code::Timeout,
        tonic::Code::Unavailable | tonic::Code::Unknown => Code::Unavailable,
        // Only errors of the transport have a source, such as a connection that the server has closed.
        tonic::Code::Internal if std::error::Error::source(status).is_some() => Code::Unavailable,
        tonic::Code::Unimplemented => Code::Unsupported,
        tonic::Code::InvalidArgument => Code::InvalidArgument,
        tonic::Code::PermissionDenied | tonic::Code::Unauthenticated => Code::PermissionDenied,
        tonic::Code::ResourceExhausted => Code::NoSpace,
        _ => Code::Internal,
    }
}

/// Whether the connection was refused for good: to somebody without a certificate.
fn is_refused(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        let io = error.downcast_ref::<std::io::Error>();
        if io.is_some_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied) {
            return true;
        }
        source = error.source();
    }
    false
}

/// In the request of a question that any voter may answer.
const ANY_VOTER_KEY: &str = "forebay-any-voter";

/// A question that any voter may answer, if it can do so from its own state.
pub fn to_any_voter<T>(question: T) -> Request<T> {
    let mut request = Request::new(question);
    let yes = MetadataValue::from_static("1");
    request.metadata_mut().insert(ANY_VOTER_KEY, yes);
    request
}

/// Whether any voter may answer.
pub fn wants_any_voter<T>(request: &Request<T>) -> bool {
    request.metadata().contains_key(ANY_VOTER_KEY)
}

/// Where the leader is, if the master that refused the call knew.
pub fn leader_of(status: &Status) -> Option<Address> {
    status
        .metadata()
        .get(LEADER_KEY)?
        .to_str()
        .ok()?
        .parse()
        .ok()
}

pub(crate) fn invalid(what: &str) -> Status {
    status(
        Code::InvalidArgument,
        format!("request lacks or garbles {what}"),
    )
}

impl From<types::Fingerprint> for v1::Fingerprint {
    fn from(f: types::Fingerprint) -> v1::Fingerprint {
        v1::Fingerprint {
            size: f.size,
            mtime_ns: f.mtime_ns,
            etag: f.etag,
        }
    }
}

impl From<v1::Fingerprint> for types::Fingerprint {
    fn from(f: v1::Fingerprint) -> types::Fingerprint {
        types::Fingerprint {
            size: f.size,
            mtime_ns: f.mtime_ns,
            etag: f.etag,
        }
    }
}

impl From<types::FileRef> for v1::FileRef {
    fn from(f: types::FileRef) -> v1::FileRef {
        v1::FileRef {
            ino: f.id.ino.0,
            version: f.id.version.0,
            mount: f.mount.0,
            key: f.key,
            fingerprint: Some(f.fingerprint.into()),
            is_isolated: f.is_isolated,
            live: f.live.map(|ino| ino.0),
            path: f.path,
            signature: f.signature,
        }
    }
}

impl TryFrom<v1::FileRef> for types::FileRef {
    type Error = Status;
    fn try_from(f: v1::FileRef) -> Result<types::FileRef, Status> {
        let fp = f.fingerprint.ok_or_else(|| invalid("fingerprint"))?;
        if fp.size > MAX_FILE_SIZE {
            let key = f.key.escape_ascii();
            let text = format!(
                "{key} has {} bytes: at most {MAX_FILE_SIZE} can be read",
                fp.size
            );
            return Err(status(Code::Unsupported, text));
        }
        Ok(types::FileRef {
            id: FileId {
                ino: Ino(f.ino),
                version: ContentVersion(f.version),
            },
            mount: MountId(f.mount),
            key: f.key,
            fingerprint: fp.into(),
            is_isolated: f.is_isolated,
            live: f.live.map(Ino),
            path: f.path,
            signature: f.signature,
        })
    }
}

impl From<FileId> for v1::FileId {
    fn from(id: FileId) -> v1::FileId {
        v1::FileId {
            ino: id.ino.0,
            version: id.version.0,
        }
    }
}

impl From<v1::FileId> for FileId {
    fn from(id: v1::FileId) -> FileId {
        FileId {
            ino: Ino(id.ino),
            version: ContentVersion(id.version),
        }
    }
}

impl From<types::ScratchContent> for v1::ScratchContent {
    fn from(content: types::ScratchContent) -> v1::ScratchContent {
        v1::ScratchContent {
            worker: content.worker.0,
            mount: content.mount.0,
            id: content.id,
        }
    }
}

impl From<v1::ScratchContent> for types::ScratchContent {
    fn from(content: v1::ScratchContent) -> types::ScratchContent {
        types::ScratchContent {
            worker: types::WorkerId(content.worker),
            mount: MountId(content.mount),
            id: content.id,
        }
    }
}

/// Turns a failed status into a refusal within a stream of answers.
pub fn refusal(status: &Status) -> v1::Refusal {
    v1::Refusal {
        code: u32::from(code_of(status) as u8),
        message: status.message().to_owned(),
    }
}

impl From<v1::Refusal> for Status {
    fn from(refusal: v1::Refusal) -> Status {
        let number = u8::try_from(refusal.code).unwrap_or_default();
        status(Code::from_number(number), refusal.message)
    }
}

/// A row of the mount table, as reports and the topology show it.
pub fn mount_to_wire(id: MountId, spec: &types::MountSpec) -> v1::Mount {
    let credentials = spec.credentials.as_ref().map(types::Sealed::id);
    v1::Mount {
        id: id.0,
        path: spec.path.clone(),
        uri: spec.uri.clone(),
        options: spec.options.clone(),
        sync: spec.sync.to_string(),
        credentials: Bytes::new(),
        credentials_id: credentials.map_or_default(|id| id.0),
    }
}

/// Back from [`mount_to_wire`].
pub fn mount_from_wire(m: v1::Mount) -> Result<(MountId, types::ShownMount), Status> {
    let id = Some(types::SealedId(m.credentials_id.clone())).filter(|id| !id.0.is_empty());
    Ok((MountId(m.id), spec(m)?.with(id)))
}

/// Asks for a mount, with its credentials.
pub fn mount_request(spec: &types::MountSpec) -> v1::MountRequest {
    let credentials = spec.credentials.clone().map(|sealed| sealed.0);
    let mount = v1::Mount {
        credentials: credentials.unwrap_or_default(),
        credentials_id: Bytes::new(),
        // The masters give it a number.
        ..mount_to_wire(MountId(0), spec)
    };
    v1::MountRequest {
        mount: Some(mount),
        before: None,
    }
}

/// Back from [`mount_request`].
pub fn requested_mount(request: v1::MountRequest) -> Result<types::MountSpec, Status> {
    let mount = request.mount.unwrap_or_default();
    let length = mount.credentials.len();
    if length > types::Sealed::MAX_BYTES {
        return Err(status(
            Code::InvalidArgument,
            format!(
                "the credentials of {} take {length} bytes, more than {}: seal only what the store needs",
                mount.path,
                types::Sealed::MAX_BYTES
            ),
        ));
    }
    spec(mount)
}

fn spec(m: v1::Mount) -> Result<types::MountSpec, Status> {
    Ok(types::MountSpec {
        path: m.path,
        uri: m.uri,
        options: m.options,
        sync: m.sync.parse().map_err(|_| invalid("sync policy"))?,
        credentials: Some(types::Sealed(m.credentials)).filter(|sealed| !sealed.0.is_empty()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_travel_only_with_the_request_for_their_mount() {
        let sealed = |length| types::Sealed(vec![7; length].into());
        let mount = |length| types::MountSpec {
            path: "/a".to_owned(),
            uri: "s3://b".to_owned(),
            options: std::collections::BTreeMap::new(),
            sync: types::SyncPolicy::Never,
            credentials: Some(sealed(length)),
        };
        let spec = mount(500);
        let shown = mount_to_wire(MountId(3), &spec);
        assert_eq!(
            (shown.credentials.len(), shown.credentials_id.len()),
            (0, 12)
        );
        assert_eq!(mount_from_wire(shown).unwrap(), (MountId(3), spec.shown()));
        assert_eq!(requested_mount(mount_request(&spec)).unwrap(), spec);
        let refused = requested_mount(mount_request(&mount(900_000))).unwrap_err();
        assert_eq!(code_of(&refused), Code::InvalidArgument);
        assert!(refused.message().contains("900000 bytes"), "{refused}");
    }

    #[test]
    fn every_code_survives_the_wire() {
        for code in Code::ALL {
            let status = status(*code, "x");
            assert_eq!(code_of(&status), *code);
            let back = Status::from(refusal(&status));
            assert_eq!((code_of(&back), back.message()), (*code, "x"));
        }
        assert_eq!(code_of(&Status::unavailable("x")), Code::Unavailable);
    }

    #[test]
    fn files_whose_pages_cannot_be_counted_are_refused() {
        let read = |size| {
            let fingerprint = v1::Fingerprint {
                size,
                ..v1::Fingerprint::default()
            };
            types::FileRef::try_from(v1::FileRef {
                fingerprint: Some(fingerprint),
                ..v1::FileRef::default()
            })
        };
        assert_eq!(read(MAX_FILE_SIZE).unwrap().size(), MAX_FILE_SIZE);
        let refused = read(MAX_FILE_SIZE + 1).unwrap_err();
        assert_eq!(code_of(&refused), Code::Unsupported);
    }

    #[test]
    fn the_leader_is_told_beside_the_code() {
        let mut refused = status(Code::NotLeader, "x");
        assert_eq!(leader_of(&refused), None);
        let address = MetadataValue::from_static("10.0.0.2:9000");
        refused.metadata_mut().insert(LEADER_KEY, address);
        assert_eq!(leader_of(&refused), "10.0.0.2:9000".parse().ok());
    }
}
