//! The decisions of a writer that uploads a file and then publishes it (`docs/internals/writing.md`). Pure.

use forebay_types::{Code, Fingerprint};

/// Uploads of one content.
const UPLOADS: u32 = 4;

/// Counts the uploads of a commit.
#[derive(Debug, Default)]
pub struct Uploads(u32);

impl Uploads {
    /// Whether to upload again, with the same condition, after the leader has refused a publication with this code.
    pub fn repeats(&mut self, refusal: Code) -> bool {
        self.0 += 1;
        is_erased(refusal) && self.0 < UPLOADS
    }
}

/// Whether the refusal of a publication says that the store no longer has the upload.
pub fn is_erased(refusal: Code) -> bool {
    refusal == Code::Unconfirmed
}

/// In a mount with two stores, after an upload in place of `replaces` has found the version `now`: the condition of another
/// attempt, if a move may explain that. `moved`: the source and the copy of the last move of the key.
pub fn after_move(
    replaces: &Fingerprint,
    now: Fingerprint,
    moved: Option<[Fingerprint; 2]>,
) -> Fingerprint {
    let is_copy = moved.is_some_and(|both| both.contains(replaces) && both.contains(&now));
    // If the copy has arrived during the upload and is not recorded yet, the union compares the two.
    if is_copy { now } else { replaces.clone() }
}
