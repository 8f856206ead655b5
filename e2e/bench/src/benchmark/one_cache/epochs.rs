//! Shuffled epochs: each reads every file once, on a node chosen at random.

use super::{Part, Site};
use crate::benchmark::{Row, Scale, table::Unit};
use rand::{SeedableRng, rngs::StdRng, seq::SliceRandom};

pub(in crate::benchmark) fn run(scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    let (count, large) = (scale.files / 5, scale.large / 64);
    let small = |count| (count, scale.file_size);
    let datasets: [(&str, &[Part]); 5] = [
        ("small", &[small(count)]),
        ("10 x small", &[small(10 * count)]),
        ("large", &[(512, large)]),
        ("few large", &[(128, large)]),
        ("mixed", &[small(2 * count), (512, large / 16), (32, large)]),
    ];
    let (mut rows, mut guessed) = (Vec::new(), 0.0_f64);
    for (fill, target, what) in [(2.0, 40.0, "twice"), (0.75, 95.0, "75 % of")] {
        for (name, parts) in datasets {
            let files: u64 = parts.iter().map(|(count, _)| count).sum();
            let what = format!("hits in epochs 2 and 3: {files} files, {what} four caches");
            say(&what);
            let mut site = Site::start(parts, fill)?;
            let mut epoch = |seed| {
                site.objects.shuffle(&mut StdRng::seed_from_u64(seed));
                site.read()
            };
            guessed = guessed.max(epoch(1)? - 100.0);
            let hits = 100.0 - f64::midpoint(epoch(2)?, epoch(3)?);
            let row = Row::least(
                &format!("epochs, {name}"),
                &what,
                Unit::Percent,
                hits,
                target,
            );
            rows.push(row);
        }
    }
    let what = "fetched beyond the dataset in a first epoch, worst of these";
    rows.push(Row::bound(
        "wrong guesses",
        what,
        Unit::Percent,
        guessed,
        1.0,
    ));
    Ok(rows)
}
