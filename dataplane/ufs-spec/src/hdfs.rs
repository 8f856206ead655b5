//! The Hadoop Distributed File System.

use crate::{
    events::EVENTS,
    moving,
    option::{
        CONNECTIONS, COPIES, DIR_MODE, DefaultValue, FILE_MODE, GID, IDLE_TIMEOUT, ISOLATED, LINKS,
        LIST_PARALLEL, LIVE, LOCKS, NETWORKS, QUOTA, REQUEST_TIMEOUT, RETRIES, RETRY_BUDGET,
        SYMLINKS, SYNC_REQUESTS, SYNC_TIMEOUT, StoreOption, UID, ValueType, WRITE, cache,
    },
    store::{Authority, Capabilities, StoreSpec},
};
use forebay_types::Level;

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "hdfs",
    name: "HDFS",
    uri: "hdfs://namenode:8020/directory",
    authority: Some(Authority {
        noun: "host",
        punctuation: ".,_:-",
    }),
    options: &[
        StoreOption::new(
            "user",
            ValueType::Text,
            DefaultValue::Described("`HADOOP_USER_NAME`, else the user of the process"),
            "User name that is sent to HDFS",
        ),
        WRITE.since(Level::V0_3),
        COPIES.since(Level::V0_3),
        LOCKS,
        LIVE,
        LINKS,
        SYMLINKS,
        QUOTA.since(Level::V0_3),
        FILE_MODE,
        DIR_MODE,
        UID,
        GID,
        ISOLATED,
        NETWORKS,
        REQUEST_TIMEOUT,
        SYNC_REQUESTS,
        SYNC_TIMEOUT,
        IDLE_TIMEOUT,
        CONNECTIONS,
        LIST_PARALLEL,
        RETRIES,
        RETRY_BUDGET,
        EVENTS,
        moving::SECONDARY,
        moving::TO,
        moving::OLDER_THAN,
        moving::INCLUDE,
        moving::BANDWIDTH,
        moving::DELETE_SOURCE_AFTER,
        cache::QUOTA,
        cache::MIN_REPLICAS,
        cache::MAX_REPLICAS,
        cache::MEDIA,
        cache::RULES,
        cache::ROOT,
    ],
    credentials: &[],
    federation: None,
    capabilities: Capabilities {
        datasets: true,
        any_key: false,
    },
    example: "hdfs://namenode1:8020,namenode2:8020/directory",
};
