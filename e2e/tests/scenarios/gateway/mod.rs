//! The S3 gateway of `forebay local`, request by request. `clients/s3` has the tests with real clients.

mod beside_mount;
pub(crate) mod client;
mod copies;
mod headers;
mod limits;
mod objects;
mod strict;

use crate::{
    store::Store,
    world::{BUCKET, World},
};
use client::Client;
use forebay_testkit::process::{Forebay, Running};
use std::{ops::Deref, time::Duration};

const OPTIONS: [&str; 4] = ["--option", "write=through", "--option", "sync=never"];

/// A gateway with the bucket `box`, which is that directory of the store.
struct Gateway {
    client: Client,
    process: Running,
    store: Store,
}

impl Deref for Gateway {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Gateway {
    /// On a bucket, and on a directory.
    fn both(more: &[&str]) -> [Gateway; 2] {
        Store::both(OPTIONS).map(|store| Gateway::start(store, more))
    }

    fn on_bucket(more: &[&str]) -> Gateway {
        Gateway::with_objects(&[], more)
    }

    /// On a bucket that has these before.
    fn with_objects(objects: &[(&str, &[u8])], more: &[&str]) -> Gateway {
        let store = Store {
            world: World::new(),
            is_directory: false,
            options: OPTIONS,
        };
        for (key, content) in objects {
            store.put(key, content);
        }
        Gateway::start(store, more)
    }

    /// `more` comes first, so that it may name a mount point.
    fn start(store: Store, more: &[&str]) -> Gateway {
        let dir = store.world.dir.path();
        let command = if store.is_directory {
            Forebay::new("local")
                .unwrap()
                .args(more)
                .arg(store.path(""))
        } else {
            store
                .world
                .with_store("local")
                .args(more)
                .arg(format!("s3://{BUCKET}"))
        };
        let tier = format!("--tier=SSD={}:1GiB", dir.join("cache").display());
        let command = command
            .args(store.options)
            .args(["--s3=0", &tier, "--data-dir"])
            .arg(dir.join("state"));
        let mut process = command.spawn().unwrap();
        let starts = [
            "AWS_ACCESS_KEY_ID=",
            "AWS_SECRET_ACCESS_KEY=",
            "AWS_ENDPOINT_URL_S3=http://",
            "ready ",
        ];
        let [id, secret, address, _] = starts.map(|start| {
            let line = process.line(Duration::from_mins(1)).unwrap();
            line.strip_prefix(start).unwrap().to_owned()
        });
        let client = Client {
            address,
            id,
            secret,
        };
        client.put("box", b"").ok();
        Gateway {
            client,
            process,
            store,
        }
    }

    fn store_requests(&self) -> u64 {
        self.store.world.server.stats().requests()
    }
}

fn noise(seed: u64, size: u64) -> Vec<u8> {
    forebay_testkit::s3::synthetic(seed, size)
        .bytes(0..size)
        .unwrap()
}
