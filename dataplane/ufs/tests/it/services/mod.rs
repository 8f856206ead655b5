//! Changes to S3 and Azure, against servers that answer as the documentation of these services says.

mod azure;
mod gcs;
mod s3;
mod server;
