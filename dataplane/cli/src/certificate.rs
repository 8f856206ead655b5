//! The certificate of this process: read from files, or requested from the operator and renewed every day.

use crate::failure::Failure;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use forebay_client::call::{error_of, jittered, share};
use forebay_concurrency::Backoff;
use forebay_config::{IssuerConfig, TlsConfig};
use forebay_proto::v1::{IssueRequest, certificates_client::CertificatesClient};
use forebay_rpc::{Certificate, Dialer, Identity, Transport};
use forebay_service::Shutdown;
use forebay_types::{Address, input};
use pem::Pem;
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair},
};
use std::{
    convert::Infallible,
    fs::{self, DirBuilder, OpenOptions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

/// Pause between renewals. A certificate is valid for a month.
const RENEWAL: Duration = Duration::from_hours(24);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_mins(5));
/// Failures are worth a warning from this pause on: the API server learns late what a pod's address is.
const PATIENCE: Duration = Duration::from_secs(1);
/// Longest pause while there is no certificate at all.
const RETRY_WITHOUT: Duration = Duration::from_secs(5);
/// How often files are read that somebody else writes.
const LOOK: Duration = Duration::from_secs(30);
/// How long the operator may take.
pub(crate) const ANSWER: Duration = Duration::from_secs(10);

/// How a daemon connects to others, and they to it, at the address that it advertises.
pub(crate) fn dialer(
    tls: Option<TlsConfig>,
    insecure: bool,
    advertised: Option<&Address>,
    shutdown: &Shutdown,
) -> Dialer {
    let Some(tls) = tls else {
        return Dialer::over(if insecure {
            Transport::Insecure
        } else {
            Transport::Local
        });
    };
    let identity = Arc::new(Identity::default());
    let advertised = advertised.map_or_default(ToString::to_string);
    let host = advertised.rsplit_once(':').map_or("", |(host, _)| host);
    let host = host.trim_matches(['[', ']']);
    let keeping = keep(tls, host.to_owned(), identity.clone());
    let process = shutdown.clone();
    shutdown.spawn(async move {
        let Renamed = keeping.await;
        process.begin();
    });
    Dialer::over(Transport::Tls(identity))
}

/// How a command connects, with the certificate in a directory if there is one.
pub(crate) fn of_command(dir: Option<PathBuf>) -> Result<Dialer, Failure> {
    let Some(dir) = dir else {
        return Ok(Dialer::new());
    };
    let identity = Identity::default();
    let shown = Files(dir.clone()).read();
    let shown = shown.and_then(|certificate| Ok(identity.show(&certificate)?));
    shown.map_err(|why| Failure::usage(format!("--certificates {}: {why}", dir.display())))?;
    Ok(Dialer::over(Transport::Tls(Arc::new(identity))))
}

/// The process is another one than the certificate of its disk said, since the disk was moved to another node. It
/// has to start again: its connections bear the old name.
struct Renamed;

/// The operator has refused a certificate because the pod is no part of a CacheCluster.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct Disowned(forebay_client::Error);

/// The CacheCluster of the certificate that the operator has issued last, even if that has expired.
pub(crate) fn last_owner(tls: &TlsConfig) -> Option<String> {
    tls.issuer.as_ref()?;
    let principal = Files(tls.dir.clone()).read().ok()?.principal().ok()?;
    principal.cluster().map(str::to_owned)
}

/// Deletes a certificate that the operator has issued, with its key. Files that a person has provided stay.
pub(crate) fn discard(tls: &TlsConfig) {
    if tls.issuer.is_some()
        && let Err(error) = Files(tls.dir.clone()).remove()
    {
        tracing::warn!(dir = %tls.dir.display(), %error, "cannot delete the key of this process");
    }
}

/// Shows a valid certificate as long as there is one.
async fn keep(tls: TlsConfig, host: String, identity: Arc<Identity>) -> Renamed {
    let files = Files(tls.dir);
    let Some(issuer) = tls.issuer else {
        match follow(&files, &identity).await {}
    };
    let mut last = files
        .read()
        .ok()
        .filter(|_| files.is_of(account(&issuer.token).as_deref()));
    let mut failures = 0;
    loop {
        let before = identity.principal();
        let renewed = renew(&issuer, &host, &files, &identity).await;
        if before.is_some() && before != identity.principal() {
            tracing::error!(
                ?before,
                "this process has another name now: it starts again"
            );
            return Renamed;
        }
        // The last certificate serves while there is no operator. But a pod that was restored from a backup must not act
        // under its former name.
        if let Some(last) = last.take()
            && renewed.as_ref().is_err_and(|why| !why.is::<Disowned>())
            && let Err(why) = identity.show(&last)
        {
            tracing::debug!(%why, "cannot use the certificate of before");
        }
        let pause = match renewed {
            Ok(()) => {
                failures = 0;
                RENEWAL
            }
            Err(why) => {
                failures += 1;
                let pause = BACKOFF.after(failures);
                if pause >= PATIENCE {
                    tracing::warn!(%why, "cannot get a certificate from the operator; trying again");
                }
                match identity.principal() {
                    Some(_) => pause,
                    None => pause.min(RETRY_WITHOUT),
                }
            }
        };
        let pause = jittered(pause, share());
        // Certificates of another authority are worth nothing.
        tokio::select! {
            () = sleep(pause) => {}
            () = changed(&issuer.authority) => {}
        }
    }
}

/// Resolves when a file has another content.
async fn changed(file: &Path) {
    let before = input::read(file).ok();
    loop {
        sleep(LOOK).await;
        let now = input::read(file).ok();
        if now.is_some() && now != before {
            return;
        }
    }
}

/// Shows what somebody else writes.
async fn follow(files: &Files, identity: &Identity) -> Infallible {
    let mut last = None;
    loop {
        let read = files.read();
        let read = read.map_err(|why| why.to_string());
        if last.as_ref() != Some(&read) {
            let shown = read.as_ref().map_err(Clone::clone);
            let shown = shown.and_then(|new| identity.show(new).map_err(|why| why.to_string()));
            match shown {
                Ok(()) => told(identity),
                Err(why) => {
                    tracing::warn!(dir = %files.0.display(), why, "cannot use the certificate");
                }
            }
            last = Some(read);
        }
        sleep(LOOK).await;
    }
}

fn told(identity: &Identity) {
    if let Some(principal) = identity.principal() {
        tracing::info!(%principal, "has a new certificate");
    }
}

/// Requests a certificate, shows it and keeps it.
async fn renew(
    issuer: &IssuerConfig,
    host: &str,
    files: &Files,
    identity: &Identity,
) -> anyhow::Result<()> {
    let certificate = request(issuer, host).await?;
    identity.show(&certificate)?;
    told(identity);
    if let Err(error) = files.write(&certificate, &account(&issuer.token).unwrap_or_default()) {
        tracing::warn!(dir = %files.0.display(), %error, "cannot keep the certificate: the next start needs the operator");
    }
    Ok(())
}

/// The uid of the ServiceAccount of this pod. A namespace that is restored from a backup has other ones.
fn account(token: &Path) -> Option<String> {
    let token = read(token).ok()?;
    let claims = BASE64_URL_SAFE_NO_PAD
        .decode(token.split('.').nth(1)?)
        .ok()?;
    let claims: serde_json::Value = serde_json::from_slice(&claims).ok()?;
    Some(
        claims["kubernetes.io"]["serviceaccount"]["uid"]
            .as_str()?
            .to_owned(),
    )
}

/// A client of the operator, and the token that it wants to see.
pub(crate) fn connect(
    issuer: &IssuerConfig,
) -> anyhow::Result<(CertificatesClient<Channel>, String)> {
    let authority = read(&issuer.authority)?;
    let token = read(&issuer.token)?;
    let stranger = Transport::Tls(Arc::new(Identity::stranger(&authority)?));
    let channel = Dialer::over(stranger).channel(&issuer.address);
    Ok((CertificatesClient::new(channel), token.trim().to_owned()))
}

async fn request(issuer: &IssuerConfig, host: &str) -> anyhow::Result<Certificate> {
    let (mut operator, token) = connect(issuer)?;
    let random = SystemRandom::new();
    let failed = |_| anyhow::anyhow!("cannot generate a key");
    let kept = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &random);
    let kept = kept.map_err(failed)?;
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, kept.as_ref(), &random);
    let key = key.map_err(|error| anyhow::anyhow!("cannot generate a key: {error}"))?;
    let request = IssueRequest {
        token,
        public_key: key.public_key().as_ref().to_vec().into(),
        host: host.to_owned(),
    };
    let answer = timeout(ANSWER, operator.issue(request)).await;
    let answer = answer
        .map_err(|_| anyhow::anyhow!("{}: no answer in {} s", issuer.address, ANSWER.as_secs()))?
        .map_err(|status| {
            let error = error_of(&issuer.address, "certificate", &status);
            match status.code() {
                tonic::Code::PermissionDenied => anyhow::Error::new(Disowned(error)),
                _ => error.into(),
            }
        })?
        .into_inner();
    Ok(Certificate {
        chain: answer.certificate,
        key: pem::encode(&Pem::new("PRIVATE KEY", kept.as_ref())),
        authorities: answer.authorities,
    })
}

