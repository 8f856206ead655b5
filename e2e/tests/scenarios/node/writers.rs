//! The writers of a [`Volume`] in this process, without a kernel or a gateway.

use super::{Node, PATIENCE};
use forebay_rpc::Dialer;
use forebay_testkit::s3::{Effect, Fault, Op};
use forebay_types::{Access, Code, Ino, Name};
use forebay_vfs::{
    DraftId, Durability, NodeWorker, Vfs,
    volume::{
        NewFile, Start, Volume, Writer,
        objects::{NewObject, ObjectDraft, Objects},
    },
};
use futures::FutureExt as _;
use std::{pin::pin, sync::Arc};
use tokio_util::sync::CancellationToken;

const ACCESS: Access = Access {
    mode: 0o644,
    uid: 0,
    gid: 0,
};
const ID: DraftId = DraftId(1);

/// Each way to write the file `/ns/x/file`.
struct Desk {
    volume: Volume,
    objects: Objects,
    dir: Ino,
    name: Name,
}

fn start(mode: &str) -> (Node, Desk) {
    let node = Node::in_cluster(1, 2);
    node.mount("/ns/x", "x", &node.world.credentials.secret_key, mode)
        .unwrap();
    node.await_workers();
    let desk = node.runtime.block_on(async {
        let worker = NodeWorker::Running(node.world.dir.path().join("pg/w0.sock"));
        let vfs = Vfs::connect(
            &Dialer::new(),
            node.master.clone(),
            worker,
            16 << 20,
            CancellationToken::new(),
        )
        .await
        .unwrap();
        let dir = vfs.find(Ino::ROOT, b"ns/x").await.unwrap().unwrap().ino;
        let volume = Volume::new(Arc::new(vfs), None, None);
        Desk {
            objects: Objects::new(volume.clone()),
            volume,
            dir,
            name: Name::new("file").unwrap(),
        }
    });
    (node, desk)
}

impl Desk {
    async fn draft(&self, bytes: &[u8]) -> Writer {
        let new = NewFile {
            dir: self.dir,
            name: Some(self.name.clone()),
            access: ACCESS,
            special: None,
            is_exclusive: false,
        };
        let writer = self.volume.create(ID, new).await.unwrap();
        writer.write(0, bytes).await.unwrap();
        writer
    }

    async fn file(&self, bytes: &[u8]) -> Writer {
        self.objects.catch_up().await.unwrap();
        let writer = self
            .volume
            .put((self.dir, self.name.clone()), ACCESS)
            .await
            .unwrap();
        writer.write(0, bytes).await.unwrap();
        writer
    }

    async fn object(&self, bytes: &[u8], size: u64) -> ObjectDraft {
        let mut draft = self
            .objects
            .put("/ns/x/file", size, NewObject::default())
            .await
            .unwrap();
        draft.write(bytes).await.unwrap();
        draft
    }

    async fn read(&self) -> Vec<u8> {
        self.objects.catch_up().await.unwrap();
        let found = self.objects.stat("/ns/x/file").await.unwrap().unwrap();
        self.objects
            .open(&found)
            .await
            .unwrap()
            .read(0..99)
            .await
            .unwrap()
            .into()
    }
}

#[test]
fn whole_files_and_objects_go_through_or_store_nothing() {
    let (node, desk) = start("back");
    node.runtime.block_on(async {
        desk.file(b"file").await.close().await.unwrap();
        assert_eq!(node.object("file").unwrap(), b"file");
        desk.object(b"object", 6).await.commit().await.unwrap();
        assert_eq!(node.object("file").unwrap(), b"object");

        drop((
            desk.file(b"dropped").await,
            desk.object(b"dropped", 7).await,
        ));
        assert_eq!(
            desk.object(b"cut", 4)
                .await
                .commit()
                .await
                .unwrap_err()
                .code,
            Code::InvalidArgument
        );
        let aborted = desk.file(b"aborted").await;
        assert_eq!(
            aborted.write(0, b"again").await.unwrap_err().code,
            Code::Unsupported
        );
        aborted.abort().await;
        aborted.commit().await.unwrap_err();
        assert_eq!(
            [desk.read().await, node.object("file").unwrap()],
            [b"object"; 2]
        );
    });
}

#[test]
fn the_last_object_wins_and_a_file_replaces_only_what_it_has_seen() {
    let (node, desk) = start("through");
    node.runtime.block_on(async {
        let file = desk.file(b"file").await;
        let last = desk.object(b"last", 4).await;
        desk.object(b"first", 5).await.commit().await.unwrap();
        last.commit().await.unwrap();
        assert_eq!(file.commit().await.unwrap_err().code, Code::Stale);
        assert_eq!(
            [desk.read().await, node.object("file").unwrap()],
            [b"last"; 2]
        );
    });
}

#[test]
fn an_upload_that_a_deletion_has_hit_is_repeated() {
    let (node, desk) = start("through");
    let runtime = &node.runtime;
    let new = runtime.block_on(async {
        desk.object(b"old", 3).await.commit().await.unwrap();
        desk.object(b"new", 3).await
    });
    let slow = node
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Delete));
    let objects = desk.objects.clone();
    let removed = runtime.spawn(async move { objects.remove("/ns/x/file", "/ns/x").await });
    assert!(slow.wait_for_hits(1, PATIENCE));
    let committed = runtime.spawn(new.commit());
    node.await_object("file", b"new");
    slow.lift();
    runtime.block_on(removed).unwrap().unwrap();
    runtime.block_on(committed).unwrap().unwrap();
    assert_eq!(
        [runtime.block_on(desk.read()), node.object("file").unwrap()],
        [b"new"; 2]
    );
}

#[test]
fn a_late_close_does_not_save_what_the_next_writer_has_begun() {
    for mode in ["back", "through"] {
        let (node, desk) = start(mode);
        let first = node.runtime.block_on(desk.draft(b"whole"));
        node.runtime
            .block_on(first.sync(Durability::Crash))
            .unwrap();
        // The task of the close stands still until this runtime runs.
        let late = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let mut close = pin!(first.close());
        let inside = late.enter();
        assert!((&mut close).now_or_never().is_none());
        drop(inside);
        let second = node
            .runtime
            .block_on(desk.volume.edit(ID, || None, Start::Empty, None, |_| true))
            .unwrap();
        node.runtime.block_on(second.write(0, b"half")).unwrap();
        late.block_on(close).unwrap();
        node.runtime
            .block_on(desk.volume.flush(forebay_types::Ino::ROOT))
            .unwrap();
        assert_eq!(node.object("file").unwrap(), b"whole", "{mode}");
    }
}
