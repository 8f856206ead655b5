//! Answers a request: first who asks, then what.

use crate::{
    api::{
        Result,
        actions::{self, Action},
        datasets,
        explain::explain,
        files, masters, usage, workers,
    },
    pages,
    query::Query,
    scope::{Backend, Cluster, Refusal},
    views::Message,
};
use futures::{FutureExt as _, future::BoxFuture};
use http::{Method, Response, StatusCode, header, request::Parts};
use maud::Markup;
use serde::Serialize;
use std::time::Duration;
use tokio::time::timeout;

/// An action needs this header, which a page of another origin cannot send.
pub const ACTION_HEADER: &str = "x-forebay-action";

/// Every route. One that is not named here is not served.
pub const ROUTES: &[(&str, &str)] = &[
    ("GET", "/"),
    ("GET", "/datasets"),
    ("GET", "/dataset"),
    ("GET", "/files"),
    ("GET", "/search"),
    ("GET", "/explain"),
    ("GET", "/workers"),
    ("GET", "/masters"),
    ("GET", "/jobs"),
    ("GET", "/usage"),
    ("GET", "/usage.csv"),
    ("GET", "/console.css"),
    ("GET", "/console.js"),
    ("GET", "/api/v1/overview"),
    ("GET", "/api/v1/datasets"),
    ("GET", "/api/v1/dataset"),
    ("GET", "/api/v1/files"),
    ("GET", "/api/v1/search"),
    ("GET", "/api/v1/explain"),
    ("GET", "/api/v1/top"),
    ("GET", "/api/v1/workers"),
    ("GET", "/api/v1/masters"),
    ("GET", "/api/v1/jobs"),
    ("GET", "/api/v1/usage"),
    ("POST", "/api/v1/sync"),
    ("POST", "/api/v1/load"),
    ("POST", "/api/v1/free"),
];

const API: &str = "/api/v1/";
const TIME_LIMIT: Duration = Duration::from_secs(30);
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; \
    form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// No route takes a body.
pub fn respond<'a>(
    backend: &'a dyn Backend,
    request: &'a Parts,
) -> BoxFuture<'a, Response<String>> {
    let late = |_| {
        Err(Refusal::new(
            StatusCode::GATEWAY_TIMEOUT,
            "the masters did not answer within 30 s: try again",
        ))
    };
    let answered = timeout(TIME_LIMIT, answer(backend, request));
    answered
        .map(move |it| {
            it.unwrap_or_else(late)
                .unwrap_or_else(|refusal| refuse(request.uri.path(), refusal))
        })
        .boxed()
}

/// A refusal in the form of the route at `path`.
pub fn refuse(path: &str, Refusal { status, message }: Refusal) -> Response<String> {
    let is_for_programs = path.starts_with(API) || path == "/usage.csv";
    let mut response = if is_for_programs {
        json(&Message { message })
    } else {
        html(pages::refusal(status, &message))
    };
    *response.status_mut() = status;
    response
}

