//! `protogen SOURCES OUT [PACKAGE:METHOD…]` compiles the .proto files below the directory
//! `SOURCES`, without a protoc binary. `OUT` gets one file for each package, the same for the
//! simulated network in `sim`, and the descriptors. A server needn't implement the named methods.

use std::{
    env,
    error::Error,
    fs, io,
    path::{Path, PathBuf},
};

use prost::Message;

const USAGE: &str = "usage: protogen SOURCES OUT [PACKAGE:METHOD…]";

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [sources, out, optional_methods @ ..] = arguments.as_slice() else {
        return Err(USAGE.into());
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
    for name in optional_methods {
        let (package, method) = name.split_once(':').ok_or(USAGE)?;
        let path = out.join(format!("{package}.rs"));
        let code = fs::read_to_string(&path).map_err(|error| format!("can't read the package {package}: {error}"))?;
        let code = with_default_body(&code, method).ok_or(format!("no server trait has `{method}`"))?;
        fs::write(path, with_boxed_stream(&code, method).unwrap_or(code))?;
    }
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

/// Makes a method of a server trait optional, so that earlier implementations still compile.
/// tonic's own option for that would change the streaming methods' types.
fn with_default_body(code: &str, method: &str) -> Option<String> {
    let declaration = code.find(&format!("  async fn {method}("))?;
    let (before, after) = code.split_at(declaration + code[declaration..].find(';')?);
    Some(format!("{before} {{ drop(request); Err(tonic::Status::unimplemented({method:?})) }}{}", &after[1..]))
}

/// Replaces a streaming method's associated type, which can have no default, by a boxed stream.
/// Returns `None` for a unary method.
fn with_boxed_stream(code: &str, method: &str) -> Option<String> {
    let capitalize = |word: &str| word[..1].to_uppercase() + &word[1..];
    let name = method.split('_').map(capitalize).collect::<String>() + "Stream";
    let declared = code.find(&format!("type {name}:"))?;
    let (start, end) = (code[..declared].rfind("///")?, declared + code[declared..].find(';')? + 1);
    let item = code[declared..end].split_once("Result<")?.1.split_once(',')?.0.trim();
    let boxed = format!("BoxStream<{item}>");
    let code = format!("{}{}", &code[..start], code[end..].trim_start());
    Some(code.replace(&format!("Self::{name}"), &boxed).replace(&format!("T::{name}"), &boxed))
}
