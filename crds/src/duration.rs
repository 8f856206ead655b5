//! Durations as users write them.

use crate::schema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use std::{borrow::Cow, fmt, str::FromStr};

/// A duration: whole numbers with units, as in `500ms`, `30s`, `5min`, `1h30m`, `14d`. Keeps the
/// text that the user wrote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Duration {
    text: String,
    length: std::time::Duration,
}

const EXAMPLES: &str = "500ms, 30s, 5m, 1h30m or 14d";
/// One number of at most eleven digits, or up to five digits for each unit, from the largest. The rule adds that it is not
/// zero.
const PATTERN: &str = "[1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?";
/// Characters.
const LONGEST: u32 = 40;

/// The rule for a duration.
pub(crate) fn rule() -> String {
    format!("self.matches('^({PATTERN})$') && self.matches('[1-9]')")
}

impl Duration {
    /// The duration as a number.
    pub fn length(&self) -> std::time::Duration {
        self.length
    }
}

impl FromStr for Duration {
    type Err = String;
    fn from_str(text: &str) -> Result<Duration, String> {
        let bad = || format!("invalid duration '{text}': use a value such as {EXAMPLES}");
        let length = forebay_types::duration::parse(text).filter(|length| length.as_millis() > 0);
        Ok(Duration {
            text: text.to_owned(),
            length: length.ok_or_else(bad)?,
        })
    }
}

impl TryFrom<String> for Duration {
    type Error = String;
    fn try_from(text: String) -> Result<Duration, String> {
        text.parse()
    }
}

impl From<Duration> for String {
    fn from(duration: Duration) -> String {
        duration.text
    }
}

impl fmt::Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl JsonSchema for Duration {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        schema::text(
            LONGEST,
            &rule(),
            &format!("must be a duration such as {EXAMPLES}"),
        )
    }
}

/// A [`Duration`] that may be zero.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Delay(Duration);

impl Delay {
    /// The delay as a number.
    pub fn length(&self) -> std::time::Duration {
        self.0.length
    }
}

impl TryFrom<String> for Delay {
    type Error = String;

    fn try_from(text: String) -> Result<Delay, String> {
        match forebay_types::duration::parse(&text) {
            Some(length) if length.is_zero() => Ok(Delay(Duration { text, length })),
            _ => text.parse().map(Delay),
        }
    }
}

impl JsonSchema for Delay {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Delay".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        schema::text(
            LONGEST,
            &format!("self != '' && self.matches('^({PATTERN})$')"),
            "must be a duration such as 0s, 30m, 24h or 90d",
        )
    }
}

/// How long cached metadata is used before it is compared with the under store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum SyncPolicy {
    /// For a minute, and longer in large directories that do not change.
    #[default]
    Auto,
    /// Until `forebay fs sync` is run.
    Never,
    /// Not at all: every access compares.
    Always,
    /// For this long.
    Interval(Duration),
}

impl TryFrom<String> for SyncPolicy {
    type Error = String;
    fn try_from(text: String) -> Result<SyncPolicy, String> {
        Ok(match text.as_str() {
            "auto" => SyncPolicy::Auto,
            "never" => SyncPolicy::Never,
            "always" => SyncPolicy::Always,
            _ => SyncPolicy::Interval(text.parse()?),
        })
    }
}

impl From<SyncPolicy> for String {
    fn from(policy: SyncPolicy) -> String {
        match policy {
            SyncPolicy::Auto => "auto".to_owned(),
            SyncPolicy::Never => "never".to_owned(),
            SyncPolicy::Always => "always".to_owned(),
            SyncPolicy::Interval(duration) => duration.text,
        }
    }
}

impl JsonSchema for SyncPolicy {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "SyncPolicy".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        schema::text(
            LONGEST,
            &format!("self in ['auto', 'never', 'always'] || {}", rule()),
            &format!("must be auto, never, always, or a duration such as {EXAMPLES}"),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_a_number_and_a_unit() {
        for (text, seconds) in [("30s", 30), ("5m", 300), ("1h", 3600), ("14d", 1_209_600)] {
            let duration: Duration = text.parse().unwrap();
            assert_eq!(duration.length().as_secs(), seconds);
            assert_eq!(String::from(duration), text);
        }
        assert_eq!(
            "99999999999d"
                .parse::<Duration>()
                .unwrap()
                .length()
                .as_secs()
                % 86_400,
            0
        );
        for text in ["", "5", "0s", "s", "-1s", "1mo"] {
            let error = text.parse::<Duration>().unwrap_err();
            assert!(error.contains("14d"), "{error}");
        }
    }

    #[test]
    fn sync_policies_read_back() {
        for text in ["never", "always", "60s"] {
            let policy = SyncPolicy::try_from(text.to_owned()).unwrap();
            assert_eq!(String::from(policy), text);
        }
        assert!(SyncPolicy::try_from("sometimes".to_owned()).is_err());
    }
}
