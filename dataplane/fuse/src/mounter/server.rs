//! The mounter as a process: one request at a time on each connection. It does not trust the FUSE host.

use super::{MAX_MESSAGE, TIMEOUT, action::Action};
use forebay_client::seqpacket::{Listener, Socket};
use forebay_service::Shutdown;
use std::{
    io,
    os::fd::AsFd,
    path::{Component, Path},
};
use tokio::{task::spawn_blocking, time::timeout};

/// Serves on `socket` until shutdown. Mounts only at `staging/VOLUME/NAME`, as the kubelet stages volumes.
pub fn serve(socket: &Path, staging: &Path, shutdown: &Shutdown) -> io::Result<()> {
    let listener = Listener::bind(socket)?;
    let staging = staging.to_owned();
    let tasks = shutdown.clone();
    shutdown.spawn(async move {
        loop {
            let socket = listener.accept().await;
            let staging = staging.clone();
            tasks.spawn(async move {
                loop {
                    match timeout(TIMEOUT, respond(&socket, &staging)).await {
                        Ok(Ok(true)) => {}
                        Ok(Err(error)) => return tracing::debug!(%error, "a connection broke"),
                        _ => return,
                    }
                }
            });
        }
    });
    Ok(())
}

/// `false`: the caller has closed the connection.
async fn respond(socket: &Socket, staging: &Path) -> io::Result<bool> {
    let mut request = vec![0; MAX_MESSAGE];
    let Some(packet) = socket.recv(&mut request).await? else {
        return Ok(false);
    };
    let performed = match admit(&request[..packet.len], staging) {
        Ok(action) => spawn_blocking(move || action.perform()).await?,
        Err(error) => Err(error),
    };
    let (outcome, device) = match performed {
        Ok((outcome, device)) => (Ok(outcome), device),
        Err(error) => (Err(error.to_string()), None),
    };
    let response = postcard::to_vec(&outcome).map_err(io::Error::other)?;
    socket
        .send(&response, device.as_ref().map(AsFd::as_fd))
        .await
        .map(|()| true)
}

/// Reads a request. A deeper path could lead through a symbolic link in a file system that the caller serves.
fn admit(request: &[u8], staging: &Path) -> io::Result<Action> {
    let action = postcard::from_bytes(request).map_err(io::Error::other)?;
    let at = match &action {
        Action::Check(at)
        | Action::Mount { at, .. }
        | Action::RaiseReadAhead(at)
        | Action::Unmount(at) => at,
        Action::DetectFeatures(_) => {
            return Ok(Action::DetectFeatures(staging.with_extension("probe")));
        }
        Action::KeepCoresAwake | Action::StaysOpen { .. } => {
            return Ok(action);
        }
    };
    let below = at
        .strip_prefix(staging)
        .map(|below| below.components().collect::<Vec<_>>());
    if let Ok([Component::Normal(_), Component::Normal(_)]) = below.as_deref() {
        return Ok(action);
    }
    Err(io::Error::other(format!(
        "{} is not a staging directory below {}: check the directory of the kubelet in the manifests",
        at.display(),
        staging.display()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(at: &str) -> Vec<u8> {
        postcard::to_vec(&Action::Mount {
            at: at.into(),
            writable: true,
            selinux_context: None,
        })
        .unwrap()
    }

    #[test]
    fn only_staging_directories_are_mounted() {
        let is_admitted = |at| admit(&request(at), Path::new("/staging")).is_ok();
        assert!(is_admitted("/staging/1/globalmount"));
        for at in [
            "/etc",
            "/staging/1",
            "/staging/../etc",
            "/staging/1/globalmount/link",
            "/staging2/1/m",
        ] {
            assert!(!is_admitted(at), "{at}");
        }
    }

    #[test]
    fn fuzz_requests_to_the_mounter() {
        forebay_fuzz::fuzz(&[request("/staging/1234/globalmount")], |bytes| {
            if let Ok(Action::Mount { at, .. }) = admit(bytes, Path::new("/staging")) {
                assert!(at.starts_with("/staging") && at.iter().all(|name| name != ".."));
            }
        });
    }
}
