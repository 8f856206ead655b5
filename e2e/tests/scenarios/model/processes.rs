//! The processes that make the calls of a random program in one directory.

use crate::node::program::Program;
use std::{path::Path, time::Duration};

/// No call takes this long.
const HANG: Duration = Duration::from_secs(40);

/// The process that makes the calls by path. It keeps no descriptor, so each `close` of it saves a file.
pub(crate) const BY_PATH: usize = 2;

/// What a call has returned, or the name of its errno.
pub(crate) type Outcome = Result<String, String>;

pub(crate) struct Processes([Program; 3]);

impl Processes {
    pub(crate) fn start(at: &Path) -> Processes {
        let calls = serde_json::to_string(include_str!("calls.py")).unwrap();
        let mut programs = [(); 3].map(|()| Program::start(at));
        for program in &mut programs {
            program.run(&format!("exec({calls})"));
        }
        Processes(programs)
    }

    /// Evaluates an expression with the functions of `calls.py`.
    pub(crate) fn call(&mut self, process: usize, expression: &str) -> Outcome {
        let program = &mut self.0[process];
        program.send(&format!("print('=', {expression}, sep='')"));
        let answer = program.answer_within(HANG).ok_or("no answer")?;
        let value = answer.strip_prefix('=').ok_or(&*answer)?;
        assert_eq!(program.answer().as_deref(), Some("ok"));
        Ok(value.to_owned())
    }
}
