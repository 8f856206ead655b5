//! A reference model of a directory in the tree and in its under store. Clients change the store first and the tree
//! later, other programs change only the store, and listings arrive long after they have read it.

use crate::{
    support::*,
    writing::{content, listing_of, publish, rename, writable},
};
use forebay_meta::{Command, Reply};
use forebay_types::{FileKind, Ino, Op};
use proptest::prelude::*;

const NAMES: [&str; 3] = ["a", "b", "c"];
const CLIENTS: usize = 3;

#[derive(Clone, Copy, Debug)]
enum Change {
    Write(usize),
    Remove(usize),
    /// To the next name.
    Rename(usize),
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// A client commits its change, or makes this one in the store.
    Client(usize, Change),
    /// Another program writes an object, or deletes it.
    Outside(usize, bool),
    /// The listing starts, reads its next name, or is applied.
    Listing,
    Forget,
}

/// A change that the store has, and the tree does not.
struct Unfinished {
    command: Command,
    /// Its names, with the versions that it has given them.
    versions: Vec<(usize, usize)>,
}

struct Model {
    world: World,
    /// All versions of each object, oldest first; `None`: it was absent.
    store: [Vec<Option<String>>; NAMES.len()],
    /// By name, the last version that a client has made and has had acknowledged.
    acknowledged: [usize; NAMES.len()],
    clients: [Option<Unfinished>; CLIENTS],
    /// The index at which it started, and what it has read.
    listing: Option<(u64, Vec<Option<String>>)>,
    /// Contents so far; each has a length of its own.
    contents: usize,
}

impl Model {
    fn new() -> Model {
        let mut world = writable();
        listing_of(world.index, &mut world, &[]);
        Model {
            world,
            store: NAMES.map(|_| vec![None]),
            acknowledged: [0; NAMES.len()],
            clients: [const { None }; CLIENTS],
            listing: None,
            contents: 0,
        }
    }

    fn stored(&self, key: usize) -> Option<String> {
        self.store[key].last().unwrap().clone()
    }

    fn shown(&self, key: usize) -> Option<String> {
        let file = self.world.find(NAMES[key])?;
        assert_eq!(file.kind, FileKind::File);
        Some("x".repeat(file.size as usize))
    }

    fn new_content(&mut self) -> String {
        self.contents += 1;
        "x".repeat(self.contents)
    }

    /// Changes the store, unless a client is busy with one of the names, or the store refuses the condition that it has
    /// what the tree shows.
    fn start(&mut self, change: Change) -> Option<Unfinished> {
        let (command, changed) = match change {
            Change::Write(key) => {
                let new = self.new_content();
                (publish(Ino::ROOT, NAMES[key], &new), vec![(key, Some(new))])
            }
            Change::Remove(key) => {
                self.shown(key)?;
                let (parent, name) = (Ino::ROOT, name(NAMES[key]));
                let (op, moved) = (Op::Remove { parent, name }, None);
                (Command::Made { op, moved }, vec![(key, None)])
            }
            Change::Rename(from) => {
                let (to, text) = ((from + 1) % NAMES.len(), self.shown(from)?);
                let op = rename(NAMES[from], NAMES[to]);
                let moved = Some((self.world.ino(NAMES[from]), content(&text)));
                (
                    Command::Made { op, moved },
                    vec![(from, None), (to, Some(text))],
                )
            }
        };
        let busy: Vec<_> = self
            .clients
            .iter()
            .flatten()
            .flat_map(|client| &client.versions)
            .collect();
        let is_free = |key| {
            busy.iter().all(|(other, _)| *other != key) && self.shown(key) == self.stored(key)
        };
        if !changed.iter().all(|(key, _)| is_free(*key)) {
            return None;
        }
        let versions = changed.into_iter().map(|(key, text)| {
            self.store[key].push(text);
            (key, self.store[key].len() - 1)
        });
        let versions = versions.collect();
        Some(Unfinished { command, versions })
    }

    fn commit(&mut self, Unfinished { command, versions }: Unfinished) {
        let reply = self.world.apply(command).reply;
        assert!(!matches!(reply, Reply::Refused { .. }), "{reply:?}");
        for (key, version) in versions {
            self.acknowledged[key] = version;
        }
    }

    fn advance_listing(&mut self) {
        match self.listing.take() {
            None => self.listing = Some((self.world.index, Vec::new())),
            Some((index, mut read)) if read.len() < NAMES.len() => {
                read.push(self.stored(read.len()));
                self.listing = Some((index, read));
            }
            Some((index, read)) => {
                let entries = NAMES.iter().zip(read);
                let entries = entries.filter_map(|(name, text)| Some(file(name, &text?)));
                listing_of(index, &mut self.world, &entries.collect::<Vec<_>>());
            }
        }
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Client(client, change) => match self.clients[client].take() {
                Some(unfinished) => self.commit(unfinished),
                None => self.clients[client] = self.start(change),
            },
            Step::Outside(key, writes) => {
                let text = writes.then(|| self.new_content());
                self.store[key].push(text);
            }
            Step::Listing => self.advance_listing(),
            Step::Forget => {
                let index = self
                    .listing
                    .as_ref()
                    .map_or(self.world.index, |(index, _)| *index);
                self.world.apply(Command::ForgetChanges { index });
            }
        }
        for (key, name) in NAMES.iter().enumerate() {
            let (shown, allowed) = (self.shown(key), &self.store[key][self.acknowledged[key]..]);
            assert!(
                allowed.contains(&shown),
                "{name} is {shown:?}, not one of {allowed:?}"
            );
        }
    }

    /// Finishes what is under way, and lists once more.
    fn rest(&mut self) {
        for unfinished in std::mem::take(&mut self.clients).into_iter().flatten() {
            self.commit(unfinished);
        }
        for _ in 0..2 {
            self.take(Step::Listing);
            while self.listing.is_some() {
                self.take(Step::Listing);
            }
        }
    }
}

fn any_step() -> impl Strategy<Value = Step> {
    let key = || 0..NAMES.len();
    let change = prop_oneof![
        2 => key().prop_map(Change::Write),
        1 => key().prop_map(Change::Remove),
        1 => key().prop_map(Change::Rename),
    ];
    prop_oneof![
        8 => (0..CLIENTS, change).prop_map(|(client, change)| Step::Client(client, change)),
        1 => (key(), any::<bool>()).prop_map(|(key, writes)| Step::Outside(key, writes)),
        8 => Just(Step::Listing),
        1 => Just(Step::Forget),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_listing_undoes_a_change_and_at_rest_the_tree_equals_the_store(
        steps in prop::collection::vec(any_step(), 1..120),
    ) {
        let mut model = Model::new();
        for step in steps {
            model.take(step);
        }
        model.rest();
        for key in 0..NAMES.len() {
            prop_assert_eq!(model.shown(key), model.stored(key));
        }
    }
}
