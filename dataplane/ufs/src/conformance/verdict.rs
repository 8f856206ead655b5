//! How a check says that a store behaves wrongly.

use crate::error::{Error, Result};
use forebay_types::Code;
use std::fmt::Debug;

/// Characters of a value in a message.
const SHOWN: usize = 300;

fn shown(value: &impl Debug) -> String {
    format!("{value:?}").chars().take(SHOWN).collect()
}

/// Fails unless a promise holds.
pub(super) fn require(holds: bool, promise: &str) -> Result<()> {
    if holds {
        return Ok(());
    }
    Err(Error::new(
        Code::Corrupt,
        format!("expected that {promise}"),
    ))
}

/// Fails unless two values are equal, as promised.
pub(super) fn same<A: PartialEq<B> + Debug, B: Debug>(
    found: &A,
    expected: &B,
    promise: &str,
) -> Result<()> {
    if found == expected {
        return Ok(());
    }
    require(
        false,
        &format!("{promise}: found {}, not {}", shown(found), shown(expected)),
    )
}

/// Fails unless a call has failed with this code.
pub(super) fn fails<T>(result: Result<T>, code: Code, promise: &str) -> Result<()> {
    match result {
        Err(error) if error.code == code => Ok(()),
        Err(error) => Err(Error::caused(
            error.code,
            format!("expected that {promise}"),
            error,
        )),
        Ok(_) => require(false, promise),
    }
}
