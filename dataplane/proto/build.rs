//! Generates the gRPC stubs, without protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "common",
        "master",
        "worker",
        "host",
        "write_back",
        "unsent",
        "scratch",
        "certificates",
        "locks",
        "keys",
        "gateway",
        "locations",
        "copies",
        "moves",
        "insight",
        "events",
        "recovery",
        "leases",
    ]
    .map(|n| format!("proto/forebay/v1/{n}.proto"));
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(files, ["proto"])?;
    // For the test that every method has a rule.
    let methods: String = descriptors
        .file
        .iter()
        .flat_map(|file| &file.service)
        .flat_map(|service| {
            let path = |method: &str| format!("/forebay.v1.{}/{method}\n", service.name());
            service.method.iter().map(move |method| path(method.name()))
        })
        .collect();
    let out = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("methods.txt"), methods)?;
    tonic_prost_build::configure()
        .bytes(".")
        .btree_map(".")
        // No secret is logged.
        .skip_debug([".forebay.v1.GatewayAccess.Key"])
        // Every call and answer is moved several times, and would be as large as these.
        .boxed(".forebay.v1.Call.what.operation")
        .boxed(".forebay.v1.Call.what.open_file")
        .boxed(".forebay.v1.Answer.what.applied")
        .boxed(".forebay.v1.Answer.what.open_file")
        .boxed(".forebay.v1.Answer.what.resolve")
        .boxed(".forebay.v1.LookupResponse.directory")
        .compile_fds(descriptors)?;
    Ok(())
}
