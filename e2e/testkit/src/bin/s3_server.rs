//! Runs the S3 server of the tests for programs in other languages, and prints its port. It ends with a signal.

use forebay_testkit::s3::S3Server;

fn main() -> anyhow::Result<()> {
    let server = S3Server::remote_controlled()?;
    println!("{}", server.address().port());
    loop {
        std::thread::park();
    }
}
