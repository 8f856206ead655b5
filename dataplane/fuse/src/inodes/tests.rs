use super::*;
use forebay_types::{ContentVersion, FileId, FileRef, Fingerprint, MountId};
use forebay_vfs::{ReadHandle, Source};
use futures::FutureExt;

#[derive(Clone, Debug)]
struct Number(u32);

impl Backing for Number {
    fn number(&self) -> u32 {
        self.0
    }
}

fn inode(ino: u64, passthrough: bool) -> Inode<Number> {
    let lease = LeaseId(ino);
    let file = FileRef::new(
        FileId {
            ino: Ino(ino),
            version: ContentVersion(1),
        },
        MountId(1),
        "k".into(),
        Fingerprint::default(),
    );
    if passthrough {
        return Inode::passthrough(file, Number(ino as u32), Some(lease));
    }
    let source = Source::Cached {
        file: Arc::new(tempfile::tempfile().unwrap()),
        lease,
        whole: false.into(),
    };
    Inode::served(ReadHandle::new(file, source))
}

async fn confirmed<E>(_: Arc<Inode<Number>>) -> Result<(), E> {
    Ok(())
}

type Removed = Arc<Mutex<Vec<u64>>>;

fn inodes(most_idle: usize) -> (Inodes<Number>, Removed) {
    let removed = Removed::default();
    let log = removed.clone();
    let on_remove = move |inode: Arc<Inode<Number>>| log.lock().push(inode.file().id.ino.0);
    (
        Inodes::new(most_idle, Gauge::default(), Box::new(on_remove)),
        removed,
    )
}

fn open(inodes: &Inodes<Number>, ino: u64, passthrough: bool) -> Arc<Inode<Number>> {
    let decide = |_| async move { Ok::<_, ()>(inode(ino, passthrough)) };
    inodes
        .open(Ino(ino), decide, confirmed)
        .now_or_never()
        .unwrap()
        .unwrap()
}

fn never(inodes: &Inodes<Number>, ino: u64) -> Arc<Inode<Number>> {
    let decide = |_| async { panic!("decided twice") };
    inodes
        .open::<(), _, _>(Ino(ino), decide, confirmed)
        .now_or_never()
        .unwrap()
        .unwrap()
}

#[test]
fn the_mode_stays_from_the_first_open_to_the_last_release() {
    let (inodes, removed) = inodes(8);
    open(&inodes, 1, false);
    never(&inodes, 1);
    inodes.release(Ino(1));
    never(&inodes, 1);
    inodes.release(Ino(1));
    inodes.release(Ino(1));
    assert_eq!(*removed.lock(), [1]);
    assert!(open(&inodes, 1, true).backing().is_some());
}

#[test]
fn a_whole_file_of_a_writable_mount_is_kept_until_its_node_moves_on() {
    let (inodes, removed) = inodes(8);
    let node = FIRST_MUTABLE + 1;
    let open_whole = || {
        if let Source::Cached { whole, .. } = open(&inodes, node, false).handle().source() {
            whole.store(true, Ordering::Relaxed);
        }
    };
    open(&inodes, node, false);
    inodes.release(Ino(node));
    assert_eq!(removed.lock().len(), 1, "a part is not kept");
    open_whole();
    inodes.release(Ino(node));
    assert!(never(&inodes, node).end_idle().is_some());
    inodes.forget(Ino(node));
    inodes.release(Ino(node));
    assert_eq!(removed.lock().len(), 2);
    open_whole();
    inodes.lose(LeaseId(node));
    assert!(
        inodes
            .get(Ino(node))
            .unwrap()
            .handle()
            .whole_file()
            .is_none()
    );
}

#[test]
fn a_backing_is_kept_for_the_next_open_until_others_push_it_out() {
    let (inodes, removed) = inodes(2);
    for ino in 1..=2 {
        open(&inodes, ino, true);
        inodes.release(Ino(ino));
    }
    never(&inodes, 1);
    inodes.release(Ino(1));
    open(&inodes, 3, true);
    assert!(removed.lock().is_empty());
    inodes.release(Ino(3));
    assert_eq!((removed.lock().clone(), inodes.idle()), (vec![2], 2));
}

#[test]
fn a_recall_takes_an_idle_lease_at_once_and_an_open_one_at_its_release() {
    let (inodes, removed) = inodes(8);
    open(&inodes, 1, true);
    open(&inodes, 2, true);
    inodes.release(Ino(1));
    inodes.recall(LeaseId(1));
    inodes.recall(LeaseId(2));
    inodes.recall(LeaseId(99));
    assert_eq!(*removed.lock(), [1]);
    never(&inodes, 2);
    inodes.release(Ino(2));
    inodes.release(Ino(2));
    assert_eq!(*removed.lock(), [1, 2]);
    assert_eq!(inodes.idle(), 0);
}

