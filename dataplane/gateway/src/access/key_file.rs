//! The one key of a gateway that has no operator.

use forebay_client::{Error, Result};
use forebay_types::{Code, input};
use ring::rand::{SystemRandom, generate};
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

const ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET: &str = "AWS_SECRET_ACCESS_KEY";

#[derive(Clone, PartialEq, Eq)]
pub struct KeyFile {
    pub(super) id: String,
    pub(super) secret: String,
}

impl KeyFile {
    /// Reads the file, or creates it with a random key.
    pub(crate) fn open(path: &Path) -> Result<KeyFile> {
        let failed = |why: &dyn std::fmt::Display| {
            Error::new(
                Code::InvalidArgument,
                format!("key_file {}: {why}", path.display()),
            )
        };
        if !path.exists() {
            create(path).map_err(|error| failed(&error))?;
        }
        let text = input::read_text(path).map_err(|error| failed(&error))?;
        parse(&text).ok_or_else(|| {
            failed(&format!(
                "it needs the lines {ID}=… and {SECRET}=…: add them, or delete it to get a new key"
            ))
        })
    }

    /// Two lines that a shell can use.
    pub fn variables(&self) -> String {
        format!("{ID}={}\n{SECRET}={}\n", self.id, self.secret)
    }
}

/// Of several gateways that start together, the first one wins.
fn create(path: &Path) -> io::Result<()> {
    let random = generate::<[u8; 28]>(&SystemRandom::new());
    let random = random
        .map_err(|_| io::Error::other("the system gives no random numbers"))?
        .expose();
    let key = KeyFile {
        id: format!("FBAY{}", hex::encode_upper(&random[..8])),
        secret: hex::encode(&random[8..]),
    };
    let draft = path.with_added_extension(&key.id);
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&draft)?;
    let written = file
        .write_all(key.variables().as_bytes())
        .and_then(|()| file.sync_all());
    let linked = written.and_then(|()| fs::hard_link(&draft, path));
    fs::remove_file(&draft)?;
    match linked {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}

/// Takes the lines of a shell script, of a `.env` file, and of the credentials of the AWS CLI.
fn parse(text: &str) -> Option<KeyFile> {
    let value = |wanted| {
        text.lines().find_map(|line| {
            let (name, value) = line.split_once('=')?;
            let name = name.trim().trim_start_matches("export ");
            let value = value.trim().trim_matches(['"', '\'']);
            (name.eq_ignore_ascii_case(wanted) && !value.is_empty()).then(|| value.to_owned())
        })
    };
    Some(KeyFile {
        id: value(ID)?,
        secret: value(SECRET)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_made_once_and_read_as_people_write_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let made = KeyFile::open(&path).unwrap();
        assert!(KeyFile::open(&path).unwrap() == made);
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
        for text in [
            "\u{feff}export AWS_ACCESS_KEY_ID='a'\r\nexport AWS_SECRET_ACCESS_KEY=\"b=\"\r\n",
            "[default]\naws_access_key_id = a\naws_secret_access_key = b=",
        ] {
            fs::write(&path, text).unwrap();
            assert_eq!(
                KeyFile::open(&path).unwrap().variables(),
                "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b=\n"
            );
        }
        fs::write(&path, "AWS_SECRET_ACCESS_KEY=hidden").unwrap();
        let refusal = KeyFile::open(&path).err().unwrap().message;
        assert!(refusal.contains("needs the lines") && !refusal.contains("hidden"));
    }
}
