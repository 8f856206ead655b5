//! Rules for some files of a mount, and their text: `tmp/**|*.log:admit=false;**:larger_than=1GiB,ttl=7d`.
//!
//! Semicolons separate rules, bars patterns, and the last colon the patterns from the settings. A backslash takes the
//! meaning from the next character, as it does within a pattern.

use crate::{ByteSize, duration};
use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use std::{ffi::OsStr, fmt, os::unix::ffi::OsStrExt as _, str::FromStr, time::Duration};

pub const MAX_RULES: usize = 64;
/// Patterns of a rule.
pub const MAX_GLOBS: usize = 8;
/// Characters of a pattern.
pub const MAX_GLOB: usize = 256;

/// Files of a lower priority are evicted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Priority {
    Low,
    Normal,
    High,
}

/// What is fetched ahead of a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Prefetch {
    /// What its reads suggest.
    Auto,
    /// The whole file, while it is open.
    Whole,
    /// The whole file, once more than its header is read. Formats have it, and rules do not.
    AfterHeader,
}

const PRIORITIES: [(&str, Priority); 3] = [
    ("low", Priority::Low),
    ("normal", Priority::Normal),
    ("high", Priority::High),
];
const PREFETCHES: [(&str, Prefetch); 2] = [("auto", Prefetch::Auto), ("whole", Prefetch::Whole)];
const BOOLEANS: [(&str, bool); 2] = [("true", true), ("false", false)];

/// Settings that are absent have their defaults, whatever later rules say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    /// Globs; none: all files.
    pub include: Vec<String>,
    /// In bytes.
    pub larger_than: Option<u64>,
    pub admit: Option<bool>,
    pub priority: Option<Priority>,
    pub prefetch: Option<Prefetch>,
    pub ttl: Option<Duration>,
}

/// Rules, of which the first match applies.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    all: Vec<Rule>,
    globs: GlobSet,
    /// The rule of each glob.
    owners: Vec<usize>,
}

impl PartialEq for Rules {
    fn eq(&self, other: &Rules) -> bool {
        self.all == other.all
    }
}

impl Eq for Rules {}

impl Rules {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Rule> {
        self.all.iter()
    }

    /// The rule for the file whose path is `prefix` and `key`.
    pub(super) fn first(&self, prefix: &[u8], key: &[u8], size: u64) -> Option<&Rule> {
        if self.all.is_empty() {
            return None;
        }
        let path = [prefix, key].concat();
        let matches = self.globs.matches(OsStr::from_bytes(&path)).into_iter();
        let mut rules = matches.map(|glob| &self.all[self.owners[glob]]);
        rules.find(|rule| rule.larger_than.is_none_or(|limit| size > limit))
    }
}

impl FromStr for Rules {
    type Err = String;

    fn from_str(text: &str) -> Result<Rules, String> {
        let texts = split(text, ';');
        if texts.len() > MAX_RULES {
            return Err(format!("{} rules: use at most {MAX_RULES}", texts.len()));
        }
        let (mut rules, mut globs, mut owners) = (Vec::new(), GlobSetBuilder::new(), Vec::new());
        for (index, text) in texts.into_iter().enumerate() {
            let refuse = |why: String| format!("rule {}: {why}", index + 1);
            let rule: Rule = text.parse().map_err(refuse)?;
            for pattern in &rule.include {
                let glob = GlobBuilder::new(pattern).literal_separator(true).build();
                let shown = pattern.escape_debug();
                globs.add(glob.map_err(|e| refuse(format!("pattern '{shown}': {}", e.kind())))?);
                owners.push(index);
            }
            rules.push(rule);
        }
        let globs = globs.build();
        Ok(Rules {
            all: rules,
            globs: globs.map_err(|_| "the patterns are too complex: use fewer".to_owned())?,
            owners,
        })
    }
}

impl FromStr for Rule {
    type Err = String;