#[test]
fn a_revoked_inode_has_another_number_until_its_last_release() {
    let (inodes, removed) = inodes(8);
    let again = |n| kernel_inos(Ino(1)).nth(n).unwrap();
    open(&inodes, 1, true);
    inodes.revoke(LeaseId(1));
    inodes.revoke(LeaseId(1));
    assert_eq!(
        (inodes.number(Ino(1)), inodes.number(Ino(2))),
        (again(1), Ino(2))
    );
    assert_eq!(master_ino(again(1)), Ino(1));
    open(&inodes, again(1).0, true);
    inodes.revoke(LeaseId(again(1).0));
    assert_eq!(inodes.number(Ino(1)), again(2));
    assert!(inodes.is_revoked(again(1)) && !inodes.is_revoked(again(2)));
    inodes.release(Ino(1));
    assert_eq!(inodes.number(Ino(1)), Ino(1));
    inodes.release(again(1));
    assert_eq!((removed.lock().len(), inodes.idle()), (2, 0));
    assert_eq!(inodes.revoked.load(Ordering::Relaxed), 0);
}

#[test]
fn a_lost_lease_is_replaced_once_and_only_while_the_inode_is_open() {
    let (inodes, removed) = inodes(8);
    let kept = open(&inodes, 1, true);
    open(&inodes, 2, true);
    inodes.release(Ino(2));
    inodes.lose(LeaseId(1));
    inodes.lose(LeaseId(2));
    assert_eq!(*removed.lock(), [2]);
    assert_eq!(inodes.unleased(), [Ino(1)]);
    assert!(inodes.renew(Ino(1), &kept, LeaseId(7)));
    assert!(!inodes.renew(Ino(1), &kept, LeaseId(8)));
    assert!(inodes.unleased().is_empty());
    inodes.lose(LeaseId(7));
    inodes.release(Ino(1));
    assert_eq!(
        *removed.lock(),
        [2, 1],
        "the worker could not ask for it back"
    );
    assert!(!inodes.renew(Ino(1), &kept, LeaseId(9)));
}

#[test]
fn a_failed_or_abandoned_open_leaves_nothing_behind() {
    let (inodes, removed) = inodes(8);
    let failed = inodes
        .open(Ino(1), |_| async { Err::<Inode<Number>, _>(5) }, confirmed)
        .now_or_never();
    assert_eq!(failed.unwrap().unwrap_err(), 5);
    let waits = inodes
        .open::<(), _, _>(Ino(1), |_| futures::future::pending(), confirmed)
        .now_or_never();
    assert!(waits.is_none());
    open(&inodes, 1, false);
    let refused = |_| async { Err(6) };
    let decided = |_| async { panic!("decided twice") };
    let unconfirmed = inodes.open(Ino(1), decided, refused).now_or_never();
    assert_eq!(unconfirmed.unwrap().unwrap_err(), 6);
    assert!(removed.lock().is_empty());
    inodes.release(Ino(1));
    assert_eq!(std::mem::take(&mut *removed.lock()), [1]);
    assert!(inodes.table.lock().slots.is_empty());
    assert!(removed.lock().is_empty());
}

#[test]
fn a_successor_keeps_the_mode_of_what_is_open_and_counts_its_releases() {
    let file = tempfile::tempfile().unwrap();
    let take_over = |inodes: &Inodes<Number>| {
        let (table, mut rows) = HandoverTable::open(file.try_clone().unwrap()).unwrap();
        rows.retain(|(_, row)| row.opens > 0);
        inodes.take_over(table, rows, Number);
    };
    let (before, _) = inodes(8);
    take_over(&before);
    open(&before, 1, true);
    never(&before, 1);
    open(&before, 2, false);
    open(&before, 3, true);
    before.release(Ino(3));
    drop(before);

    let (after, _) = inodes(8);
    take_over(&after);
    // The worker could remove what is read through us, too, and the under store may have replaced it.
    let mut unleased = after.unleased();
    unleased.sort_unstable();
    assert_eq!(unleased, [Ino(1), Ino(2)]);
    assert_eq!(
        [1, 2, 3].map(|ino| after.is_open(Ino(ino))),
        [true, true, false]
    );
    let decide = |inherited: Option<Inherited<Number>>| async move {
        let passthrough = match inherited {
            Some(Inherited {
                file: Ino(1),
                backing: Some(Number(1)),
            }) => true,
            Some(Inherited { backing: None, .. }) => false,
            other => panic!("{other:?}"),
        };
        Ok::<_, ()>(inode(1, passthrough))
    };
    let resumed = |ino| {
        after
            .resume(Ino(ino), decide)
            .now_or_never()
            .unwrap()
            .unwrap()
    };
    assert!(resumed(2).unwrap().backing().is_none());
    assert!(resumed(3).is_none(), "it is not open");
    let again = after
        .open(Ino(1), decide, confirmed)
        .now_or_never()
        .unwrap()
        .unwrap();
    assert!(again.backing().is_some());
    for _ in 0..3 {
        assert!(after.get(Ino(1)).is_some());
        after.release(Ino(1));
    }
    assert_eq!(after.idle(), 1);
    after.release(Ino(2));
    assert!(after.get(Ino(2)).is_none());
}
