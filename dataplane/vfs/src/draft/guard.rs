//! The only way to change a draft. The change is reported when it ends, however it ends.
//!
//! A [`Draft`] can only be read. What changes it is a method of [`Changing`], and what also needs its turn one of [`Turn`].

use super::{
    context::DraftId,
    file::{Draft, State},
    name_index::{Indexed, Locked, NameIndex},
};
use forebay_concurrency::waiting_for;
use std::{future::ready, ops::Deref, pin::pin, sync::Arc};
use tokio::sync::MutexGuard;

/// The state of a draft, which only [`Changing::edit`] can change.
pub(super) struct Guarded(Indexed<State>);

impl Guarded {
    pub(super) fn new(index: Arc<NameIndex>, id: DraftId, state: State) -> Guarded {
        Guarded(Indexed::new(index, id, state))
    }

    pub(super) fn lock(&self) -> impl Deref<Target = State> {
        self.0.lock()
    }
}

/// A change under way. If it is dropped before its [end](Guard::end), a task reports it.
#[must_use]
pub(crate) struct Guard {
    draft: Arc<Draft>,
    has_ended: bool,
}

impl Guard {
    pub(crate) fn changing(&self) -> Changing<'_> {
        Changing(&self.draft)
    }

    pub(crate) async fn end(mut self) {
        self.changing().report().await;
        self.has_ended = true;
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if !self.has_ended {
            let draft = self.draft.clone();
            let runtime = &self.draft.context.runtime;
            runtime.spawn(async move { Changing(&draft).report().await });
        }
    }
}

impl Draft {
    /// For a draft that has left its table, so that nobody has to learn of the change.
    pub(super) fn end(self: &Arc<Draft>) {
        Changing(self).bequeath();
    }

    pub(crate) fn guard(self: &Arc<Draft>) -> Guard {
        Guard {
            draft: self.clone(),
            has_ended: false,
        }
    }

    /// Makes a change, and reports it before the caller learns of it.
    pub(crate) async fn change<'a, F: Future>(
        self: &'a Arc<Draft>,
        act: impl FnOnce(Changing<'a>) -> F,
    ) -> F::Output {
        let guard = self.guard();
        let result = act(Changing(self)).await;
        guard.end().await;
        result
    }

    /// Makes a change that waits for nothing, and reports it before the caller learns of it.
    pub(crate) async fn update<'a, T>(
        self: &'a Arc<Draft>,
        act: impl FnOnce(Changing<'a>) -> T,
    ) -> T {
        self.change(|it| ready(act(it))).await
    }

    /// Makes a change in the draft's `Turn`, and reports it before the caller learns of it.
    pub(crate) async fn in_turn<'a, F: Future>(
        self: &'a Arc<Draft>,
        act: impl FnOnce(Turn<'a>) -> F,
    ) -> F::Output {
        self.change(|it| async move { act(it.turn().await).await })
            .await
    }
}

/// A draft while it is changed.
#[derive(Clone, Copy)]
pub(crate) struct Changing<'a>(&'a Arc<Draft>);

impl Deref for Changing<'_> {
    type Target = Arc<Draft>;

    fn deref(&self) -> &Arc<Draft> {
        self.0
    }
}

impl<'a> Changing<'a> {
    pub(super) fn edit(self) -> Locked<'a, State> {
        self.0.state.0.lock()
    }

    pub(crate) async fn turn(self) -> Turn<'a> {
        let turn = pin!(self.0.turn.lock());
        Turn {
            _alone: waiting_for("another call on the same file", turn).await,
            changing: self,
        }
    }

    fn try_turn(self) -> Option<Turn<'a>> {
        Some(Turn {
            _alone: self.0.turn.try_lock().ok()?,
            changing: self,
        })
    }

    /// Makes a change that calls the disk for so many `bytes`. It goes on when the caller gives up, so it has to include
    /// its change of the state.
    pub(super) async fn on_disk<T: Send + 'static>(
        self,
        bytes: usize,
        change: impl FnOnce(Changing<'_>) -> T + Send + 'static,
    ) -> T {
        let draft = self.0.clone();
        let disk = self.context.vfs.disk();
        disk.write(bytes, move || change(Changing(&draft))).await
    }

    /// Ends the draft if nobody needs it any more, and tells the front end. A change calls this by itself before a step that
    /// a successor of this process must know of.
    pub(super) async fn report(self) {
        debug_assert!(self.state.lock().is_consistent());
        if let Some(drafts) = self.context.drafts.upgrade() {
            drafts.end_if_unused(self.id);
        }
        if let Some(observer) = self.context.observer() {
            observer.changed(self.id).await;
        }
    }
}

/// A draft while it is changed, and while nobody else persists or copies it, or changes its name.
pub(crate) struct Turn<'a> {
    changing: Changing<'a>,
    _alone: MutexGuard<'a, ()>,
}

impl<'a> Deref for Turn<'a> {
    type Target = Changing<'a>;

    fn deref(&self) -> &Changing<'a> {
        &self.changing
    }
}

/// The turns of several drafts.
pub(crate) struct Turns<'a>(Vec<Turn<'a>>);

impl<'a> Turns<'a> {
    /// That of one of the drafts, if the caller has it.
    pub(crate) fn of(&self, draft: Option<&Arc<Draft>>) -> Option<&Turn<'a>> {
        let draft = draft?;
        let turn = self.0.iter().find(|turn| Arc::ptr_eq(turn, draft));
        debug_assert!(turn.is_some(), "the turn of the draft was not taken");
        turn
    }

    pub(crate) fn all(&self) -> &[Turn<'a>] {
        &self.0
    }
}

/// As [`Draft::in_turn`] for several drafts, which are reported in their order.
pub(crate) async fn in_turns<'a, F: Future>(
    mut drafts: Vec<&'a Arc<Draft>>,
    act: impl FnOnce(Turns<'a>) -> F,
) -> F::Output {
    let guards: Vec<_> = drafts.iter().map(|draft| draft.guard()).collect();
    drafts.sort_by_key(|draft| Arc::as_ptr(draft));
    drafts.dedup_by_key(|draft| Arc::as_ptr(draft));
    let result = act(take_all(&drafts).await).await;
    for guard in guards {
        guard.end().await;
    }
    result
}

/// Has no turn while it waits for one: the upload of a marker keeps its turn until other drafts have had theirs.
async fn take_all<'a>(drafts: &[&'a Arc<Draft>]) -> Turns<'a> {
    let mut awaited: Option<Turn<'a>> = None;
    loop {
        let turns = drafts.iter().map(|draft| {
            let own = awaited.take_if(|turn| Arc::ptr_eq(turn, draft));
            own.or_else(|| Changing(draft).try_turn()).ok_or(draft)
        });
        match turns.collect() {
            Ok(turns) => return Turns(turns),
            Err(busy) => {
                drop(awaited.take());
                awaited = Some(Changing(busy).turn().await);
            }
        }
    }
}
