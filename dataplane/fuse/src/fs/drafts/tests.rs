use super::*;
use forebay_types::FileKind;

fn attr(ino: u64) -> Attr {
    Attr::new(Ino(ino), FileKind::File, 0)
}

#[test]
fn a_name_leads_to_a_claimed_number_until_its_last_writer_closes_the_file() {
    let drafts = Drafts::default();
    let name = |text: &'static str| Name::new(text).unwrap();
    let (a, b) = (name("a"), name("b"));
    let find = |name, file| {
        Some(
            drafts
                .lookup(Ino(1), name, Some(attr(file)), Instant::now())?
                .0,
        )
    };
    assert!(find(&a, 7).is_none());
    drafts.claim(Ino(7));
    assert!(find(&b, 8).is_none());
    let number = find(&a, 7).unwrap();
    assert!(is_draft(number));
    // Whatever the masters say now: they learn later what is written.
    assert_eq!(find(&a, 9), Some(number));
    let request = RequestId(1);
    let (place, _) = drafts.open(number, true, request).unwrap();
    assert_eq!(place, Some((Ino(1), a.clone())));
    assert!(drafts.open(number, false, request).is_some());
    drafts.close(number, true, request);
    // Those who read it keep what they have; others get what the masters know by now.
    assert!(find(&a, 7).is_none() && drafts.open(number, false, request).is_some());
    drafts.close(number, false, request);
    drafts.close(number, false, request);
    assert!(drafts.open(number, false, request).is_none());
    // A program may have looked the name up before.
    assert!(drafts.open(number, true, request).is_some());
    drafts.close(number, true, request);
    drafts.claim(Ino(7));
    assert_eq!(find(&a, 7), Some(number));
}

#[test]
fn a_claim_holds_for_a_lookup_that_waits_for_the_masters() {
    let (drafts, name) = (Drafts::default(), Name::new("a").unwrap());
    let now = Instant::now();
    let claimed = now.checked_sub(5 * CLAIMED).unwrap();
    drafts.claim(Ino(7));
    for entry in drafts.0.lock().files.values_mut() {
        entry.since = claimed;
    }
    let find = |asked| drafts.lookup(Ino(1), &name, Some(attr(7)), asked);
    assert!(find(claimed + CLAIMED / 2).is_some() && find(now).is_none());
}

#[test]
fn closed_files_are_forgotten() {
    let drafts = Drafts::default();
    let mut table = drafts.0.lock();
    let now = Instant::now();
    let mut close = |after| {
        let ino = table.add(Entry::new(Ino(7), Content::default()));
        table.linger(ino, now + after);
        (table.closed.len(), table.order.len())
    };
    assert_eq!(close(Duration::ZERO), (1, 1));
    assert_eq!(close(LINGERS), (2, 2));
    assert_eq!(close(2 * LINGERS), (2, 2));
}
