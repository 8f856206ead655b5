//! What is declared about an option. Validation, help texts and the reference are derived from it.

use crate::Level;

/// An option of an under store.
#[derive(Clone, Copy, Debug)]
pub struct StoreOption {
    /// Its name, such as `path_style`.
    pub key: &'static str,
    /// The values that it takes.
    pub value: ValueType,
    /// What applies if it is not set.
    pub default: DefaultValue,
    /// What it does, in one line.
    pub help: &'static str,
    /// Whether it decides to which service credentials are sent.
    pub selects_service: bool,
    /// Whether a Dataset can set it.
    pub datasets: bool,
    /// The feature level that a cluster needs for it.
    pub level: Level,
    pub(super) stores: Stores,
    /// Whether it may differ between the two stores of a mount.
    pub(super) is_of_each_store: bool,
}

/// The stores that have an option, by their schemes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stores {
    Only(&'static [&'static str]),
    Except(&'static [&'static str]),
}

/// The values that an option takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueType {
    /// Letters, digits, `.`, `_` and `-`.
    Text,
    /// The name of a cloud resource, such as an ARN: text with `:`, `/`, `@`, `+`, `=` and `,`.
    Resource,
    /// `http://` or `https://`.
    Url,
    /// A file.
    Path,
    /// `true` or `false`.
    Boolean,
    /// A number between two others, both included.
    Number(u32, u32),
    /// A time such as `500ms`, `10s` or `2m`.
    Duration,
    /// Permissions as `chmod` takes them, in octal digits.
    Mode,
    /// Sizes for a mount and its directories, such as `1TiB,team=100GiB`.
    Quotas,
    /// A source of events.
    Events,
    /// What this crate reads, with a description of its form.
    Form(&'static str),
    /// One of these words.
    OneOf(&'static [&'static str]),
}

/// What applies if an option is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultValue {
    /// This value.
    Value(&'static str),
    /// What the store finds elsewhere, as the documentation describes it.
    Described(&'static str),
}

impl StoreOption {
    /// An option that a Dataset can set, too.
    pub const fn new(
        key: &'static str,
        value: ValueType,
        default: DefaultValue,
        help: &'static str,
    ) -> StoreOption {
        StoreOption {
            key,
            value,
            default,
            help,
            selects_service: false,
            datasets: true,
            level: Level::FLOOR,
            stores: Stores::Except(&[]),
            is_of_each_store: false,
        }
    }

    /// Makes the option unknown to versions below this feature level.
    #[must_use]
    pub const fn since(self, level: Level) -> StoreOption {
        StoreOption { level, ..self }
    }

    /// Marks the option as one that decides to which service credentials are sent.
    #[must_use]
    pub const fn selects_service(self) -> StoreOption {
        StoreOption {
            selects_service: true,
            ..self
        }
    }

    /// Forbids the option in Datasets.
    #[must_use]
    pub const fn not_in_datasets(self) -> StoreOption {
        StoreOption {
            datasets: false,
            ..self
        }
    }

    pub(super) const fn of(self, stores: Stores) -> StoreOption {
        StoreOption { stores, ..self }
    }

    pub(super) const fn of_each_store(self) -> StoreOption {
        StoreOption {
            is_of_each_store: true,
            ..self
        }
    }

    /// The option as the store with this scheme has it, if it does.
    pub(super) fn in_store(self, scheme: &str) -> Option<StoreOption> {
        let has_it = match self.stores {
            Stores::Only(schemes) => schemes.contains(&scheme),
            Stores::Except(schemes) => !schemes.contains(&scheme),
        };
        has_it.then_some(self)
    }
}
