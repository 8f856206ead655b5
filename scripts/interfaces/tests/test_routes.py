"""Planted changes of the console, the gateway and the webhook."""

from typing import ClassVar

from interfaces.kinds import console, gateway, webhook
from interfaces.tests.planting import Planting


class Console(Planting):
    kind = console.CONSOLE
    files: ClassVar = {
        f"{console.SOURCES}routes.rs": """
            const ROUTES: &[(&str, &str)] = &[("GET", "/api/v1/search"), ("GET", "/usage.csv")];
            fn answer() {
                scope.path(query);
                match name {
                    "search" => form.of(&files::search(query)),
                    _ => text(files::csv(query)),
                }
            }
        """,
        f"{console.SOURCES}api/files.rs": r"""
            fn of(cluster: &Cluster) -> Snapshot {}
            fn path(query: &Query) { query.bytes("path") }
            fn paged(query: &Query) { query.value("page", "a number", parse) }
            fn search(query: &Query) -> Result<Paged<Row>> {
                let size = |key| query.value(key, "a size", parse);
                size("min_size");
                paged(query)
            }
            fn csv(query: &Query) { paged(query); "date,opens\r\n" }
        """,
        f"{console.SOURCES}views.rs": """
            #[derive(Serialize)]
            struct Paged<T> { rows: Vec<T> }
            #[derive(Serialize)]
            struct Row { length: u64 }
        """,
    }

    def test_breaks(self):
        self.caught("GET /api/v1/search is missing", ('"GET"', '"POST"'))
        self.caught("GET /usage.csv is missing", ("/usage", "/costs"))
        self.caught("search ?path is missing", ('"path"', '"dir"'))
        self.caught("search ?min_size is missing", ("min_size", "larger"))
        self.caught("usage.csv ?page is missing", ("paged(query);", ""))
        self.caught("column opens was 2 and is 3", ("date,", "date,hour,"))
        self.caught("rows[].length is missing", ("length", '#[serde(alias = "length")] size'))
        self.caught("was integer and is integer|null", ("u64", "Option<u64>"))

    def test_compatible_changes(self):
        self.allowed(("Row", "File"), ("paged", "page_of"), ("a size", "bytes"))
        self.allowed(("u64", "u64, name: String"), ("opens", "opens,hits"))
        self.allowed(("= &[", '= &[("GET", "/search"), '), ('size("', 'size("max"); size("'))
        self.allowed(("length", '#[serde(rename = "length")] size'))


class Gateway(Planting):
    kind = gateway.GATEWAY
    files: ClassVar = {
        f"{gateway.SOURCES}api.rs": """
            impl S3 for Api {
                async fn list_objects_v2(&self) {}
            }
            impl S3Route for Hints {
                fn is_match(&self) -> bool { method == Method::POST && matches!(it, "ahead") }
            }
        """
    }

    def test_changes(self):
        self.caught("operation ListObjectsV2 is missing", ("_v2", ""))
        self.caught("POST ?ahead is missing", ("POST", "PUT"))
        self.caught("POST ?ahead is missing", ("ahead", "next"))
        self.allowed(("Api {", "Buckets { fn get_object() {}"), ('"ahead"', '"next" | "ahead"'))


class Webhook(Planting):
    kind = webhook.WEBHOOK
    files: ClassVar = {
        f"{webhook.MODULE}.rs": """
            #[derive(Deserialize)]
            #[serde(default, rename_all = "camelCase")]
            struct Notification { changes: Option<Vec<Change>>, is_lost: bool }
            #[derive(Deserialize)]
            struct Change { path: String }
        """
    }

    def test_breaks(self):
        self.caught("body.changes[].path is missing", ("path", "key"))
        self.caught("body.isLost is missing", (', rename_all = "camelCase"', ""))
        self.caught("body.isLost has become required", ("default, ", ""))
        self.caught("changes[].size has become required", ("String", "String, size: u64"))
        self.caught("took boolean and takes integer", ("bool", "u8"))

    def test_compatible_changes(self):
        self.allowed(("path", '#[serde(alias = "path")] key'), ("Change", "Event"))
        self.allowed(("String", "Option<String>, size: Option<u64>"), ("bool", "bool, more: u8"))
