//! Names as text for pages.

/// As in a terminal. A browser also obeys the characters that reverse text, with which `exe.jpg` can be spelled `gpj.exe`.
pub(crate) fn shown(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for c in forebay_types::text::shown(bytes).chars() {
        match c {
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => text.extend(c.escape_unicode()),
            _ => text.push(c),
        }
    }
    text
}
