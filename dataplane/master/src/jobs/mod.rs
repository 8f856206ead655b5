//! Jobs on request (load, free, pin, sync), warm-ups, and housekeeping.

pub(crate) mod dispatch;
pub(crate) mod free;
pub(crate) mod load;
pub(crate) mod location;
pub(crate) mod pin;
pub(crate) mod progress;
pub(crate) mod quota;
pub(crate) mod reap;
pub(crate) mod refresh;
pub(crate) mod volume;
pub(crate) mod walk;
pub(crate) mod warmup;
