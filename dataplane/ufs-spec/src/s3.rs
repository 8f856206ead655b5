//! Amazon S3 and everything compatible with it.

use crate::{
    DefaultValue::{Described, Value},
    StoreOption, ValueType,
    option::{
        ACL, ANONYMOUS, CA_FILE, CONNECT_TIMEOUT, CONNECTIONS, IDLE_TIMEOUT, LIST_PARALLEL,
        NETWORKS, REQUEST_TIMEOUT, RETRY_BUDGET, STORAGE_CLASS, SYNC_TIMEOUT, TOKEN_ENDPOINT,
        endpoint, identity, of_new_objects, with_mount_options,
    },
    store::{
        Authority, CA_CERTIFICATE, Capabilities, CredentialKey, Federation, StoreSpec, required,
    },
};
use std::sync::LazyLock;

/// Uses the identity of masters and workers, and no other.
pub const POD_IDENTITY: StoreOption = StoreOption::new(
    "pod_identity",
    ValueType::Boolean,
    Value("false"),
    "`true` uses the EKS Pod Identity of masters and workers, which `spec.podIdentity` of the CacheCluster must grant",
);

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "s3",
    name: "Amazon S3 and compatible services",
    uri: "s3://bucket/prefix",
    authority: Some(Authority::bucket("bucket")),
    options: LazyLock::new(|| {
        with_mount_options("s3", &[
        endpoint(
            "`AWS_ENDPOINT_URL_S3`, `AWS_ENDPOINT_URL`, `endpoint_url` of the profile, else Amazon S3",
        ),
        StoreOption::new(
            "region",
            ValueType::Text,
            Described(
                "`AWS_REGION`, `AWS_DEFAULT_REGION`, `region` of the profile, else `us-east-1`",
            ),
            "Region of the bucket",
        )
        .selects_service(),
        StoreOption::new(
            "path_style",
            ValueType::Boolean,
            Described("`addressing_style` of the profile, else `true` if an endpoint is set or the bucket name contains dots"),
            "`true` requests `http://host/bucket/key`, `false` requests `http://bucket.host/key`",
        ),
        ANONYMOUS,
        StoreOption::new(
            "requester_pays",
            ValueType::Boolean,
            Value("false"),
            "`true` pays for requests to a bucket whose owner has enabled Requester Pays",
        ),
        StoreOption::new(
            "profile",
            ValueType::Text,
            Described("`AWS_PROFILE`, else `default`"),
            "Section of the AWS configuration files",
        )
        .not_in_datasets(),
        identity(
            "role_arn",
            ValueType::Resource,
            "With a ServiceAccount: ARN of the IAM role that trusts it",
        ),
        TOKEN_ENDPOINT,
        POD_IDENTITY,
        STORAGE_CLASS,
        of_new_objects(
            "sse",
            ValueType::OneOf(&["AES256", "aws:kms", "aws:kms:dsse"]),
            "Server-side encryption that uploads and copies ask for",
        ),
        of_new_objects(
            "sse_kms_key_id",
            ValueType::Resource,
            "ID, ARN or alias of the KMS key for uploads and copies; implies `sse=aws:kms`",
        ),
        ACL,
        NETWORKS,
        CA_FILE,
        CONNECT_TIMEOUT,
        REQUEST_TIMEOUT,
        SYNC_TIMEOUT,
        IDLE_TIMEOUT,
        CONNECTIONS,
        LIST_PARALLEL,
        RETRY_BUDGET,
])
    }),
    credentials: &[
        CredentialKey::required("AWS_ACCESS_KEY_ID"),
        CredentialKey::required("AWS_SECRET_ACCESS_KEY"),
        CredentialKey::optional("AWS_SESSION_TOKEN"),
        CA_CERTIFICATE,
    ],
    federation: Some(Federation {
        audience: |options| required(options, "role_arn").map(|_| "sts.amazonaws.com".to_owned()),
    }),
    capabilities: Capabilities {
        datasets: true,
        any_key: true,
    },
    example: "s3://bucket/prefix --option region=eu-central-1",
};
