//! The audit log: who did what to whose data. Its lines are in the log of the process, with the target
//! `audit`, whatever `FOREBAY_LOG` says.

use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashMap},
    fmt::Display,
    sync::Arc,
    time::Duration,
};

/// Changes of files in one volume get at most this many lines …
const MAX_LINES: usize = 1_000;
/// … in this time.
const PERIOD: Duration = Duration::from_secs(10);

/// An action that has begun. It is written down when its outcome is known, or when the caller has left before. The default
/// entry writes nothing.
#[derive(Debug, Default)]
pub struct Entry {
    who: String,
    action: &'static str,
    object: String,
    open: bool,
}

impl Entry {
    /// Begins an entry: `who` performs `action`, such as `mount`, on `object`. Must not contain secrets.
    pub fn new(who: impl Display, action: &'static str, object: impl Display) -> Entry {
        Entry {
            who: who.to_string(),
            action,
            object: object.to_string(),
            open: true,
        }
    }

    /// Writes it down with its outcome.
    pub fn close<T, E: Display>(mut self, outcome: &Result<T, E>) {
        if !std::mem::take(&mut self.open) {
            return;
        }
        match outcome {
            Ok(_) => self.write("done", None),
            Err(why) => self.write("failed", Some(&why.to_string())),
        }
    }

    fn write(&self, outcome: &'static str, why: Option<&str>) {
        let Entry {
            who,
            action,
            object,
            ..
        } = self;
        tracing::info!(target: "audit", who, action, object, outcome, why);
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        if self.open {
            let why = "the caller did not wait: it may have been done";
            self.write("unknown", Some(why));
        }
    }
}

/// Bounds the lines about files. Each volume has its own bound, so that one tenant cannot hide the changes of another.
#[derive(Clone, Debug, Default)]
pub struct FileChanges(Arc<Mutex<HashMap<String, Period>>>);

#[derive(Debug, Default)]
struct Period {
    lines: usize,
    /// The changes without a line, by who has made them and their action.
    dropped: BTreeMap<(String, &'static str), u64>,
}

impl FileChanges {
    /// Begins the entry of a change below `volume`, the directory of a volume. Beyond the bound, it only counts the change.
    pub fn begin(
        &self,
        volume: &str,
        who: String,
        action: &'static str,
        object: impl Display,
    ) -> Entry {
        let mut periods = self.0.lock();
        let period = periods.entry(volume.to_owned()).or_default();
        if period.lines == MAX_LINES {
            *period.dropped.entry((who, action)).or_default() += 1;
            return Entry::default();
        }
        period.lines += 1;
        if period.lines == 1 {
            let changes = self.clone();
            let volume = volume.to_owned();
            tokio::spawn(async move {
                tokio::time::sleep(PERIOD).await;
                changes.end_period(&volume);
            });
        }
        Entry::new(who, action, object)
    }

    fn end_period(&self, volume: &str) {
        let period = self.0.lock().remove(volume).unwrap_or_default();
        for ((who, action), dropped) in period.dropped {
            tracing::info!(target: "audit", who, action, object = volume, dropped);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;
    use tracing_subscriber::fmt;

    #[derive(Clone, Default)]
    struct Log(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Log {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn logged(actions: impl FnOnce()) -> String {
        let log = Log::default();
        let writer = log.clone();
        let subscriber = fmt().with_ansi(false).with_writer(move || writer.clone());
        tracing::subscriber::with_default(subscriber.finish(), actions);
        String::from_utf8(log.0.lock().clone()).unwrap()
    }

    #[tokio::test]
    async fn changes_beyond_the_bound_of_their_volume_are_counted() {
        let changes = FileChanges::default();
        let delete = |volume: &str| {
            let entry = changes.begin(volume, "n1".to_owned(), "delete", format!("{volume}/file"));
            entry.close(&Ok::<(), String>(()));
        };
        let text = logged(|| {
            for _ in 0..MAX_LINES + 7 {
                delete("/a");
            }
            delete("/b");
            changes.end_period("/a");
            delete("/a");
        });
        let last: Vec<&str> = text.lines().skip(MAX_LINES).collect();
        let expected = [
            r#"object="/b/file""#,
            r#"who="n1" action="delete" object="/a" dropped=7"#,
            r#"object="/a/file""#,
        ];
        assert_eq!(last.len(), expected.len(), "{last:?}");
        for (line, part) in last.iter().zip(expected) {
            assert!(line.contains(part), "{line}");
        }
    }

    #[test]
    fn every_action_leaves_a_line_whatever_becomes_of_it() {
        let text = logged(|| {
            Entry::new("a", "mount", "/x").close(&Ok::<(), String>(()));
            Entry::new("b", "mount", "/y").close(&Err::<(), _>("full"));
            drop(Entry::new("c", "unmount", "/z"));
        });
        let lines: Vec<&str> = text.lines().collect();
        let expected = [
            ["who=\"a\"", "outcome=\"done\""],
            ["who=\"b\"", "why=\"full\""],
            ["who=\"c\"", "outcome=\"unknown\""],
        ];
        assert_eq!(lines.len(), expected.len(), "{text}");
        for (line, parts) in lines.iter().zip(expected) {
            let all = parts.iter().all(|part| line.contains(part));
            assert!(all && line.contains("audit"), "{line}");
        }
    }
}
