//! Converts operations on the namespace to messages and back.

use crate::{
    attr::{special_from_wire, special_to_wire, xattrs_from_wire, xattrs_to_wire},
    convert::{invalid, status},
    v1::{self, operation::Op as WireOp},
};
use bytes::Bytes;
use forebay_types::{
    Access, Code, Details, Fingerprint, Ino, Name, Op, RequestId, SessionId, SetAttr, XattrChange,
    page::MAX_FILE_SIZE,
};
use tonic::Status;

/// An operation on the namespace, with the id that makes it take effect once.
pub fn operation_to_wire(request: RequestId, op: Op) -> v1::Operation {
    let create = |parent: Ino, name: Name, access: Access| v1::CreateRequest {
        parent: parent.0,
        name: name.into_bytes(),
        mode: access.mode.into(),
        uid: access.uid,
        gid: access.gid,
    };
    let remove = |parent: Ino, name: Name| v1::RemoveRequest {
        parent: parent.0,
        name: name.into_bytes(),
    };
    let op = match op {
        Op::Create {
            parent,
            name,
            access,
        } => WireOp::Create(create(parent, name, access)),
        Op::Mkdir {
            parent,
            name,
            access,
        } => WireOp::Mkdir(create(parent, name, access)),
        Op::Rename {
            parent,
            name,
            new_parent,
            new_name,
            no_replace,
        } => WireOp::Rename(rename((parent, name), (new_parent, new_name), no_replace)),
        Op::Remove { parent, name } => WireOp::Remove(remove(parent, name)),
        Op::RemoveDir { parent, name } => WireOp::RemoveDir(remove(parent, name)),
        Op::SetAttr { ino, set } => WireOp::SetAttr(v1::SetAttrRequest {
            ino: ino.0,
            mode: set.mode.map(Into::into),
            uid: set.uid,
            gid: set.gid,
            mtime_ns: set.mtime_ns,
            atime_ns: set.atime_ns,
        }),
        Op::SetXattr { ino, change } => WireOp::SetXattr(v1::SetXattrRequest {
            ino: ino.0,
            name: change.name.into(),
            value: change.value.map(Into::into),
            must_exist: change.must_exist,
        }),
        Op::Link { ino, parent, name } => WireOp::Link(v1::LinkRequest {
            ino: ino.0,
            parent: parent.0,
            name: name.into_bytes(),
        }),
        Op::Exchange {
            parent,
            name,
            other_parent,
            other_name,
        } => WireOp::Exchange(rename((parent, name), (other_parent, other_name), false)),
        Op::FormerPublish(parent, name, access, content, mtime_ns) => publish(
            create(parent, name, access),
            content,
            mtime_ns,
            &Details::default(),
            None,
            None,
        ),
        Op::Publish {
            parent,
            name,
            access,
            content,
            mtime_ns,
            details,
            replaces,
            key,
        } => publish(
            create(parent, name, access),
            content,
            mtime_ns,
            &details,
            replaces,
            key,
        ),
    };
    let request = v1::RequestId {
        session: request.session.0,
        sequence: request.sequence,
        acknowledged: request.acknowledged,
    };
    v1::Operation {
        request: Some(request),
        op: Some(op),
        ..v1::Operation::default()
    }
}

fn rename(from: (Ino, Name), to: (Ino, Name), no_replace: bool) -> v1::RenameRequest {
    v1::RenameRequest {
        parent: from.0.0,
        name: from.1.into_bytes(),
        new_parent: to.0.0,
        new_name: to.1.into_bytes(),
        no_replace,
    }
}

fn publish(
    file: v1::CreateRequest,
    content: Fingerprint,
    mtime_ns: i64,
    details: &Details,
    replaces: Option<Fingerprint>,
    key: Option<Bytes>,
) -> WireOp {
    let (special, device) = special_to_wire(details.special);
    WireOp::Publish(v1::PublishRequest {
        file: Some(file),
        content: Some(content.into()),
        mtime_ns,
        serial: details.serial.map(|serial| serial.0),
        atime_ns: details.atime_ns,
        ctime_ns: details.ctime_ns,
        special: special.into(),
        device,
        xattrs: xattrs_to_wire(&details.xattrs),
        replaces: replaces.map(Into::into),
        key,
    })
}

