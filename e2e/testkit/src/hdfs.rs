//! A real HDFS of one NameNode and one DataNode, from the jars in `HADOOP_CLASSPATH`.

use crate::{interrupt::Entered, port};
use anyhow::{Context as _, ensure};
use std::{
    env, fs,
    net::{IpAddr, SocketAddr},
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};
use tempfile::{NamedTempFile, TempDir};

const NAMENODE: &str = "org.apache.hadoop.hdfs.server.namenode.NameNode";
const DATANODE: &str = "org.apache.hadoop.hdfs.server.datanode.DataNode";
const START_LIMIT: Duration = Duration::from_mins(3);
const LOGGING: &str = "\
log4j.rootLogger=INFO,console
log4j.appender.console=org.apache.log4j.ConsoleAppender
log4j.appender.console.target=System.err
log4j.appender.console.layout=org.apache.log4j.PatternLayout
log4j.appender.console.layout.ConversionPattern=%p %c: %m%n
";

/// A Java program in the background; killed when this is dropped.
#[derive(Debug)]
pub struct Jvm {
    child: Child,
    log: NamedTempFile,
    _entered: Entered,
}

impl Jvm {
    /// Returns when its output contains `ready`. If it ends before, the error has its last lines.
    pub fn start(command: &mut Command, ready: &str) -> anyhow::Result<Jvm> {
        let log = NamedTempFile::new()?;
        command.stdin(Stdio::null());
        command
            .stdout(log.as_file().try_clone()?)
            .stderr(log.as_file().try_clone()?);
        let child = command.spawn().context("cannot start java")?;
        let mut jvm = Jvm {
            _entered: Entered::process(child.id()),
            child,
            log,
        };
        jvm.wait_for(ready)?;
        Ok(jvm)
    }

    /// Waits until its output contains `text`.
    pub fn wait_for(&mut self, text: &str) -> anyhow::Result<()> {
        let end = Instant::now() + START_LIMIT;
        loop {
            let is_running = self.child.try_wait()?.is_none();
            let log = String::from_utf8_lossy(&fs::read(&self.log)?).into_owned();
            if log.contains(text) {
                return Ok(());
            }
            let last = &log[log.rmatch_indices('\n').nth(40).map_or(0, |(at, _)| at)..];
            ensure!(
                is_running && Instant::now() < end,
                "java did not say '{text}': {last}"
            );
            thread::sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for Jvm {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The servers and their data; both end with it. Its superuser is the user of this process.
#[derive(Debug)]
pub struct Hdfs {
    servers: Vec<Jvm>,
    dir: TempDir,
    /// Where clients connect.
    pub address: SocketAddr,
    /// Where WebHDFS is served.
    pub web: SocketAddr,
}

impl Hdfs {
    /// Serves clients on `host`. `more` adds or replaces properties, and `krb5` configures Kerberos.
    pub fn start(host: IpAddr, more: &[(&str, &str)], krb5: Option<&Path>) -> anyhow::Result<Hdfs> {
        let mut hdfs = Hdfs {
            servers: Vec::new(),
            dir: TempDir::new()?,
            address: SocketAddr::new(host, port::reserve()?.port()),
            web: port::reserve()?,
        };
        hdfs.configure(more)?;
        if let Some(krb5) = krb5 {
            fs::copy(krb5, hdfs.dir.path().join("krb5.conf"))?;
        }
        output(hdfs.java(NAMENODE)?.args(["-format", "-nonInteractive"]))?;
        for (class, ready) in [
            (NAMENODE, "NameNode RPC up at"),
            (DATANODE, "Successfully sent block report"),
        ] {
            let server = Jvm::start(&mut hdfs.java(class)?, ready)?;
            hdfs.servers.push(server);
        }
        Ok(hdfs)
    }

    /// A command that runs a class with the configuration of this HDFS.
    pub fn java(&self, class: &str) -> anyhow::Result<Command> {
        let jars = env::var("HADOOP_CLASSPATH").context("HADOOP_CLASSPATH is not set: use make")?;
        let mut command = Command::new("java");
        command.current_dir(&self.dir).env("LC_ALL", "C.UTF-8");
        command.args(["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
        // Hadoop looks up the names of its peers, which must not wait for a DNS server.
        command.arg("-Djdk.net.hosts.file=hosts");
        command.args([
            "-Djava.security.krb5.conf=krb5.conf",
            "-cp",
            &format!(".:{jars}"),
            class,
        ]);
        Ok(command)
    }

    /// Runs `hdfs dfs` with these words, and returns what it prints.
    pub fn dfs(&self, line: &str) -> anyhow::Result<String> {
        output(
            self.java("org.apache.hadoop.fs.FsShell")?
                .args(line.split(' ')),
        )
    }

    /// The paths of all files below a directory, including hidden ones. They must have no blanks.
    pub fn files(&self, directory: &str) -> anyhow::Result<Vec<String>> {
        let listing = self.dfs(&format!("-ls -R {directory}"))?;
        let files = listing.lines().filter(|line| line.starts_with('-'));
        Ok(files
            .filter_map(|line| Some(line.rsplit_once(' ')?.1.to_owned()))
            .collect())
    }

    fn configure(&self, more: &[(&str, &str)]) -> std::io::Result<()> {
        let (dir, host) = (self.dir.path(), self.address.ip());
        let properties = [
            ("fs.defaultFS", &*format!("hdfs://{}", self.address)),
            ("hadoop.tmp.dir", &dir.join("data").display().to_string()),
            ("dfs.namenode.http-address", &self.web.to_string()),
            (
                "dfs.namenode.datanode.registration.ip-hostname-check",
                "false",
            ),
            (
                "dfs.datanode.address",
                &SocketAddr::new(host, 0).to_string(),
            ),
            ("dfs.datanode.hostname", &host.to_string()),
            ("dfs.datanode.http.address", "127.0.0.1:0"),
            ("dfs.datanode.ipc.address", "127.0.0.1:0"),
            ("dfs.permissions.enabled", "false"),
            ("dfs.replication", "1"),
            // So that a file of two parts has several blocks.
            ("dfs.blocksize", "7m"),
        ];
        let properties = properties.iter().chain(more).map(|(name, value)| {
            format!("<property><name>{name}</name><value>{value}</value></property>")
        });
        let properties = properties.collect::<Vec<_>>().join("\n");
        let site = format!("<configuration>\n{properties}\n</configuration>\n");
        fs::write(dir.join("core-site.xml"), &site)?;
        fs::write(dir.join("hdfs-site.xml"), site)?;
        fs::write(dir.join("log4j.properties"), LOGGING)?;
        let machine = fs::read_to_string("/proc/sys/kernel/hostname")?;
        fs::write(dir.join("hosts"), format!("127.0.0.1 localhost {machine}"))?;
        // The servers insist on their web pages.
        for pages in ["hdfs", "datanode"] {
            let pages = dir.join("webapps").join(pages).join("WEB-INF");
            fs::create_dir_all(&pages)?;
            fs::write(pages.join("web.xml"), "<web-app/>")?;
        }
        Ok(())
    }
}

fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().context("cannot start java")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {errors}");
    Ok(String::from_utf8(output.stdout)?)
}
