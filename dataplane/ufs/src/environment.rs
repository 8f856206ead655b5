//! What under stores learn from outside: variables, files, commands and services that name settings
//! and credentials. The credential providers of the crate `reqsign` use it, too.

use crate::{http::identity::IdentityServices, options::Options};
use forebay_types::Credentials;
use forebay_ufs_spec::StoreSpec;
use reqsign_core::{
    CommandExecute, CommandOutput, Context, Error, FileRead, OsEnv, Result, StaticEnv,
    crypto::CryptoProvider,
};
use ring::{digest, hmac, rand::SystemRandom, signature};
use rustls::pki_types::{PrivateKeyDer, pem::PemObject as _};
use tokio::process::Command;

/// The environment of the process.
pub(crate) fn of_process() -> Context {
    Context::new()
        .with_env(OsEnv)
        .with_file_read(Files)
        .with_command_execute(Commands)
        .with_http_send(IdentityServices::OfProcess)
        .with_crypto(Ring)
}

/// Only the credentials of a mount: it must not use those of the process, nor the identity of the
/// machine.
pub(crate) fn of_mount(
    store: &StoreSpec,
    options: &Options,
    credentials: &Credentials,
) -> crate::error::Result<Context> {
    let named = store.credentials.iter().filter_map(|key| {
        let value = credentials.get(key.name)?;
        Some((key.name.to_owned(), value.to_owned()))
    });
    let variables = StaticEnv {
        home_dir: None,
        envs: named.collect(),
    };
    Ok(Context::new()
        .with_env(variables)
        .with_http_send(IdentityServices::of_mount(options, credentials)?)
        .with_crypto(Ring))
}

/// The value of a variable. An empty one is not set.
pub(crate) fn variable(environment: &Context, name: &str) -> Option<String> {
    let value = environment.env_var(name);
    value.filter(|value| !value.is_empty())
}

#[derive(Debug)]
struct Files;

impl FileRead for Files {
    /// Without waiting, because stores are opened synchronously. The files are small and local.
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        let read = std::fs::read(path);
        read.map_err(|e| Error::unexpected(format!("cannot read {path}")).with_source(e))
    }
}

#[derive(Debug)]
struct Commands;

impl CommandExecute for Commands {
    async fn command_execute<'a>(
        &'a self,
        program: &'a str,
        arguments: &'a [&'a str],
    ) -> Result<CommandOutput> {
        let mut command = Command::new(program);
        let output = command.args(arguments).kill_on_drop(true).output().await;
        let output = output
            .map_err(|e| Error::unexpected(format!("cannot run {program}")).with_source(e))?;
        Ok(CommandOutput {
            status: output.status.code().unwrap_or(-1),
            stdout: output.stdout,
            stderr: output.stderr,
        })
    }
}

/// Cryptography for signatures.
#[derive(Debug)]
struct Ring;

fn sized<const N: usize>(bytes: &[u8]) -> Result<[u8; N]> {
    bytes
        .try_into()
        .map_err(|e| Error::unexpected("unexpected length").with_source(e))
}

impl CryptoProvider for Ring {
    fn sha1(&self, input: &[u8]) -> Result<[u8; 20]> {
        sized(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input).as_ref())
    }

    fn sha256(&self, input: &[u8]) -> Result<[u8; 32]> {
        sized(digest::digest(&digest::SHA256, input).as_ref())
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> Result<[u8; 20]> {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key);
        sized(hmac::sign(&key, input).as_ref())
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Result<[u8; 32]> {
        sized(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input).as_ref())
    }

    /// For service accounts of Google.
    fn rsa_pkcs1v15_sha256_sign(&self, private_key_pem: &[u8], message: &[u8]) -> Result<Vec<u8>> {
        let unusable =
            || Error::credential_invalid("the private key is not an RSA key in PEM format");
        let key = match PrivateKeyDer::from_pem_slice(private_key_pem) {
            Ok(PrivateKeyDer::Pkcs8(key)) => {
                signature::RsaKeyPair::from_pkcs8(key.secret_pkcs8_der())
            }
            Ok(PrivateKeyDer::Pkcs1(key)) => {
                signature::RsaKeyPair::from_der(key.secret_pkcs1_der())
            }
            _ => return Err(unusable()),
        };
        let key = key.map_err(|_| unusable())?;
        let mut signed = vec![0; key.public().modulus_len()];
        let random = SystemRandom::new();
        key.sign(&signature::RSA_PKCS1_SHA256, &random, message, &mut signed)
            .map_err(|_| unusable())?;
        Ok(signed)
    }
}
