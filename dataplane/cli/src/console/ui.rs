//! Serves the pages of a console to a browser on this machine.
//!
//! Other users of the machine lack the secret in the URL. Other sites fail the checks of `Host` and `Origin`.

use super::client::Client;
use crate::{args::UiArgs, failure::Failure};
use axum::{Router, extract::Request};
use forebay_console::{ACTION_HEADER, ROUTES, Refusal, refuse};
use hyper::{Method, Response, StatusCode, header, http::request::Parts};
use ring::digest::{SHA256, digest};
use std::{
    io::{IsTerminal as _, Write as _},
    net::Ipv4Addr,
    process::Stdio,
    sync::Arc,
};
use tokio::{net::TcpListener, process::Command};

pub(super) async fn run(
    client: Arc<Client>,
    subject: &str,
    args: &UiArgs,
    json: bool,
) -> Result<(), Failure> {
    // So that a lack of access shows in the terminal.
    client
        .text(Method::GET, &format!("/api/v1/datasets?{subject}"))
        .await?;
    let port = args.port.unwrap_or(0);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener = listener.map_err(|error| {
        Failure::run(format!(
            "cannot listen on port {port}: {error}: choose another one"
        ))
    })?;
    let secret = uuid::Uuid::new_v4().simple().to_string();
    let query = match subject {
        "path=" | "path=/" => String::new(),
        _ => format!("?{subject}"),
    };
    let url = format!("http://{}/{secret}/{query}", listener.local_addr()?);
    if json {
        println!("{}", serde_json::json!({ "url": url }));
    } else {
        println!("{url}");
        eprintln!(
            "Open this address in a browser, and keep it to yourself. Ctrl-C stops serving it."
        );
    }
    let _page = (!args.no_browser && std::io::stdout().is_terminal()).then(|| open_browser(&url));
    let answer = move |request: Request| async move {
        answer(&client, &secret, request.into_parts().0).await
    };
    Ok(axum::serve(listener, Router::new().fallback(answer)).await?)
}

/// Through a private file, because every user can read the arguments of a process.
fn open_browser(url: &str) -> std::io::Result<tempfile::NamedTempFile> {
    let mut page = tempfile::Builder::new().suffix(".html").tempfile()?;
    write!(page, r#"<meta http-equiv="refresh" content="0;url={url}">"#)?;
    Command::new("xdg-open")
        .arg(page.path())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    Ok(page)
}

/// The route with its query, if the request is of the person who has started the command.
fn admitted<'a>(request: &'a Parts, secret: &str) -> Option<&'a str> {
    let host = request.headers.get(header::HOST)?.to_str().ok()?;
    // Any port, because SSH may forward another one.
    let is_local = ["127.0.0.1", "localhost"].contains(&host.split(':').next()?);
    let is_same_origin = request
        .headers
        .get(header::ORIGIN)
        .is_none_or(|origin| *origin == format!("http://{host}"));
    let (given, route) = request
        .uri
        .path_and_query()?
        .as_str()
        .strip_prefix('/')?
        .split_at_checked(secret.len())?;
    // Hashed, so that the time of the comparison says nothing.
    let knows_secret =
        digest(&SHA256, given.as_bytes()).as_ref() == digest(&SHA256, secret.as_bytes()).as_ref();
    let is_meant = request.method == Method::GET || request.headers.contains_key(ACTION_HEADER);
    let is_route = ROUTES.contains(&(request.method.as_str(), route.split('?').next()?));
    (is_local && is_same_origin && knows_secret && is_meant && is_route).then_some(route)
}

async fn answer(client: &Client, secret: &str, request: Parts) -> Response<String> {
    let Some(route) = admitted(&request, secret) else {
        let mut response =
            Response::new("use the whole address that the command has printed\n".to_owned());
        *response.status_mut() = StatusCode::FORBIDDEN;
        return response;
    };
    let sent = client.send(request.method.clone(), route).await;
    let mut response = sent.unwrap_or_else(|why| {
        refuse(
            route,
            Refusal::new(StatusCode::BAD_GATEWAY, why.to_string()),
        )
    });
    response.headers_mut().remove(header::TRANSFER_ENCODING);
    response
}
