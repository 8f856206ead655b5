//! A gateway whose keys the operator sets, and what the masters let its certificate do.

use super::{PATIENCE, Scene};
use crate::{gateway::client::Client, world::eventually};
use forebay_proto::v1::{
    self,
    gateway_access::{Key, Tenant, Window},
};
use forebay_testkit::{
    process::{Forebay, Running},
    tls_cluster::worker,
};
use forebay_types::{Code, Principal, policy::GATEWAYS};
use std::{fs, process::Command};

fn gateway(node: &str) -> Principal {
    let cluster = worker(node).cluster().unwrap().to_owned();
    let node = node.to_owned();
    Principal::Gateway { cluster, node }
}

/// With the keys `NAME` and `NAME-read`, and windows of bucket, prefix and path.
fn tenant(name: &str, secret: &str, windows: &[[&str; 3]]) -> Tenant {
    let key = |(id, writable)| Key {
        id,
        secret: secret.to_owned(),
        writable,
    };
    let window = |[bucket, prefix, path]: &[&str; 3]| Window {
        bucket: (*bucket).to_owned(),
        prefix: (*prefix).to_owned(),
        path: (*path).to_owned(),
        writable: true,
    };
    Tenant {
        name: name.to_owned(),
        keys: [(name.to_owned(), true), (format!("{name}-read"), false)]
            .map(key)
            .into(),
        windows: windows.iter().map(window).collect(),
    }
}

impl Scene {
    /// Returns it with its address.
    fn start_gateway(&mut self, more: &str) -> (Running, String) {
        self.start_worker("n1");
        let dir = self.world.dir.path();
        let master = &self.cluster.master;
        let tls = self.cluster.certificates(gateway("n1")).unwrap().unwrap();
        let config = format!(
            "listen = '127.0.0.1:0'\nmaster = '{master}'\nworker_socket = '{}/n1.sock'\ntls = {{dir = '{}'}}\n{more}",
            dir.display(),
            tls.display()
        );
        fs::write(dir.join("gateway.toml"), config).unwrap();
        let command = Forebay::new("gateway")
            .unwrap()
            .arg("--config")
            .arg(dir.join("gateway.toml"));
        let mut running = command.spawn().unwrap();
        let address = running.line(PATIENCE).unwrap().replace("ready ", "");
        (running, address)
    }

    fn announce(&self, tenants: Vec<Tenant>) {
        let operator = self.connect(Principal::Operator);
        let access = v1::GatewayAccess { tenants };
        self.call(async || operator.admin().set_gateway_access(access).await)
            .unwrap();
    }
}

