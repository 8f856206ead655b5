//! The leader's part in lock sessions (`docs/decisions/0046-lock-sessions.md`): it remembers when each was renewed,
//! expires the silent ones, and releases their rows once the store has what was written under them.

mod expiry;
mod renewals;

pub(crate) use expiry::Expiry;
pub(crate) use renewals::Renewals;