/// Back from [`operation_to_wire`].
pub fn operation_from_wire(operation: v1::Operation) -> Result<(RequestId, Op), Status> {
    let request = operation.request.ok_or_else(|| {
        let text = "the operation has no request id: open a session and number its operations";
        status(Code::InvalidArgument, text)
    })?;
    let request = RequestId {
        session: SessionId(request.session),
        sequence: request.sequence,
        acknowledged: request.acknowledged,
    };
    let name = |bytes| {
        Name::new(bytes)
            .map_err(|why| status(Code::InvalidArgument, format!("invalid name: {why}")))
    };
    let mode = |bits: u32| (bits & 0o7777) as u16;
    let access = |create: &v1::CreateRequest| Access {
        mode: mode(create.mode),
        uid: create.uid,
        gid: create.gid,
    };
    let op = operation.op.ok_or_else(|| {
        let text = "this master does not know the operation: upgrade the masters first";
        status(Code::Unsupported, text)
    })?;
    let op = match op {
        WireOp::Create(create) => Op::Create {
            parent: Ino(create.parent),
            access: access(&create),
            name: name(create.name)?,
        },
        WireOp::Mkdir(create) => Op::Mkdir {
            parent: Ino(create.parent),
            access: access(&create),
            name: name(create.name)?,
        },
        WireOp::Rename(rename) => Op::Rename {
            parent: Ino(rename.parent),
            name: name(rename.name)?,
            new_parent: Ino(rename.new_parent),
            new_name: name(rename.new_name)?,
            no_replace: rename.no_replace,
        },
        WireOp::Exchange(exchange) => Op::Exchange {
            parent: Ino(exchange.parent),
            name: name(exchange.name)?,
            other_parent: Ino(exchange.new_parent),
            other_name: name(exchange.new_name)?,
        },
        WireOp::Link(link) => Op::Link {
            ino: Ino(link.ino),
            parent: Ino(link.parent),
            name: name(link.name)?,
        },
        WireOp::Remove(remove) => Op::Remove {
            parent: Ino(remove.parent),
            name: name(remove.name)?,
        },
        WireOp::RemoveDir(remove) => Op::RemoveDir {
            parent: Ino(remove.parent),
            name: name(remove.name)?,
        },
        WireOp::SetAttr(set) => Op::SetAttr {
            ino: Ino(set.ino),
            set: SetAttr {
                mode: set.mode.map(mode),
                uid: set.uid,
                gid: set.gid,
                mtime_ns: set.mtime_ns,
                atime_ns: set.atime_ns,
            },
        },
        WireOp::SetXattr(set) => {
            let change = XattrChange {
                name: set.name.into(),
                value: set.value.map(Into::into),
                must_exist: set.must_exist,
            };
            // The journal need not store what no inode can have.
            let checked = change.check();
            checked.map_err(|error| status(error.code(), error.to_string()))?;
            let ino = Ino(set.ino);
            Op::SetXattr { ino, change }
        }
        WireOp::Publish(publish) => {
            let details = Details {
                serial: publish.serial.map(Ino),
                atime_ns: publish.atime_ns,
                ctime_ns: publish.ctime_ns,
                special: special_from_wire(publish.special(), publish.device),
                xattrs: xattrs_from_wire(publish.xattrs)?,
            };
            let file = publish.file.ok_or_else(|| invalid("file"))?;
            let content = publish.content.ok_or_else(|| invalid("fingerprint"))?;
            let is_impossible = |f: &v1::Fingerprint| {
                f.size > MAX_FILE_SIZE || f.etag.len() > Fingerprint::MAX_ETAG
            };
            if is_impossible(&content) || publish.replaces.as_ref().is_some_and(is_impossible) {
                return Err(status(
                    Code::InvalidArgument,
                    "no under store has a file with such a size or etag",
                ));
            }
            Op::Publish {
                parent: Ino(file.parent),
                access: access(&file),
                name: name(file.name)?,
                content: content.into(),
                mtime_ns: publish.mtime_ns,
                details,
                replaces: publish.replaces.map(Into::into),
                key: publish.key,
            }
        }
    };
    Ok((request, op))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::code_of;
    use forebay_types::{Special, Xattrs};

    #[test]
    fn every_operation_survives_the_wire() {
        let name = |text: &'static str| Name::new(text).unwrap();
        let access = Access {
            mode: 0o1750,
            uid: 3,
            gid: 4,
        };
        let (parent, new_parent) = (Ino(7), Ino(8));
        let change = XattrChange {
            name: "user.a".into(),
            value: Some(Vec::new()),
            must_exist: Some(false),
        };
        let mut xattrs = Xattrs::default();
        xattrs.change(&change).unwrap();
        let ops = [
            Op::Create {
                parent,
                name: name("a"),
                access,
            },
            Op::Mkdir {
                parent,
                name: name("b"),
                access,
            },
            Op::Rename {
                parent,
                name: name("a"),
                new_parent,
                new_name: name("c"),
                no_replace: true,
            },
            Op::Remove {
                parent,
                name: name("a"),
            },
            Op::RemoveDir {
                parent,
                name: name("b"),
            },
            Op::SetAttr {
                ino: parent,
                set: SetAttr {
                    mode: Some(0o600),
                    uid: None,
                    gid: Some(5),
                    mtime_ns: Some(-1),
                    atime_ns: Some(2),
                },
            },
            Op::SetXattr {
                ino: parent,
                change,
            },
            Op::Publish {
                parent,
                name: name("a"),
                access,
                content: Fingerprint {
                    size: 5,
                    mtime_ns: 6,
                    etag: "\"e\"".to_owned(),
                },
                mtime_ns: 7,
                details: Details {
                    serial: Some(Ino(3)),
                    atime_ns: Some(1),
                    ctime_ns: None,
                    special: Some(Special::CharacterDevice(0x103)),
                    xattrs,
                },
                replaces: Some(Fingerprint::default()),
                key: Some("d/a".into()),
            },
            Op::Link {
                ino: Ino(9),
                parent,
                name: name("a"),
            },
            Op::Exchange {
                parent,
                name: name("a"),
                other_parent: new_parent,
                other_name: name("c"),
            },
        ];
        let request = RequestId {
            session: SessionId(1),
            sequence: 9,
            acknowledged: 4,
        };
        for op in ops {
            let wire = operation_to_wire(request, op.clone());
            assert_eq!(operation_from_wire(wire).unwrap(), (request, op));
        }
        let unnamed = v1::Operation {
            op: Some(WireOp::Remove(v1::RemoveRequest::default())),
            request: Some(v1::RequestId::default()),
            ..v1::Operation::default()
        };
        let unknown = v1::Operation {
            op: None,
            ..unnamed.clone()
        };
        let unnumbered = v1::Operation {
            request: None,
            ..unnamed.clone()
        };
        let code = |wire| code_of(&operation_from_wire(wire).unwrap_err());
        assert_eq!(code(unnamed), Code::InvalidArgument);
        assert_eq!(code(unnumbered), Code::InvalidArgument);
        assert_eq!(code(unknown), Code::Unsupported);
    }
}