#[test]
fn the_audit_log_names_the_key_of_each_change() {
    let mut scene = Scene::new();
    scene.world.put_bytes("a/data/old", b"old");
    scene.mount("/a/data", &[]).unwrap();
    let (running, address) = scene.start_gateway("");
    scene.add_ticket(GATEWAYS, "/a/data", true);
    scene.announce(vec![tenant("a", "secret", &[["data", "", "/a/data"]])]);
    let client = Client {
        address,
        id: "a".to_owned(),
        secret: "secret".to_owned(),
    };
    eventually("the gateway has the keys", PATIENCE, || {
        client.get("").status == 200
    });
    client.put("data/new", b"new").ok();
    let copy = client.request("PUT", "data/copy");
    copy.header("x-amz-copy-source", "data/old").send().ok();
    client.delete("data/old").ok();
    for (action, name) in [("write", "new"), ("write", "copy"), ("delete", "old")] {
        let line =
            format!(r#"who="key a" action="{action}" object="/a/data/{name}" outcome="done""#);
        eventually(&line, PATIENCE, || running.stderr().contains(&line));
    }
}

#[test]
fn no_key_reaches_the_claims_of_another_namespace() {
    let mut scene = Scene::new();
    scene.world.put_bytes("a/data/secret", b"of a");
    scene.world.put_bytes("b/data/hidden", b"not in the claim");
    scene.world.put_bytes("b/data/sub/own", b"of b");
    scene.mount("/a/data", &[]).unwrap();
    scene.mount("/b/data", &[]).unwrap();
    let (mut running, address) = scene.start_gateway("");
    let client = |id: &str, secret: &str| Client {
        address: address.clone(),
        id: id.to_owned(),
        secret: secret.to_owned(),
    };
    let a = client("a", "secret-1");
    let b = client("b", "secret-2");
    assert_eq!(a.get("").outcome(), "503 ServiceUnavailable");
    scene.add_ticket(GATEWAYS, "/a/data", true);
    scene.add_ticket(GATEWAYS, "/b/data/sub", true);
    let of_b = [
        ["data", "", "/b/data/sub"],
        ["lake", "b/data/sub/", "/b/data/sub"],
    ];
    let of_a = [
        ["data", "", "/a/data"],
        ["only-a", "", "/a/data"],
        ["lake", "a/data/", "/a/data"],
    ];
    scene.announce(vec![
        tenant("a", "secret-1", &of_a),
        tenant("b", "secret-2", &of_b),
    ]);
    eventually("the gateway has the keys", PATIENCE, || {
        b.get("").status == 200
    });

    assert_eq!(b.get("").all("Name"), ["data", "lake"]);
    assert_eq!(a.get("lake/a/data/secret").ok().body, b"of a");
    assert_eq!(b.list("lake", &[]), ["b/data/sub/own"]);
    assert_eq!(b.list("lake", &[("delimiter", "/")]), ["b/"]);
    assert!(b.list("data", &[("prefix", "../")]).is_empty());
    for path in [
        "only-a/secret",
        "data/secret",
        "data/../hidden",
        "data/../../../a/data/secret",
        "lake/a/data/secret",
        "lake/b/data/hidden",
    ] {
        assert_eq!(b.get(path).status, 404, "{path}");
        let copy = b
            .request("PUT", "data/stolen")
            .header("x-amz-copy-source", path);
        assert_eq!(copy.send().status, 404, "{path}");
        b.put(path, b"forged");
        b.delete(path);
    }
    assert_eq!(scene.world.stored("a/data/secret").unwrap(), b"of a");
    assert_eq!(
        scene.world.stored("b/data/hidden").unwrap(),
        b"not in the claim"
    );
    let id = a.start_upload("data/k");
    assert_eq!(
        b.put_part("data/k", (&id, 1), b"x").outcome(),
        "404 NoSuchUpload"
    );
    assert_eq!(
        b.complete("data/k", &id, &[(1, "part-1")]).outcome(),
        "404 NoSuchUpload"
    );
    assert_eq!(
        b.request("DELETE", "data/k")
            .query(&[("uploadId", &id)])
            .send()
            .outcome(),
        "404 NoSuchUpload"
    );
    a.put_part("data/k", (&id, 1), b"x").ok();

    let reader = client("b-read", "secret-2");
    assert_eq!(reader.get("data/own").ok().body, b"of b");
    for refused in [
        reader.put("data/own", b""),
        reader.delete("data/own"),
        b.put("new", b""),
        b.delete("data"),
    ] {
        assert_eq!(refused.outcome(), "403 AccessDenied");
    }
    b.put("data/new/x", b"x").ok();
    b.delete("data/new/x").ok();
    b.delete("data/own").ok();
    assert_eq!(
        scene.world.stored("b/data/sub/").unwrap(),
        b"",
        "the directory of the claim stays"
    );

    scene.announce(vec![tenant("b", "secret-3", &of_b)]);
    eventually("the old keys have ended", PATIENCE, || {
        b.get("").status == 403
    });
    assert_eq!(a.get("").outcome(), "403 InvalidAccessKeyId");
    client("b", "secret-3").get("").ok();
    assert!(running.terminate().unwrap().success());
    assert!(!running.stderr().contains("secret-"));
}

#[test]
fn the_masters_hold_a_gateway_to_its_tickets_and_its_node() {
    let mut scene = Scene::new();
    scene.mount("/a/data", &[]).unwrap();
    scene.mount("/b/data", &[]).unwrap();
    scene.start_worker("n1");
    scene.add_ticket(GATEWAYS, "/a/data", false);
    let attempts = |caller: Principal, path: &'static str| {
        let master = scene.connect(caller);
        let list = v1::ListKeysRequest {
            path: path.into(),
            ..v1::ListKeysRequest::default()
        };
        let create = v1::KeyPath {
            path: format!("{path}/new").into(),
        };
        let keys = v1::GatewayAccessRequest::default();
        [
            scene.call(async || master.keys().list(list).await).err(),
            scene
                .call(async || master.keys().create_directory(create).await)
                .err(),
            scene
                .call(async || master.gateways().access(keys).await)
                .err(),
        ]
    };
    let denied = Some(Code::PermissionDenied);
    assert_eq!(attempts(gateway("n1"), "/a/data"), [None, denied, None]);
    assert_eq!(attempts(gateway("n1"), "/b/data"), [denied, denied, None]);
    assert_eq!(
        attempts(gateway("n1"), "/a/data/../../b/data")[0],
        Some(Code::InvalidArgument)
    );
    assert_eq!(attempts(gateway("deleted"), "/a/data"), [denied; 3]);
    assert_eq!(attempts(super::node("n1"), "/a/data"), [denied; 3]);
}