    fn from_str(text: &str) -> Result<Rule, String> {
        let Some((patterns, settings)) = text.rsplit_once(':') else {
            return Err("write PATTERN:SETTING=VALUE, as in tmp/**:admit=false".to_owned());
        };
        let patterns = split(patterns, '|');
        let patterns = patterns.iter().map(|glob| glob.trim_start_matches('/'));
        let mut rule = Rule {
            include: patterns.map(str::to_owned).collect(),
            ..Rule::default()
        };
        let is_bad = |glob: &String| !(1..=MAX_GLOB).contains(&characters(glob).count());
        if !(1..=MAX_GLOBS).contains(&rule.include.len()) || rule.include.iter().any(is_bad) {
            return Err(format!(
                "use 1 to {MAX_GLOBS} patterns of at most {MAX_GLOB} characters; ** matches all files"
            ));
        }
        for setting in split(settings, ',') {
            let (key, value) = setting.split_once('=').unwrap_or((setting, ""));
            let (key, value) = (key.trim(), value.trim());
            let set = rule.set(key, value);
            set.map_err(|why| format!("{}: {why}", key.escape_debug()))?;
        }
        if (rule.admit, rule.priority, rule.prefetch, rule.ttl) == (None, None, None, None) {
            return Err("it has no effect: set admit, priority, prefetch or ttl".to_owned());
        }
        Ok(rule)
    }
}

impl Rule {
    fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        match key {
            "larger_than" | "largerThan" => self.larger_than = Some(value.parse::<ByteSize>()?.0),
            "admit" => self.admit = Some(named(&BOOLEANS, value)?),
            "priority" => self.priority = Some(named(&PRIORITIES, value)?),
            "prefetch" => self.prefetch = Some(named(&PREFETCHES, value)?),
            "ttl" => {
                let ttl = duration::parse(value).filter(|ttl| ttl.as_millis() > 0);
                self.ttl = Some(ttl.ok_or("use a time such as 90s, 12h or 7d")?);
            }
            _ => return Err("unknown: use larger_than, admit, priority, prefetch or ttl".into()),
        }
        Ok(())
    }
}

/// With the semicolon that ends it.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escape = |glob: &String| {
            let mut text = String::new();
            for (_, c, is_escaped) in characters(glob) {
                if is_escaped || matches!(c, ';' | '|') {
                    text.push('\\');
                }
                text.push(c);
            }
            text
        };
        let mut globs: Vec<String> = self.include.iter().map(escape).collect();
        globs.extend(globs.is_empty().then(|| "**".to_owned()));
        let settings = [
            self.larger_than.map(|bytes| format!("larger_than={bytes}")),
            self.admit.map(|admit| format!("admit={admit}")),
            self.priority
                .map(|it| format!("priority={}", name(&PRIORITIES, &it))),
            self.prefetch
                .map(|it| format!("prefetch={}", name(&PREFETCHES, &it))),
            self.ttl.map(|ttl| format!("ttl={}", duration::spell(ttl))),
        ];
        let settings: Vec<String> = settings.into_iter().flatten().collect();
        write!(f, "{}:{};", globs.join("|"), settings.join(","))
    }
}

fn named<T: Copy>(values: &[(&str, T)], text: &str) -> Result<T, String> {
    let found = values
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(text));
    found.map(|(_, value)| *value).ok_or_else(|| {
        let names: Vec<&str> = values.iter().map(|(name, _)| *name).collect();
        format!("use one of {}", names.join(", "))
    })
}

fn name<T: PartialEq>(values: &[(&'static str, T)], value: &T) -> &'static str {
    let found = values.iter().find(|(_, known)| known == value);
    found.expect("every value has a name").0
}

/// The characters without the backslashes that escape them: offset, character, and whether it is escaped.
fn characters(text: &str) -> impl Iterator<Item = (usize, char, bool)> {
    let mut all = text.char_indices();
    std::iter::from_fn(move || match all.next()? {
        (at, '\\') => Some((at, all.next().map_or('\\', |(_, c)| c), true)),
        (at, c) => Some((at, c, false)),
    })
}

/// The parts between separators that are not escaped, trimmed and not empty.
fn split(text: &str, separator: char) -> Vec<&str> {
    let ends = characters(text).filter(|(_, c, is_escaped)| *c == separator && !is_escaped);
    let mut start = 0;
    let parts = ends.map(|(at, ..)| at).chain([text.len()]).map(|end| {
        let part = &text[start..end];
        start = end + 1;
        part.trim()
    });
    parts.filter(|part| !part.is_empty()).collect()
}
