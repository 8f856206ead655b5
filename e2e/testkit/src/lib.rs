//! What tests, benchmarks and the demo run Forebay with: processes, nodes, S3 servers, disks and Kubernetes clusters.

pub mod cache_nodes;
pub mod daemon;
pub mod disk;
pub mod hdfs;
pub mod history;
pub mod http;
pub mod hub;
pub mod interrupt;
pub mod kubernetes;
pub mod link;
pub mod node;
pub mod playground;
pub mod port;
pub mod proc;
pub mod process;
pub mod report;
pub mod s3;
pub mod seeds;
pub mod tls_cluster;
mod wait;
