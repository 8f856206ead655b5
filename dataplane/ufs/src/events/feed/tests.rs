use super::*;
use crate::{LocalStore, events::EventKind, memory::MemStore};
use std::{fs, time::SystemTime};

fn event(key: impl AsRef<[u8]>) -> Event {
    Event {
        key: key.as_ref().to_vec().into(),
        kind: EventKind::written("\"e\""),
    }
}

/// Polls until the feed would wait, without waiting first.
async fn turn(feed: &Feed, store: &dyn UnderStore) -> Delivery {
    let (mut all, now) = (Delivery::default(), Instant::now());
    let mut cursor = feed.cursor.lock().await;
    (cursor.poll_at, cursor.write_at) = (now, now);
    drop(cursor);
    while feed.cursor.lock().await.poll_at <= Instant::now() {
        let delivery = feed.poll(store).await.unwrap();
        all.events.extend(delivery.events);
        all.has_gap |= delivery.has_gap;
        all.malformed += delivery.malformed;
        all.fault = delivery.fault;
    }
    all
}

/// A writer, and a reader that has read the writer's first batch.
async fn pair(store: &dyn UnderStore) -> (Feed, Feed) {
    let (writer, reader) = (Feed::new("f", true), Feed::new("f", false));
    turn(&reader, store).await;
    turn(&writer, store).await;
    assert!(
        turn(&reader, store).await.has_gap,
        "a new writer announces a gap"
    );
    (writer, reader)
}

#[tokio::test]
async fn thirty_racing_writers_get_each_change_of_the_others_once() {
    let root = tempfile::tempdir().unwrap();
    let store = &LocalStore::new(root.path());
    let feeds: Vec<_> = (0..30).map(|_| Feed::new("f", true)).collect();
    for (own, feed) in (200..).zip(&feeds) {
        feed.announce(event([own]));
    }
    let first = join_all(feeds.iter().map(|feed| turn(feed, store))).await;
    for ((own, feed), mut seen) in (200..).zip(&feeds).zip(first) {
        seen.events.extend(turn(feed, store).await.events);
        seen.events.sort();
        let others = (200..230)
            .filter(|other| *other != own)
            .map(|other| event([other]));
        assert_eq!(seen.events, others.collect::<Vec<_>>());
    }
    assert_eq!(fs::read_dir(root.path().join("f")).unwrap().count(), 30);
}

#[tokio::test]
async fn a_change_outlasts_a_failed_write() {
    let root = tempfile::tempdir().unwrap();
    let store = &LocalStore::new(root.path());
    let (writer, reader) = pair(store).await;
    writer.announce(event("a"));
    let obstacle = root
        .path()
        .join(String::from_utf8(key_of("f/", 2)).unwrap());
    fs::create_dir(&obstacle).unwrap();
    assert!(turn(&writer, store).await.fault.is_some());
    fs::remove_dir(obstacle).unwrap();
    writer.flush(store).await.unwrap();
    assert_eq!(turn(&reader, store).await.events, [event("a")]);
}

#[tokio::test]
async fn damaged_and_overfull_batches_are_gaps() {
    let store = &MemStore::new();
    let (writer, reader) = pair(store).await;
    for (number, content) in [
        (2, vec![]),
        (3, b"{".to_vec()),
        (4, vec![b' '; MAX_BYTES + 1]),
    ] {
        store.put(key_of("f/", number), content);
        let seen = turn(&reader, store).await;
        assert_eq!((seen.has_gap, seen.malformed), (true, 1));
    }
    (0..30_000).for_each(|number| writer.announce(event(number.to_string())));
    turn(&writer, store).await;
    let seen = turn(&reader, store).await;
    assert_eq!((seen.has_gap, seen.malformed), (true, 0));
}

#[tokio::test]
async fn a_reader_finds_the_end_again_after_batches_were_deleted() {
    let store = &MemStore::new();
    let (writer, reader) = pair(store).await;
    for number in [1, 2] {
        writer.announce(event("unread"));
        turn(&writer, store).await;
        store.delete(key_of("f/", number));
    }
    reader.cursor.lock().await.check_at = Instant::now();
    assert!(turn(&reader, store).await.has_gap);
    writer.announce(event("a"));
    turn(&writer, store).await;
    assert_eq!(turn(&reader, store).await.events, [event("a")]);
}

#[tokio::test]
async fn only_writers_delete_old_batches() {
    let root = tempfile::tempdir().unwrap();
    let store = &LocalStore::new(root.path());
    fs::create_dir(root.path().join("f")).unwrap();
    let paths = [key_of("f/", 1), key_of("f/", 2), b"f/notes".to_vec()];
    let paths = paths.map(|key| root.path().join(String::from_utf8(key).unwrap()));
    for path in &paths {
        fs::File::create(path)
            .unwrap()
            .set_modified(SystemTime::UNIX_EPOCH)
            .unwrap();
    }
    for is_writable in [false, true] {
        turn(&Feed::new("f", is_writable), store).await;
        assert_eq!(
            paths.each_ref().map(|path| path.exists()),
            [!is_writable, true, true]
        );
    }
}
