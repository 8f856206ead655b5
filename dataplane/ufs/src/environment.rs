//! What under stores learn from outside: variables, files, commands and services that name settings
//! and credentials. The credential providers of the crate `reqsign` use it, too.

use crate::http::tls;
use bytes::Bytes;
use forebay_types::Credentials;
use forebay_ufs_spec::StoreSpec;
use http::{Request, Response};
use reqsign_core::{
    CommandExecute, CommandOutput, Context, Error, FileRead, HttpSend, OsEnv, Result, StaticEnv,
    crypto::CryptoProvider,
};
use ring::{digest, hmac, rand::SystemRandom, signature};
use rustls::pki_types::{PrivateKeyDer, pem::PemObject as _};
use std::{net::IpAddr, time::Duration};
use tokio::process::Command;

/// The environment of the process.
pub(crate) fn of_process() -> Context {
    Context::new()
        .with_env(OsEnv)
        .with_file_read(Files)
        .with_command_execute(Commands)
        .with_http_send(IdentityServices::new(false))
        .with_crypto(Ring)
}

/// Only the credentials of a mount: it must not use those of the process, nor the identity of the
/// machine.
pub(crate) fn of_mount(store: &StoreSpec, credentials: &Credentials) -> Context {
    let named = store.credentials.iter().filter_map(|key| {
        let value = credentials.get(key.name)?;
        Some((key.name.to_owned(), value.to_owned()))
    });
    let variables = StaticEnv {
        home_dir: None,
        envs: named.collect(),
    };
    Context::new()
        .with_env(variables)
        // Credential files can name any URL to fetch a token from. Metadata services speak only clear text.
        .with_http_send(IdentityServices::new(true))
        .with_crypto(Ring)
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

/// Sends requests to services that issue credentials. A client is `None` if TLS cannot be set up.
#[derive(Debug)]
pub(crate) struct IdentityServices {
    /// Through the proxy, if there is one.
    remote: Option<reqwest::Client>,
    /// Metadata services of clouds, which no proxy reaches.
    local: Option<reqwest::Client>,
}

impl IdentityServices {
    pub(crate) fn new(https_only: bool) -> IdentityServices {
        tls::install_provider();
        // Short: a machine without an identity service must say so soon.
        let client = || {
            reqwest::Client::builder()
                .https_only(https_only)
                .connect_timeout(Duration::from_secs(2))
                .timeout(Duration::from_secs(5))
        };
        IdentityServices {
            remote: client().build().ok(),
            local: client().no_proxy().build().ok(),
        }
    }
}

impl HttpSend for IdentityServices {
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let host = request.uri().host().unwrap_or_default();
        let is_local = host == "metadata.google.internal"
            || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        let client = if is_local { &self.local } else { &self.remote };
        let unusable = || {
            Error::unexpected("cannot set up TLS for the identity service: install CA certificates")
        };
        let client = client.as_ref().ok_or_else(unusable)?;
        let failed = |e: reqwest::Error| {
            // Its URL may contain a token.
            let text = "no response from the identity service";
            Error::unexpected(text).with_source(e.without_url())
        };
        let request = reqwest::Request::try_from(request).map_err(failed)?;
        let response = client.execute(request).await.map_err(failed)?;
        let mut answer = Response::new(Bytes::new());
        *answer.status_mut() = response.status();
        *answer.headers_mut() = response.headers().clone();
        *answer.body_mut() = response.bytes().await.map_err(failed)?;
        Ok(answer)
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
