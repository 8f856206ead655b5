//! Gives dependencies the same features in every build of this workspace.
//!
//! Cargo compiles a dependency again for each set of features, and takes that set from the packages
//! on the command line. `make t` names this package beside the one that it tests, and `--workspace`
//! includes it. Nothing links it. `scripts/check-build` reports what its manifest lacks.