async fn answer(backend: &dyn Backend, request: &Parts) -> Result<Response<String>> {
    let mut scope = backend.scope(&request.headers).await?;
    let path = request.uri.path();
    if !ROUTES.contains(&(request.method.as_str(), path)) {
        return Err(Refusal::new(
            StatusCode::NOT_FOUND,
            "there is no such page: start at the overview",
        ));
    }
    if request.method == Method::POST && !request.headers.contains_key(ACTION_HEADER) {
        return Err(Refusal::new(
            StatusCode::FORBIDDEN,
            "an action needs the header X-Forebay-Action",
        ));
    }
    let query = &Query::parse(request.uri.query().unwrap_or_default())?;
    scope.narrow(&scope.path(query)?)?;
    let name = path.strip_prefix(API).unwrap_or(&path[1..]);
    if matches!(
        name,
        "search" | "top" | "workers" | "masters" | "jobs" | "usage" | "usage.csv"
    ) {
        scope.clusters.retain(Cluster::counts);
    }
    let scope = &scope;
    let form = Form {
        is_json: path.starts_with(API),
        query,
    };
    Ok(match name {
        "console.css" => text("text/css", include_str!("pages/console.css").to_owned()),
        "console.js" => text(
            "text/javascript",
            include_str!("pages/console.js").to_owned(),
        ),
        "datasets" => form.of(&datasets::list(scope, query).await?, pages::datasets),
        "dataset" => form.of(&datasets::details(scope, query).await?, pages::dataset),
        "files" => form.of(&files::browse(scope, query).await?, pages::files),
        "search" => match files::search(scope, query).await {
            Err(Refusal {
                status: status @ StatusCode::BAD_REQUEST,
                message,
            }) if !form.is_json => {
                let view = files::empty(scope, &scope.path(query)?);
                let mut response = html(pages::invalid_search(&view, query, &message));
                *response.status_mut() = status;
                response
            }
            found => form.of(&found?, pages::search),
        },
        "explain" => form.of(&explain(scope, query).await?, |view, _| {
            pages::explain(view)
        }),
        "workers" => form.of(&workers::list(scope, query).await?, pages::workers),
        "masters" => form.of(&masters::members(scope, query).await?, pages::masters),
        "jobs" => form.of(&workers::jobs(scope, query).await?, pages::jobs),
        "usage" => form.of(&usage::usage(scope, query).await?, pages::usage),
        "usage.csv" => text("text/csv", usage::csv(scope, query).await?),
        "top" => json(&workers::top(scope).await?),
        "sync" => json(&actions::run(scope, query, Action::Sync).await?),
        "load" => json(&actions::run(scope, query, Action::Load).await?),
        "free" => json(&actions::run(scope, query, Action::Free).await?),
        _ => form.of(&datasets::overview(scope, query).await?, pages::overview),
    })
}

struct Form<'a> {
    is_json: bool,
    query: &'a Query,
}

impl Form<'_> {
    fn of<T: Serialize>(&self, view: &T, page: fn(&T, &Query) -> Markup) -> Response<String> {
        if self.is_json {
            json(view)
        } else {
            html(page(view, self.query))
        }
    }
}

fn json(view: &impl Serialize) -> Response<String> {
    text(
        "application/json",
        serde_json::to_string(view).expect("views have no maps"),
    )
}

fn html(page: Markup) -> Response<String> {
    text("text/html", page.into_string())
}

fn text(kind: &str, body: String) -> Response<String> {
    let response = Response::builder()
        .header(header::CONTENT_TYPE, format!("{kind}; charset=utf-8"))
        .header(header::CONTENT_SECURITY_POLICY, POLICY)
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::REFERRER_POLICY, "same-origin")
        .header(header::CACHE_CONTROL, "no-store");
    response.body(body).expect("the headers are constants")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::{Dataset, Scope};

    /// A cluster without a leader, and the number of its Datasets.
    struct Leaderless(usize);

    #[async_trait::async_trait]
    impl Backend for Leaderless {
        async fn scope(&self, _: &http::HeaderMap) -> Result<Scope> {
            let cluster = Cluster {
                name: "cache/new".to_owned(),
                is_whole: true,
                datasets: vec![Dataset::default(); self.0],
                ..Cluster::default()
            };
            Ok(Scope {
                clusters: vec![cluster],
                ..Scope::default()
            })
        }
    }

    async fn get(datasets: usize, route: &str) -> Response<String> {
        let request = http::Request::get(route).body(()).unwrap().into_parts().0;
        respond(&Leaderless(datasets), &request).await
    }

    #[tokio::test]
    async fn a_cluster_without_a_leader_is_named_if_it_has_datasets_and_skipped_if_not() {
        for route in [
            "/workers",
            "/masters",
            "/jobs",
            "/usage",
            "/search",
            "/api/v1/top",
        ] {
            assert_eq!(get(0, route).await.status(), StatusCode::OK, "{route}");
            assert!(
                get(1, route)
                    .await
                    .body()
                    .contains("cache/new: no master leads"),
                "{route}"
            );
        }
    }

    #[tokio::test]
    async fn too_long_a_csv_file_is_refused_before_a_master_is_asked() {
        let refused = get(501, "/usage.csv?since=400d").await;
        assert!(refused.body().contains("200,000 lines"), "{refused:?}");
    }
}
