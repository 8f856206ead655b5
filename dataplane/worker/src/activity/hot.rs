//! The most opened files, in constant memory (Space-Saving: Metwally, Agrawal and El Abbadi, ICDT 2005). Pure.

use forebay_types::Ino;

const KEPT: usize = 64;

#[derive(Default)]
pub(super) struct HotFiles(Vec<Slot>);

struct Slot {
    ino: Ino,
    count: u64,
    /// The part of `count` that other files have left in the slot.
    inherited: u64,
}

impl HotFiles {
    pub(super) fn count(&mut self, ino: Ino) {
        if let Some(slot) = self.0.iter_mut().find(|slot| slot.ino == ino) {
            slot.count += 1;
        } else if self.0.len() < KEPT {
            self.0.push(Slot {
                ino,
                count: 1,
                inherited: 0,
            });
        } else if let Some(slot) = self.0.iter_mut().min_by_key(|slot| slot.count) {
            *slot = Slot {
                ino,
                count: slot.count + 1,
                inherited: slot.count,
            };
        }
    }

    /// Each file with the opens that it has had at least.
    pub(super) fn opens(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0
            .iter()
            .map(|slot| (slot.ino.0, slot.count - slot.inherited))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_file_outlasts_a_scan_and_no_count_is_too_high() {
        let mut hot = HotFiles::default();
        for n in 1..=10_000 {
            hot.count(Ino(if n % 20 == 0 { 0 } else { n }));
        }
        assert_eq!(hot.opens().count(), KEPT);
        assert_eq!(
            hot.opens()
                .filter(|(_, opens)| *opens > 1)
                .collect::<Vec<_>>(),
            [(0, 500)]
        );
    }
}
