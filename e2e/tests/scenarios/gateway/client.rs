//! An S3 client that sends exactly what a scenario says, also what no SDK would.

use ring::{digest, hmac};
use std::{
    collections::BTreeMap,
    fmt::{Display, Write as _},
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) address: String,
    pub(crate) id: String,
    pub(crate) secret: String,
}

pub(crate) struct Request<'a> {
    client: &'a Client,
    method: &'a str,
    region: &'a str,
    path: String,
    query: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
    body: &'a [u8],
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    headers: BTreeMap<String, String>,
    /// As far as it has come.
    pub(crate) body: Vec<u8>,
}

pub(crate) struct Connection(pub(crate) BufReader<TcpStream>);

fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

fn encode(text: &str, kept: &[u8]) -> String {
    text.bytes().fold(String::new(), |mut encoded, byte| {
        if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) || kept.contains(&byte) {
            encoded.push(byte.into());
        } else {
            write!(encoded, "%{byte:02X}").unwrap();
        }
        encoded
    })
}

impl Client {
    /// `path`: bucket and key, as they are.
    pub(crate) fn request<'a>(&'a self, method: &'a str, path: &str) -> Request<'a> {
        Request {
            client: self,
            method,
            region: "anywhere",
            path: format!("/{}", encode(path, b"/")),
            query: BTreeMap::new(),
            headers: BTreeMap::new(),
            body: b"",
        }
    }

    pub(crate) fn get(&self, path: &str) -> Response {
        self.request("GET", path).send()
    }

    pub(crate) fn put(&self, path: &str, body: &[u8]) -> Response {
        self.request("PUT", path).body(body).send()
    }

    pub(crate) fn delete(&self, path: &str) -> Response {
        self.request("DELETE", path).send()
    }

    /// All keys and common prefixes of a listing, in their order, page by page.
    pub(crate) fn list(&self, bucket: &str, query: &[(&str, &str)]) -> Vec<String> {
        let (mut all, mut token) = (Vec::new(), String::new());
        loop {
            let request = self
                .request("GET", bucket)
                .query(&[("list-type", "2"), ("continuation-token", &token)]);
            let page = request.query(query).send().ok();
            let mut keys = [page.all("Key"), page.all("Prefix").split_off(1)].concat();
            keys.sort();
            all.extend(keys);
            match page.all("NextContinuationToken").pop() {
                Some(next) => token = next,
                None => return all,
            }
        }
    }

    pub(crate) fn start_upload(&self, path: &str) -> String {
        self.request("POST", path)
            .query(&[("uploads", "")])
            .send()
            .ok()
            .all("UploadId")
            .remove(0)
    }

    pub(crate) fn put_part(&self, path: &str, (id, number): (&str, u32), body: &[u8]) -> Response {
        let query = [("uploadId", id), ("partNumber", &number.to_string())];
        self.request("PUT", path).query(&query).body(body).send()
    }

    pub(crate) fn complete(&self, path: &str, id: &str, parts: &[(u32, &str)]) -> Response {
        let mut body = "<CompleteMultipartUpload>".to_owned();
        for (number, etag) in parts {
            write!(
                body,
                "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
            )
            .unwrap();
        }
        body.push_str("</CompleteMultipartUpload>");
        self.request("POST", path)
            .query(&[("uploadId", id)])
            .body(body.as_bytes())
            .send()
    }

    pub(crate) fn connect(&self) -> Connection {
        let stream = TcpStream::connect(&self.address).unwrap();
        stream
            .set_read_timeout(Some(Duration::from_mins(1)))
            .unwrap();
        Connection(BufReader::new(stream))
    }
}

impl<'a> Request<'a> {
    pub(crate) fn query(mut self, pairs: &[(&str, &str)]) -> Self {
        self.query.extend(
            pairs
                .iter()
                .map(|(name, value)| (encode(name, b""), encode(value, b""))),
        );
        self
    }

    /// Takes the place of the one that the request would have.
    pub(crate) fn header(mut self, name: &str, value: impl Display) -> Self {
        self.headers.insert(name.to_owned(), value.to_string());
        self
    }

    pub(crate) fn region(self, region: &'a str) -> Self {
        Request { region, ..self }
    }

    pub(crate) fn body(self, body: &'a [u8]) -> Self {
        Request { body, ..self }
    }

