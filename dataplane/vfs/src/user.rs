//! The user on whose behalf a call runs, for the audit log.

tokio::task_local! {
    static USER: Option<u32>;
}

/// Makes a call on behalf of a user. A file that it opens for writing is published in that user's name.
pub fn as_user<F: Future>(user: Option<u32>, call: F) -> impl Future<Output = F::Output> {
    USER.scope(user, call)
}

pub(crate) fn user() -> Option<u32> {
    USER.try_get().ok().flatten()
}
