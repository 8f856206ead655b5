//! A Dataset without static keys, served by an operator that has rights in one namespace only.

use super::*;
use axum::{Router, http::StatusCode, routing::post};
use k8s_openapi::api::authentication::v1::TokenReview;
use kube::api::PostParams;
use tokio::{net::TcpListener, sync::watch};

/// The keys that [`s3::Store`] accepts.
const KEYS: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
    <AccessKeyId>good</AccessKeyId><SecretAccessKey>x</SecretAccessKey><SessionToken>s</SessionToken>\
    <Expiration>2200-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult>\
    </AssumeRoleWithWebIdentityResponse>";

/// A token service that trusts the ServiceAccount `trainer`, with the number of keys that it has issued.
async fn token_service(client: Client, shutdown: &Shutdown) -> (SocketAddr, watch::Receiver<u32>) {
    let (count, issued) = watch::channel(0);
    let exchange = move |form: String| async move {
        let token = form
            .split('&')
            .find_map(|field| field.strip_prefix("WebIdentityToken="));
        let review = json!({"spec": {"token": token, "audiences": ["sts.amazonaws.com"]}});
        let review: TokenReview = serde_json::from_value(review).unwrap();
        let review = Api::all(client)
            .create(&PostParams::default(), &review)
            .await
            .unwrap();
        if review
            .status
            .and_then(|status| status.user?.username)
            .as_deref()
            != Some("system:serviceaccount:default:trainer")
        {
            return (StatusCode::FORBIDDEN, "");
        }
        count.send_modify(|count| *count += 1);
        (StatusCode::OK, KEYS)
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    shutdown.spawn(async {
        axum::serve(listener, Router::new().route("/", post(exchange)))
            .await
            .unwrap();
    });
    (address, issued)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kube-apiserver and forebay"]
async fn a_service_account_replaces_keys_in_a_watched_namespace() {
    let server = ApiServer::start().await;
    let kubectl = |line: &str| server.kubectl(&line.split(' ').collect::<Vec<_>>());
    for role in ["forebay-operator", "forebay-operator-secrets"] {
        kubectl(&format!("delete clusterrolebinding {role}"));
        for namespace in ["default", "forebay-system"] {
            kubectl(&format!(
                "create rolebinding {role} -n {namespace} --clusterrole={role} --serviceaccount=forebay-system:forebay-operator"
            ));
        }
    }
    let (admin, shutdown, at) = (server.client("admin"), Shutdown::new(), port());
    let settings = Settings {
        watch_namespaces: ["default".to_owned()].into(),
        ..settings(at)
    };
    let issuer = settings.certificates;
    operator(server.client("operator"), settings, &shutdown);
    let datasets: Api<Dataset> = Api::namespaced(admin.clone(), "default");
    let secrets: Api<Secret> = Api::namespaced(admin.clone(), "default");
    let key = async || {
        secrets.get("demo-seal").await.unwrap().data.unwrap()["key"]
            .0
            .clone()
    };
    let toml = |map: &str, role: &str| {
        kubectl(&format!(
            "get configmap {map} -o jsonpath={{.data.{role}\\.toml}}"
        ))
    };

    server.apply(CLUSTER);
    until(
        &Api::<Pod>::namespaced(admin.clone(), "default"),
        "demo-master-1",
        "there",
        |pod| pod.is_some(),
    )
    .await;
    let (first_key, dir) = (key().await, server.dir.path());
    let _master = master::master(
        &dir.join("master"),
        &toml("demo-master", "master"),
        &first_key,
        at,
        &server.pass(issuer, "demo-master-1"),
    );
    let ip = address();
    let pod = node_and_pod(&server, &admin, &ip).await;
    bind(&admin, &pod).await;
    let _worker = master::worker(
        &dir.join("worker"),
        &toml("demo-worker-default", "worker"),
        &first_key,
        at,
        &format!("{ip}:7100"),
        &server.pass(issuer, &pod),
    );

    let store = s3::Store::start("127.0.0.1:0").await;
    let (tokens, mut issued) = token_service(admin.clone(), &shutdown).await;
    for (account, reason) in [("default", "AccessDenied"), ("trainer", "TokenNotIssued")] {
        let identity = format!(
            "roleArn: 'arn:aws:iam::123456789012:role/r', tokenEndpoint: 'http://{tokens}'"
        );
        let dataset = dataset(&store.address, "bucket").replace("pathStyle: true", &identity);
        server.apply(&dataset.replace(
            "secretRef: {name: credentials}",
            &format!("auth: {{serviceAccountName: {account}}}"),
        ));
        dataset_says(&datasets, "imagenet", "Ready", "False", reason).await;
    }
    kubectl("create serviceaccount trainer");
    dataset_says(&datasets, "imagenet", "Ready", "True", "Readable").await;

    // The key is rotated. Master and worker still have the old file, as before the kubelet updates it.
    let before = *issued.borrow();
    kubectl("annotate secret demo-seal forebay.io/rotated-at-");
    let mounted_again = timeout(
        Duration::from_mins(1),
        issued.wait_for(|count| *count > before),
    );
    drop(mounted_again.await.unwrap().unwrap());
    assert!(key().await[32..] == first_key);
    server.apply("---\n{apiVersion: forebay.io/v1alpha1, kind: WarmupPolicy, metadata: {name: all, namespace: default}, spec: {datasetRef: {name: imagenet}}}");
    warmup_says(
        &Api::namespaced(admin.clone(), "default"),
        "all",
        "Complete",
        "True",
        "Succeeded",
    )
    .await;
    assert!(
        *issued.borrow() > before + 1,
        "the worker has exchanged the token, too"
    );
    shutdown.finish().await;
}