#[test]
fn clients_can_use_https() {
    let mut scene = Scene::new();
    let content = scene.world.put("a/data/large", 1, 9 << 20);
    scene.mount("/a/data", &[]).unwrap();
    let https = scene.cluster.certificates(worker("any")).unwrap().unwrap();
    let (_running, address) = scene.start_gateway(&format!("https = '{}'", https.display()));
    scene.add_ticket(GATEWAYS, "/a/data", false);
    scene.announce(vec![tenant("a", "s", &[["data", "", "/a/data"]])]);
    let id = "a".to_owned();
    let secret = "s".to_owned();
    let client = Client {
        address,
        id,
        secret,
    };
    let program = "import socket, ssl, sys; _, ca, address, head = sys.argv; host, port = address.split(':'); \
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT); context.load_verify_locations(ca); \
        peer = context.wrap_socket(socket.create_connection((host, port)), server_hostname=host); \
        peer.sendall(head.encode()); sys.stdout.buffer.write(peer.makefile('rb').read())";
    let get = client
        .request("GET", "data/large")
        .header("connection", "close");
    let mut python = Command::new("python3");
    python
        .args(["-c", program])
        .arg(https.join("ca.crt"))
        .args([&client.address, &get.head()]);
    let content = content.bytes(0..9 << 20).unwrap();
    eventually("the object is read", PATIENCE, || {
        python.output().unwrap().stdout.ends_with(&content)
    });
}

#[test]
fn the_host_of_a_file_is_a_node_with_pods_of_the_volume() {
    let mut scene = Scene::new();
    for file in 0..20 {
        scene.world.put(&format!("a/data/{file}"), file, 1);
    }
    scene.mount("/a/data", &[]).unwrap();
    for node in ["n1", "n2", "n3"] {
        scene.start_worker(node);
    }
    let node = scene.grant("n1", "/a/data", false);
    let operator = scene.connect(Principal::Operator);
    let host = |node: &str| v1::Host {
        node: node.to_owned(),
        addresses: vec![format!("address of {node}")],
    };
    let hosts = ["n1", "n3", "without a worker"].map(host).into();
    let volumes = [("/a/data".to_owned(), v1::volume_pods::Volume { hosts })].into();
    scene
        .call(async || {
            operator
                .admin()
                .set_volume_pods(v1::VolumePods { volumes })
                .await
        })
        .unwrap();
    let ask = |file, volume: &str| {
        let request = v1::HostsRequest {
            ino: scene.resolve(&node, &format!("/a/data/{file}")).unwrap(),
            volume: volume.to_owned(),
        };
        scene
            .call(async || node.locations().hosts(request).await)
            .map(|it| it.into_inner().hosts)
    };
    let mut named: Vec<_> = (0..20)
        .flat_map(|file| ask(file, "/a/data").unwrap())
        .collect();
    assert_eq!(named.len(), 20);
    named.sort_by(|a, b| a.node.cmp(&b.node));
    named.dedup();
    assert_eq!(named, ["n1", "n3"].map(host));
    assert_eq!(ask(0, "another volume"), Err(Code::PermissionDenied));
}
