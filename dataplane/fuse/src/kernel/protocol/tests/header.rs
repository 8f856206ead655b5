//! Evaluates C expressions with the system's `linux/fuse.h`, which must have version 7.31 or later.
//!
//! `recorded.txt` has the results of a newer header for all that came later, so nothing stays unchecked. To add one, set `CPATH`
//! to a directory with such a header, and copy the line from the failure.

use std::{fmt::Write as _, fs, process::Command};

const PROLOGUE: &str = r#"
#include <errno.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <linux/fuse.h>
#define SINCE(minor) (FUSE_KERNEL_MINOR_VERSION >= (minor))
#define PUT(...) put(&(__VA_ARGS__), sizeof(__VA_ARGS__))
static void put(const void *value, size_t size) {
    for (size_t at = 0; at < size; at++) printf("%d ", ((const unsigned char *)value)[at]);
}
int main(void) {
"#;

const ABSENT: &str = "absent";
/// The minor version that every supported header has.
const OLDEST: u32 = 31;
const RECORDED: &str = include_str!("recorded.txt");

/// Facts to verify with the header.
#[derive(Default)]
pub(crate) struct Checks(Vec<Check>);

struct Check {
    since: u32,
    /// For the preprocessor: whether the header has the names.
    condition: String,
    objects: Vec<String>,
    verify: Verify,
}

type Verify = Box<dyn FnOnce(&[u8]) -> Result<(), String>>;

impl Checks {
    /// Has `verify` look at the concatenated bytes of C `objects`. `since`: the minor version that has their names.
    pub(crate) fn verify(
        &mut self,
        since: u32,
        objects: &[&str],
        verify: impl FnOnce(&[u8]) -> Result<(), String> + 'static,
    ) {
        self.0.push(Check {
            since,
            condition: format!("SINCE({since})"),
            objects: objects.iter().map(ToString::to_string).collect(),
            verify: Box::new(verify),
        });
    }

    /// The objects have exactly the bytes `ours`.
    pub(crate) fn bytes(&mut self, since: u32, objects: &[&str], ours: &[u8]) {
        let ours = ours.to_vec();
        self.verify(since, objects, move |theirs| {
            let differ = || format!("the header gives {theirs:?}, and Forebay {ours:?}");
            (theirs == ours).then_some(()).ok_or_else(differ)
        });
    }

    pub(crate) fn number(&mut self, since: u32, expression: &str, ours: u64) {
        let object = format!("(uint64_t){{{expression}}}");
        self.bytes(since, &[&object], &ours.to_ne_bytes());
    }

    /// A macro. Some were added without a new version, so it may be missing before 7.41.
    pub(crate) fn constant(&mut self, name: &str, ours: u64) {
        self.number(41, name, ours);
        let condition = &mut self.0.last_mut().unwrap().condition;
        write!(condition, " || defined({name})").unwrap();
    }

    /// Fails with all differences.
    pub(crate) fn run(self) {
        let output = evaluate(&self.0);
        assert_eq!(output.lines().count(), self.0.len());
        let mut differences = Vec::new();
        for (check, line) in self.0.into_iter().zip(output.lines()) {
            let objects = check.objects.join(", ");
            let line = match result(check.since, &objects, line.trim()) {
                Ok(line) => line,
                Err(why) => {
                    differences.push(why);
                    continue;
                }
            };
            let bytes = line.split_whitespace().map(|byte| byte.parse().unwrap());
            if let Err(difference) = (check.verify)(&bytes.collect::<Vec<u8>>()) {
                differences.push(format!("{objects}: {difference}"));
            }
        }
        assert!(differences.is_empty(), "{}", differences.join("\n"));
    }
}

/// The bytes of `objects`: what the header has `evaluated` them to, or else the record.
fn result<'a>(since: u32, objects: &str, evaluated: &'a str) -> Result<&'a str, String> {
    let objects = objects.split_whitespace().collect::<Vec<_>>().join(" ");
    let of_objects = |line: &'static str| line.strip_prefix(&objects)?.strip_prefix(" => ");
    match (RECORDED.lines().find_map(of_objects), evaluated) {
        (Some(recorded), _) if [recorded, ABSENT].contains(&evaluated) => Ok(recorded),
        (_, ABSENT) => Err(format!(
            "neither linux/fuse.h nor recorded.txt has {objects}"
        )),
        _ if since <= OLDEST => Ok(evaluated),
        _ => Err(format!("recorded.txt needs: {objects} => {evaluated}")),
    }
}

/// One line for each check: its bytes in decimal, or [`ABSENT`].
fn evaluate(checks: &[Check]) -> String {
    let mut source = PROLOGUE.to_owned();
    for check in checks {
        writeln!(source, "#if {}", check.condition).unwrap();
        for object in &check.objects {
            writeln!(source, "PUT({object});").unwrap();
        }
        writeln!(source, "puts(\"\");\n#else\nputs(\"{ABSENT}\");\n#endif").unwrap();
    }
    let dir = tempfile::tempdir().unwrap();
    let [file, program] = ["checks.c", "checks"].map(|name| dir.path().join(name));
    fs::write(&file, source + "}\n").unwrap();
    output(Command::new("cc").arg(file).arg("-o").arg(&program));
    output(&mut Command::new(program))
}

fn output(command: &mut Command) -> String {
    let output = command.output().expect("this test needs a C compiler");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?} failed: {errors}");
    String::from_utf8(output.stdout).unwrap()
}