    /// The request line and the headers, all of them signed.
    pub(crate) fn head(&self) -> String {
        let now = jiff::Timestamp::now()
            .strftime("%Y%m%dT%H%M%SZ")
            .to_string();
        let mut headers = BTreeMap::from([
            ("content-length".to_owned(), self.body.len().to_string()),
            ("host".to_owned(), self.client.address.clone()),
            ("x-amz-content-sha256".to_owned(), sha256(self.body)),
            ("x-amz-date".to_owned(), now.clone()),
        ]);
        headers.extend(self.headers.clone());
        let query: Vec<_> = self
            .query
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        let lines: Vec<_> = headers
            .iter()
            .map(|(name, value)| format!("{name}:{value}"))
            .collect();
        let (names, query) = (
            headers.keys().cloned().collect::<Vec<_>>().join(";"),
            query.join("&"),
        );
        let (method, path, payload) = (self.method, &self.path, &headers["x-amz-content-sha256"]);
        let canonical = format!(
            "{method}\n{path}\n{query}\n{}\n\n{names}\n{payload}",
            lines.join("\n")
        );
        let scope = format!("{}/{}/s3/aws4_request", &now[..8], self.region);
        let signed = format!(
            "AWS4-HMAC-SHA256\n{now}\n{scope}\n{}",
            sha256(canonical.as_bytes())
        );
        let key = format!("AWS4{}", self.client.secret).into_bytes();
        let signature = scope.split('/').chain([&*signed]).fold(key, |key, text| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes())
                .as_ref()
                .to_vec()
        });
        format!(
            "{method} {path}?{query} HTTP/1.1\r\n{}\r\nauthorization: AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={}\r\n\r\n",
            lines.join("\r\n"),
            self.client.id,
            hex(&signature)
        )
    }

    /// Sends it on a new connection.
    pub(crate) fn start(&self) -> Connection {
        let mut connection = self.client.connect();
        connection.write(self.head().as_bytes());
        connection.write(self.body);
        connection
    }

    pub(crate) fn send(&self) -> Response {
        match self.method {
            "HEAD" => self.start().head(),
            _ => self.start().response(),
        }
    }
}

impl Connection {
    pub(crate) fn write(&mut self, bytes: &[u8]) {
        self.0.get_mut().write_all(bytes).unwrap();
    }

    /// The next response without its body. Its status is 0 if the connection has ended.
    pub(crate) fn head(&mut self) -> Response {
        let mut lines = (&mut self.0)
            .lines()
            .map_while(Result::ok)
            .take_while(|line| !line.is_empty());
        let status = lines.next().map_or(0, |line| line[9..12].parse().unwrap());
        let header = |line: String| {
            line.split_once(": ")
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
        };
        let (headers, body) = (lines.filter_map(header).collect(), Vec::new());
        Response {
            status,
            headers,
            body,
        }
    }

    pub(crate) fn response(&mut self) -> Response {
        let head = self.head();
        self.finish(head)
    }

    /// The status is 0 if the last one is missing.
    fn chunks(&mut self, mut response: Response) -> Response {
        loop {
            let line = (&mut self.0)
                .lines()
                .map_while(Result::ok)
                .find(|line| !line.is_empty());
            match line.map(|line| u64::from_str_radix(&line, 16).unwrap()) {
                None => {
                    return Response {
                        status: 0,
                        ..response
                    };
                }
                Some(0) => return response,
                Some(length) => drop((&mut self.0).take(length).read_to_end(&mut response.body)),
            }
        }
    }

    pub(crate) fn finish(&mut self, mut head: Response) -> Response {
        if head.header("transfer-encoding") == "chunked" {
            return self.chunks(head);
        }
        let length = head.header("content-length").parse().unwrap_or(0);
        // What has come stays in the body.
        let _ = (&mut self.0).take(length).read_to_end(&mut head.body);
        head
    }
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    #[track_caller]
    pub(crate) fn ok(self) -> Response {
        assert!(
            matches!(self.status, 200..300),
            "{}: {}",
            self.status,
            self.body.escape_ascii()
        );
        self
    }

    /// The texts of the elements with a name.
    pub(crate) fn all(&self, element: &str) -> Vec<String> {
        let body = String::from_utf8_lossy(&self.body);
        let (open, close) = (format!("<{element}>"), format!("</{element}>"));
        let texts = body
            .split(&open)
            .skip(1)
            .filter_map(|rest| rest.split_once(&close));
        texts.map(|(text, _)| text.to_owned()).collect()
    }

    /// Such as `404 NoSuchKey`.
    pub(crate) fn outcome(&self) -> String {
        format!("{} {}", self.status, self.all("Code").concat())
            .trim()
            .to_owned()
    }
}
