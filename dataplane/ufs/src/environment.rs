//! What under stores learn from outside: variables, files, commands and services that name settings
//! and credentials. The credential providers of the crate `reqsign` use it, too.

use crate::{http::identity::IdentityServices, options::Options};
use forebay_types::{Credentials, input};
use forebay_ufs_spec::StoreSpec;
use reqsign_core::{
    CommandExecute, CommandOutput, Context, Error, FileRead, OsEnv, Result, StaticEnv,
    crypto::CryptoProvider,
};
use ring::{digest, hmac, rand::SystemRandom, signature};
use rustls::pki_types::{PrivateKeyDer, pem::PemObject as _};
use std::{io, process::Stdio};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    process::Command,
};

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
        let read = input::read(path).map(|file| as_aws_reads_it(input::decode(&file)));
        read.map_err(|e| Error::unexpected(format!("cannot read {path}")).with_source(e))
    }
}

/// The tools of AWS take the keys of their INI files in any case. Other files stay as they are.
fn as_aws_reads_it(file: Vec<u8>) -> Vec<u8> {
    let Ok(text) = std::str::from_utf8(&file) else {
        return file;
    };
    let lines = text.lines();
    let mut content = lines
        .clone()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with(['#', ';']));
    if !content
        .next()
        .is_some_and(|line| line.starts_with('[') && line.contains(']'))
    {
        return file;
    }
    let lower = lines.map(|line| match line.split_once('=') {
        Some((key, value)) if !key.contains('[') => {
            format!("{}={value}\n", key.to_ascii_lowercase())
        }
        _ => format!("{line}\n"),
    });
    lower.collect::<String>().into_bytes()
}

#[derive(Debug)]
struct Commands;

impl CommandExecute for Commands {
    async fn command_execute<'a>(
        &'a self,
        program: &'a str,
        arguments: &'a [&'a str],
    ) -> Result<CommandOutput> {
        let run = async {
            let mut command = Command::new(program);
            command
                .args(arguments)
                .stdout(Stdio::piped())
                .stderr(Stdio::piped());
            let mut child = command.kill_on_drop(true).spawn()?;
            let (stdout, stderr) =
                tokio::try_join!(output(child.stdout.take()), output(child.stderr.take()))?;
            let status = child.wait().await?.code().unwrap_or(-1);
            io::Result::Ok(CommandOutput {
                status,
                stdout,
                stderr,
            })
        };
        run.await
            .map_err(|e| Error::unexpected(format!("cannot run {program}")).with_source(e))
    }
}

async fn output(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(input::LIMIT + 1).read_to_end(&mut bytes).await?;
    }
    input::within_limit(bytes)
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
