//! Generates an encoder for each request type of the API, because the simulated transport passes
//! requests as `dyn Any`. The script reads the list of RPCs from the API's descriptors, so nobody
//! has to maintain that list.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    use std::{env, fs, path::Path};

    use prost::Message;

    const DESCRIPTORS: &str = "../proto/generated/descriptors.bin";
    println!("cargo::rerun-if-changed={DESCRIPTORS}");
    let files = prost_types::FileDescriptorSet::decode(fs::read(DESCRIPTORS)?.as_slice())?.file;
    let mut lines = String::new();
    for file in files.iter().filter(|file| file.package() == "ringfence.v1") {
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
