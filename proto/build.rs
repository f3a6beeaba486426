//! Compiles the .proto files without a protoc binary, and keeps their descriptors for gRPC
//! reflection.

use std::{env, fs, path::PathBuf};

use prost::Message;

const FILES: [&str; 12] = [
    "ringfence/v1/access.proto",
    "ringfence/v1/cluster.proto",
    "ringfence/v1/common.proto",
    "ringfence/v1/election.proto",
    "ringfence/v1/history.proto",
    "ringfence/v1/kv.proto",
    "ringfence/v1/lock.proto",
    "ringfence/v1/pipeline.proto",
    "ringfence/v1/session.proto",
    "ringfence/v1/watch.proto",
    "ringfence/storage/v1/storage.proto",
    "ringfence/peer/v1/peer.proto",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=ringfence");
    let descriptors = protox::compile(FILES, ["."])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let path = out.join("descriptors.bin");
    fs::write(&path, descriptors.encode_to_vec())?;
    tonic_build::configure()
        .bytes(["."])
        .file_descriptor_set_path(&path)
        // tonic gets ready-made descriptors and compiles no file, so it must not ask cargo to watch
        // any. The `rerun-if-changed` line above covers the .proto files.
        .emit_rerun_if_changed(false)
        .skip_protoc_run()
        .compile_protos(&["unused.proto"], &["."])?;
    let newer = [("ringfence.v1.rs", "hold"), ("ringfence.v1.rs", "list_keys"), ("ringfence.peer.v1.rs", "find_holds")];
    for (file, method) in newer {
        let code = with_default_body(&fs::read_to_string(out.join(file))?, method);
        fs::write(out.join(file), code.ok_or(format!("no server trait has `{method}`"))?)?;
    }
    Ok(())
}

/// Makes a method of a server trait optional, so that earlier implementations still compile.
/// tonic's own option for that would change the streaming methods' types.
fn with_default_body(code: &str, method: &str) -> Option<String> {
    let declaration = code.find(&format!("  async fn {method}("))?;
    let (before, after) = code.split_at(declaration + code[declaration..].find(';')?);
    Some(format!("{before} {{ drop(request); Err(tonic::Status::unimplemented({method:?})) }}{}", &after[1..]))
}
