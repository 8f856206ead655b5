//! The access token of a hub.

use crate::error::{Error, Result};
use forebay_types::{Code, input};
use forebay_ufs_spec::hub::TOKEN;
use http::HeaderValue;

pub(super) enum Token {
    /// `None`: requests are anonymous.
    Fixed(Option<HeaderValue>),
    /// The file of `hf auth login`. The official client renews the token in it, so each request reads it.
    Saved(String),
}

impl Token {
    pub(super) fn fixed(token: Option<&str>) -> Result<Token> {
        bearer(token.unwrap_or_default()).map(Token::Fixed)
    }

    /// That of the environment, or else of `hf auth login`.
    pub(super) fn of_user(variable: impl Fn(&str) -> Option<String>) -> Result<Token> {
        let files = [
            ("HF_TOKEN_PATH", ""),
            ("HF_HOME", "/token"),
            ("XDG_CACHE_HOME", "/huggingface/token"),
            ("HOME", "/.cache/huggingface/token"),
        ];
        let path = files
            .iter()
            .find_map(|(name, rest)| Some(variable(name)? + rest));
        match (variable(TOKEN.name), path) {
            (None, Some(path)) => Ok(Token::Saved(path)),
            (token, _) => Token::fixed(token.as_deref()),
        }
    }

    /// The value of the header `Authorization`.
    pub(super) fn header(&self) -> Result<Option<HeaderValue>> {
        match self {
            Token::Fixed(header) => Ok(header.clone()),
            Token::Saved(path) => bearer(&String::from_utf8_lossy(
                &input::read(path).unwrap_or_default(),
            )),
        }
    }
}

fn bearer(token: &str) -> Result<Option<HeaderValue>> {
    let token = token.trim();
    if token.is_empty() {
        return Ok(None);
    }
    let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| {
        Error::new(
            Code::InvalidArgument,
            "HF_TOKEN has control characters: copy the token again",
        )
    })?;
    value.set_sensitive(true);
    Ok(Some(value))
}
