//! Lists of paths, one on each line: the input of `fs load --files-from`, `fs ahead` and warm-ups.
//!
//! A line ends with LF, CR or both, and blank lines are skipped. Blanks around a path belong to it.

use crate::input;

/// Most bytes of a line: twice the longest path of Linux.
const MAX_LINE: usize = 8 << 10;

/// A line that shows that the text is no list of paths.
#[derive(Debug, thiserror::Error)]
#[error("line {number} of the list {why}")]
pub struct BadLine {
    number: u64,
    why: &'static str,
}

/// Splits a list that arrives in parts.
#[derive(Default)]
pub struct PathList {
    /// The start of the line that has not ended yet.
    partial: Vec<u8>,
    ended_lines: u64,
    /// The last byte was a CR, so an LF ends no further line.
    is_after_cr: bool,
}

impl PathList {
    /// Returns the paths whose lines end in this part of the text.
    pub fn push(&mut self, text: &[u8]) -> Result<Vec<Vec<u8>>, BadLine> {
        let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
        let mut paths = Vec::new();
        for part in text.split_inclusive(is_end) {
            if std::mem::replace(&mut self.is_after_cr, part.ends_with(b"\r")) && part == b"\n" {
                continue;
            }
            if part.contains(&0) {
                return Err(self.refuse("has a NUL byte: save it as UTF-8, one path per line"));
            }
            self.partial.extend_from_slice(part);
            let has_ended = self.partial.pop_if(|byte| is_end(byte)).is_some();
            if self.partial.len() > MAX_LINE {
                return Err(self.refuse("is longer than 8 KiB: give one path per line"));
            }
            if has_ended {
                paths.extend(self.end_line());
            }
        }
        Ok(paths)
    }

    /// Ends the current line, and returns its path. The last line of a text needs this call.
    pub fn end_line(&mut self) -> Option<Vec<u8>> {
        let mut line = std::mem::take(&mut self.partial);
        if self.ended_lines == 0 {
            line = input::decode(&line);
        }
        self.ended_lines += 1;
        (!line.trim_ascii().is_empty()).then_some(line)
    }

    fn refuse(&self, why: &'static str) -> BadLine {
        let number = self.ended_lines + 1;
        BadLine { number, why }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_line_end_works_wherever_the_text_is_cut() {
        let text = b"\xef\xbb\xbfa\r\n b \n\n  \r\nc\xe9\rd";
        for cut in 0..text.len() {
            let mut list = PathList::default();
            let mut paths = list.push(&text[..cut]).unwrap();
            paths.extend(list.push(&text[cut..]).unwrap());
            paths.extend(list.end_line());
            assert_eq!(paths, [&b"a"[..], b" b ", b"c\xe9", b"d"]);
            assert_eq!(list.ended_lines, 6);
        }
    }

    #[test]
    fn other_files_are_refused_with_the_line() {
        let refusal = |text: &[u8]| PathList::default().push(text).unwrap_err().to_string();
        assert!(refusal(b"\xff\xfea\0\n\0").starts_with("line 1 of the list has a NUL byte"));
        assert!(refusal(b"a\r\n\r\nb\0").starts_with("line 3 "));
        assert!(refusal(&[b'a'; MAX_LINE + 1]).contains("longer than 8 KiB"));
    }
}
