//! Compiles the .proto files without a protoc binary.

use std::path::PathBuf;

const FILES: [&str; 8] = [
    "etcdserverpb/auth.proto",
    "etcdserverpb/cluster.proto",
    "etcdserverpb/kv.proto",
    "etcdserverpb/lease.proto",
    "etcdserverpb/maintenance.proto",
    "etcdserverpb/watch.proto",
    "v3electionpb/election.proto",
    "v3lockpb/lock.proto",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for package in ["authpb", "etcdserverpb", "mvccpb", "v3electionpb", "v3lockpb"] {
        println!("cargo::rerun-if-changed={package}");
    }
    let path = PathBuf::from(std::env::var("OUT_DIR")?).join("descriptors.bin");
    std::fs::write(&path, prost::Message::encode_to_vec(&protox::compile(FILES, ["."])?))?;
    tonic_build::configure()
        .bytes(["."])
        .file_descriptor_set_path(&path)
        // The descriptors are already compiled, so cargo needn't watch any file but those listed
        // above.
        .emit_rerun_if_changed(false)
        .skip_protoc_run()
        .compile_protos(&["unused.proto"], &["."])?;
    Ok(())
}
