//! `protogen SOURCES OUT` compiles the .proto files below the directory `SOURCES`, without a protoc
//! binary. `OUT` gets one file for each package, the same for the simulated network in `sim`, and
//! the descriptors.

use std::{
    env,
    error::Error,
    fs, io,
    path::{Path, PathBuf},
};

use prost::Message;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [sources, out] = arguments.as_slice() else {
        return Err("usage: protogen SOURCES OUT".into());
    };
    let (sources, out) = (Path::new(sources), Path::new(out));
    let descriptors = out.join("descriptors.bin");
    fs::create_dir_all(out)?;
    fs::write(&descriptors, protox::compile(proto_files(sources)?, [sources])?.encode_to_vec())?;
    // tonic reads the descriptors, and no .proto file.
    tonic_build::configure()
        .out_dir(out)
        .bytes(["."])
        .file_descriptor_set_path(&descriptors)
        .emit_rerun_if_changed(false)
        .skip_protoc_run()
        .compile_protos(&["unused.proto"], &["."])?;
    Ok(())
}

/// Sorts the files, so that the output is the same on every machine.
fn proto_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(proto_files(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "proto") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
