//! The options of every store that add a secondary one, and move files between the two. A Dataset has fields for them.

use crate::option::{DefaultValue, StoreOption, ValueType};
use forebay_types::{Level, mount_option};

const fn option(
    key: &'static str,
    value: ValueType,
    default: &'static str,
    help: &'static str,
) -> StoreOption {
    StoreOption::new(key, value, DefaultValue::Described(default), help)
        .since(Level::V0_3)
        .not_in_datasets()
}

const TIME: ValueType = ValueType::Form("time such as `0s`, `24h`, `90d`");

pub(crate) const SECONDARY: StoreOption = option(
    mount_option::SECONDARY,
    ValueType::Form("URI"),
    "none",
    "A second store, whose objects show where this one has none; `secondary.KEY` sets its options",
)
.selects_service();

pub(crate) const TO: StoreOption = option(
    mount_option::MOVE_TO,
    ValueType::OneOf(&["primary", "secondary"]),
    "nothing is moved",
    "The store to which files are moved; needs `secondary` and `write`",
);

pub(crate) const OLDER_THAN: StoreOption = option(
    mount_option::MOVE_OLDER_THAN,
    TIME,
    "any age",
    "Moves only objects that were stored at least this long ago",
);

pub(crate) const INCLUDE: StoreOption = option(
    mount_option::MOVE_INCLUDE,
    ValueType::Form("globs such as `logs/**;*.csv`"),
    "all files",
    "Moves only files whose path in the mount matches",
);

pub(crate) const BANDWIDTH: StoreOption = option(
    mount_option::MOVE_BANDWIDTH,
    ValueType::Form("size such as `200MiB`"),
    "no limit",
    "Maximum number of bytes that all workers together move per second",
);

pub(crate) const DELETE_SOURCE_AFTER: StoreOption = option(
    mount_option::MOVE_DELETE_SOURCE_AFTER,
    TIME,
    "never",
    "Deletes the source this long after its copy was read back",
);
