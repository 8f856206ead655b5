//! Cache tiers.

use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// What a tier is made of, fastest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Medium {
    /// tmpfs.
    #[serde(alias = "mem", alias = "Mem")]
    Mem,
    /// Flash.
    #[serde(alias = "ssd", alias = "Ssd")]
    Ssd,
    /// Spinning disk.
    #[serde(alias = "hdd", alias = "Hdd")]
    Hdd,
}

impl Medium {
    /// Its name in configuration, tables and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Medium::Mem => "MEM",
            Medium::Ssd => "SSD",
            Medium::Hdd => "HDD",
        }
    }
}

impl fmt::Display for Medium {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for Medium {
    type Err = String;
    fn from_str(text: &str) -> Result<Medium, String> {
        match text.to_ascii_uppercase().as_str() {
            "MEM" => Ok(Medium::Mem),
            "SSD" => Ok(Medium::Ssd),
            "HDD" => Ok(Medium::Hdd),
            _ => Err(format!("unknown tier medium '{text}': use MEM, SSD or HDD")),
        }
    }
}

/// The media that may hold something; never none. As text: `MEM,SSD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Media(u8);

impl Media {
    pub const ALL: Media = Media(0b111);
    /// No disk.
    pub const MEMORY: Media = Media(1 << Medium::Mem as u8);

    pub fn contains(self, medium: Medium) -> bool {
        self.0 >> medium as u8 & 1 == 1
    }
}

impl FromStr for Media {
    type Err = String;
    fn from_str(text: &str) -> Result<Media, String> {
        let mut names = text.split(',').map(str::trim);
        names.try_fold(Media(0), |media, name| {
            Ok(Media(media.0 | 1 << name.parse::<Medium>()? as u8))
        })
    }
}
