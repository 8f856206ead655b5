//! The Hadoop Distributed File System.

use crate::{
    DefaultValue, StoreOption, ValueType,
    option::{
        CONNECTIONS, IDLE_TIMEOUT, LIST_PARALLEL, NETWORKS, REQUEST_TIMEOUT, RETRY_BUDGET,
        SYNC_TIMEOUT, with_mount_options,
    },
    store::{Authority, Capabilities, StoreSpec},
};
use std::sync::LazyLock;

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "hdfs",
    name: "HDFS",
    uri: "hdfs://namenode:8020/directory",
    authority: Some(Authority {
        noun: "host",
        punctuation: ".,_:-",
    }),
    options: LazyLock::new(|| {
        with_mount_options(
            "hdfs",
            &[
                StoreOption::new(
                    "user",
                    ValueType::Text,
                    DefaultValue::Described("`HADOOP_USER_NAME`, else the user of the process"),
                    "User name that is sent to HDFS",
                ),
                NETWORKS,
                REQUEST_TIMEOUT,
                SYNC_TIMEOUT,
                IDLE_TIMEOUT,
                CONNECTIONS,
                LIST_PARALLEL,
                RETRY_BUDGET,
            ],
        )
    }),
    credentials: &[],
    federation: None,
    capabilities: Capabilities {
        datasets: true,
        any_key: false,
    },
    example: "hdfs://namenode1:8020,namenode2:8020/directory",
};
