//! Shuffled epochs: each reads every file once, on a node chosen at random.

use super::{Part, Site};
use crate::benchmark::{Row, Scale, table::Unit};
use rand::{SeedableRng, rngs::StdRng, seq::SliceRandom};

pub(in crate::benchmark) fn run(scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    let count = scale.files / 5;
    let large = scale.large / 64;
    let small = |count| (count, scale.file_size);
    let mixed = [small(2 * count), (512, large / 16), (32, large)];
    let datasets: [(&str, &[Part]); 5] = [
        ("small", &[small(count)]),
        ("10 x small", &[small(10 * count)]),
        ("large", &[(512, large)]),
        ("few large", &[(128, large)]),
        ("mixed", &mixed),
    ];
    let mut rows = Vec::new();
    let mut guessed = 0.0_f64;
    for (fill, target, what) in [(2.0, 43.0, "twice"), (0.75, 95.0, "75 % of")] {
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
    rows.push(two_jobs(&mixed, say)?);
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

/// Both jobs run on all nodes. In a round, one of them reads two epochs, and the other one.
fn two_jobs(parts: &[Part], say: &dyn Fn(&str)) -> anyhow::Result<Row> {
    let what = "hits in rounds 2 and 3: mixed files, twice four caches, one job twice as fast";
    say(what);
    let mut site = Site::start(parts, 2.0)?;
    let dataset = site.objects.clone();
    let mut random = StdRng::seed_from_u64(1);
    let mut round = || {
        let [first, second, slow] = [(); 3].map(|()| {
            let mut epoch = dataset.clone();
            epoch.shuffle(&mut random);
            epoch
        });
        let fast = [first, second].concat();
        let turns = fast.chunks(2).zip(slow.chunks(1));
        let turns: Vec<_> = turns.map(|(fast, slow)| [fast, slow].concat()).collect();
        let share = |node| turns.iter().skip(node).step_by(Site::NODES).flatten();
        site.objects = (0..Site::NODES).flat_map(share).cloned().collect();
        site.read().map(|fetched| fetched / 3.0)
    };
    round()?;
    let hits = 100.0 - f64::midpoint(round()?, round()?);
    Ok(Row::least(
        "epochs, two jobs",
        what,
        Unit::Percent,
        hits,
        55.0,
    ))
}
