//! Reads the host names and origins that browsers may use.

use ringfence_input::address;

use super::Reader;

impl Reader<'_> {
    /// Reads host names, separated by commas or spaces.
    pub fn names(&mut self, key: &str) -> Option<Vec<String>> {
        self.list(key, "host names without ports, separated by commas, such as ringfence.example.org", |name| {
            address::check(&format!("{name}:1")).is_ok()
        })
    }

    /// Reads origins in the form that browsers send, separated by commas or spaces.
    pub fn origins(&mut self, key: &str) -> Option<Vec<String>> {
        self.list(
            key,
            "origins, separated by commas, such as https://ops.example.org or http://localhost:3000",
            |origin| {
                let host = ["http://", "https://"].iter().find_map(|scheme| origin.strip_prefix(scheme));
                host.is_some_and(|host| {
                    let has_port =
                        host.rsplit_once(':').is_some_and(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
                    address::check(&if has_port { host.to_owned() } else { format!("{host}:1") }).is_ok()
                })
            },
        )
    }

    /// Reads a list. Converts each item to lower case and strips trailing slashes, to match what
    /// browsers send.
    pub(super) fn list(&mut self, key: &str, form: &str, is_good: impl Fn(&str) -> bool) -> Option<Vec<String>> {
        let text = self.text(key, form)?;
        let parts = text.split([',', ';', ' ']).map(|part| part.trim().trim_end_matches('/').to_ascii_lowercase());
        let list: Vec<String> = parts.filter(|part| !part.is_empty()).collect();
        match list.iter().find(|part| !is_good(part)) {
            Some(wrong) => {
                self.bad(key, format!("has {wrong:?}; it must be {form}"));
                None
            }
            None => Some(list),
        }
    }
}
