//! Generates an encoder for each request type of the API, because the simulated transport passes
//! requests as `dyn Any`. The script reads the list of RPCs from the API's descriptors, so nobody
//! has to maintain that list.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    use std::{env, fs, path::Path};

    const PROTO: &str = "../proto";
    println!("cargo::rerun-if-changed={PROTO}/ringfence/v1");
    // With `--target`, cargo compiles this script without the target's flags.
    if env::var_os("CARGO_CFG_MADSIM").is_none() {
        return Ok(());
    }
    let files = fs::read_dir(Path::new(PROTO).join("ringfence/v1"))?;
    let files = files.map(|file| Ok(Path::new("ringfence/v1").join(file?.file_name())));
    let mut files = files.collect::<std::io::Result<Vec<_>>>()?;
    files.sort();
    let mut lines = String::new();
    for file in protox::compile(files, [PROTO])?.file {
        for service in &file.service {
            for method in &service.method {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                let request = method.input_type().rsplit('.').next().unwrap_or_default();
                lines.push_str(&format!("({path:?}, encoded::<ringfence_proto::v1::{request}>),\n"));
            }
        }
    }
    fs::write(Path::new(&env::var("OUT_DIR")?).join("requests.rs"), format!("&[\n{lines}]\n"))?;
    Ok(())
}
