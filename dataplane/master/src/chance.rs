//! Random numbers for ids that must differ from those of masters whose state is lost.

pub(crate) fn draw() -> u64 {
    // Each half has some fixed bits, in different places.
    let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
    high ^ low
}