fn read(file: &Path) -> anyhow::Result<String> {
    let text = input::read_text(file);
    text.map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))
}

/// A directory with a certificate.
struct Files(PathBuf);

impl Files {
    const CHAIN: &str = "tls.crt";
    const KEY: &str = "tls.key";
    const AUTHORITIES: &str = "ca.crt";
    const ACCOUNT: &str = "account";

    /// Whether the certificate was issued to a pod with this ServiceAccount. A stored one may not say.
    fn is_of(&self, account: Option<&str>) -> bool {
        read(&self.0.join(Self::ACCOUNT))
            .ok()
            .zip(account)
            .is_none_or(|(recorded, own)| recorded == own)
    }

    fn read(&self) -> anyhow::Result<Certificate> {
        let read = |name| read(&self.0.join(name));
        Ok(Certificate {
            chain: read(Self::CHAIN)?,
            key: read(Self::KEY)?,
            authorities: read(Self::AUTHORITIES)?,
        })
    }

    fn remove(&self) -> io::Result<()> {
        for name in [Self::KEY, Self::CHAIN, Self::AUTHORITIES, Self::ACCOUNT] {
            match fs::remove_file(self.0.join(name)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// For the owner alone. What a crash leaves half written is no valid certificate, and requested again.
    fn write(&self, certificate: &Certificate, account: &str) -> io::Result<()> {
        let mut dir = DirBuilder::new();
        dir.recursive(true).mode(0o700).create(&self.0)?;
        for (name, text) in [
            (Self::CHAIN, certificate.chain.as_str()),
            (Self::KEY, &certificate.key),
            (Self::AUTHORITIES, &certificate.authorities),
            (Self::ACCOUNT, account),
        ] {
            let draft = self.0.join(format!(".{name}"));
            let mut options = OpenOptions::new();
            let options = options.write(true).create(true).truncate(true).mode(0o600);
            options.open(&draft)?.write_all(text.as_bytes())?;
            fs::rename(&draft, self.0.join(name))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_on_a_restored_disk_is_of_another_service_account() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files(dir.path().join("tls"));
        let token = dir.path().join("token");
        let account_of = |uid: &str| {
            let claims = serde_json::json!({"kubernetes.io": {"serviceaccount": {"uid": uid}}});
            fs::write(
                &token,
                format!(
                    "e30.{}.c2ln\n",
                    BASE64_URL_SAFE_NO_PAD.encode(claims.to_string())
                ),
            )
            .unwrap();
            account(&token)
        };
        assert!(
            files.is_of(account_of("first").as_deref()),
            "none is recorded"
        );
        let certificate = Certificate {
            chain: String::new(),
            key: String::new(),
            authorities: String::new(),
        };
        files.write(&certificate, "first").unwrap();
        assert!(files.is_of(account_of("first").as_deref()));
        assert!(!files.is_of(account_of("restored").as_deref()));
    }
}
