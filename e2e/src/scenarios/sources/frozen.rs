//! A frozen Dataset of a bucket with versions, whose master loses its volume.

use super::{await_status, await_workers, example};
use anyhow::ensure;
use forebay_testkit::kubernetes::Trial;

const NAME: &str = "frozen";
const DATASET: &str = "dataset/frozen";

pub(crate) fn run(trial: &Trial) -> anyhow::Result<String> {
    let (kubectl, bucket) = (&trial.kubectl, &trial.bucket);
    let (big, bytes) = trial.data(NAME, 20 << 20, 3)?;
    bucket.keep_versions(NAME)?;
    bucket.fill("/frozen/set/dir/f000", 7, 50_000)?;
    trial.cluster(NAME)?;
    let freeze = |name: &str| {
        kubectl.apply(&example(NAME, NAME)?.replace("frozen: v1", &format!("frozen: {name}")))?;
        await_status(
            trial,
            DATASET,
            "revisions[0].frozen['name','state']",
            &format!("{name} Frozen"),
        )?;
        trial.ready("default", NAME)?;
        await_status(
            trial,
            DATASET,
            "revisions[0].frozen['files','digest']",
            "4 ",
        )
    };
    let first = freeze("v1")?;
    await_workers(trial, NAME)?;
    bucket.fill("/frozen/set/big", 1, 1_000)?;
    bucket.delete("/frozen/set/dir/f000")?;
    bucket.fill("/frozen/set/new", 2, 1_000)?;
    let seen = trial.script(
        NAME,
        &trial.nodes[0],
        "sha256sum /data/big; find /data -type f | xargs cat | wc -c",
    )?;
    ensure!(seen == format!("{big}  /data/big\n{bytes}\n"), "{seen}");

    let (fetched, second) = (trial.fetched(NAME)?, freeze("v2")?);
    let (read, fetched) = (trial.read_all(NAME)?, trial.fetched(NAME)? - fetched);
    ensure!(
        first != second && (read, fetched) == (102_000, 2_000),
        "{second}: read {read}, fetched {fetched}"
    );

    trial.delete(
        "default",
        &["pvc/data-frozen-master-1", "pod/frozen-master-1"],
    )?;
    await_status(
        trial,
        DATASET,
        "conditions",
        "have lost the list that was frozen as v2",
    )?;
    await_status(
        trial,
        DATASET,
        "revisions[0].frozen['state','files','digest']",
        &format!("Lost {second}"),
    )?;
    ensure!(
        freeze("v3")? == second,
        "the same objects have another digest"
    );
    trial.delete("default", &[DATASET, "cachecluster/frozen"])?;
    Ok("replaced and deleted objects were read; the next list fetched only what had changed; its loss was reported".to_owned())
}
