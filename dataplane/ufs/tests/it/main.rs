//! The under stores, against directories and against servers that run inside the tests.

mod conformance;
mod federation;
mod gcs;
mod s3_wire;
mod services;
