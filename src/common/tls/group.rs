//! Reads a group: the certificate, key and CA files that one side of a connection uses.

use std::{fmt, fs::File, io::Read, path::PathBuf};

use crate::error::TlsError;

/// Maximum size of one file. A bundle of all public CAs takes a quarter of this size.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Where PEM comes from.
#[derive(Clone, PartialEq, Eq)]
pub enum Source {
    /// A file, which is reloaded when it changes.
    File(PathBuf),
    /// Bytes in memory, which never change.
    Given {
        /// The name to show in messages, such as "the given CA".
        name: &'static str,
        pem: Vec<u8>,
    },
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Given { name, .. } => f.write_str(name),
        }
    }
}

/// Shows only the name, because the bytes may be a private key.
impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Source({self})")
    }
}

impl Source {
    /// Reads the PEM text, however the file was saved.
    fn read(&self) -> Result<Vec<u8>, TlsError> {
        const WANTED: &str = "a PEM file is needed, with lines such as -----BEGIN CERTIFICATE-----";
        let form = |why: String| TlsError::Form { file: self.to_string(), why };
        let bytes = self.bytes()?;
        if bytes.iter().all(u8::is_ascii_whitespace) {
            return Err(form(format!("is empty; {WANTED}")));
        }
        // DER and PKCS#12 both begin with these bytes, the header of an ASN.1 sequence of over 127
        // bytes.
        if let [0x30, 0x81..=0x84, ..] = bytes.as_slice() {
            let why = "is DER or PKCS#12, and not PEM; `openssl x509 -inform der`, `openssl pkey -inform der` and `openssl pkcs12 -nodes` \
                       convert them to PEM";
            return Err(form(why.to_owned()));
        }
        ringfence_input::pem(&bytes).map_err(|why| form(format!("{why}; {WANTED}")))
    }

    fn bytes(&self) -> Result<Vec<u8>, TlsError> {
        let path = match self {
            Self::Given { pem, .. } => return Ok(pem.clone()),
            Self::File(path) => path,
        };
        let unreadable = |why: String| TlsError::Unreadable { file: self.to_string(), why };
        // Accept only regular files: opening a pipe would block, and the pipe would be empty at the
        // next reload.
        let kind = std::fs::metadata(path).map_err(|error| unreadable(error.to_string()))?;
        if kind.is_dir() {
            return Err(unreadable("it is a directory".to_owned()));
        }
        if !kind.is_file() {
            return Err(unreadable("it is not a regular file, so it can't be reloaded".to_owned()));
        }
        let mut bytes = Vec::new();
        let opened = File::open(path).map_err(|error| unreadable(error.to_string()))?;
        opened.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|error| unreadable(error.to_string()))?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(unreadable(format!("it has more than {FILE_BYTES_MAX} bytes, which no certificate needs")));
        }
        Ok(bytes)
    }
}

/// The certificate, key and CAs that one side of a connection uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// This side's certificate chain (leaf first), and its private key.
    pub identity: Option<(Source, Source)>,
    /// The CAs that sign the other side's certificates. Without them, a server doesn't ask for
    /// client certificates.
    pub ca: Option<Source>,
    /// For a cluster member, the host name under which the other members reach this member. If set,
    /// the member checks its own certificate just as the other members will: for this name, against
    /// the group's CAs, and for both server and client use.
    pub member: Option<String>,
}

/// The contents of a group's files.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) cert: Vec<u8>,
    pub(crate) key: Vec<u8>,
    pub(crate) ca: Vec<u8>,
}

impl Group {
    pub(crate) fn read(&self) -> Result<Contents, TlsError> {
        let read = |source: Option<&Source>| source.map_or_else(|| Ok(Vec::new()), Source::read);
        Ok(Contents {
            cert: read(self.identity.as_ref().map(|(cert, _)| cert))?,
            key: read(self.identity.as_ref().map(|(_, key)| key))?,
            ca: read(self.ca.as_ref())?,
        })
    }

    /// Whether any source is a file, so that a reload can find changes.
    pub(crate) fn can_change(&self) -> bool {
        let identity = self.identity.iter().flat_map(|(cert, key)| [cert, key]);
        identity.chain(&self.ca).any(|source| matches!(source, Source::File(_)))
    }

    /// Returns the name of the CAs for messages.
    pub(crate) fn ca_name(&self) -> String {
        self.ca.as_ref().map_or_else(|| "the CAs".to_owned(), ToString::to_string)
    }
}
