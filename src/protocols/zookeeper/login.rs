//! Turns a connection's address, certificate and credentials into its identities.

use std::{net::IpAddr, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use ringfence_core::{levels::LEVEL_SASL_SUPER, limits::IDENTITIES_MAX, tree::Identity};
use ringfence_zookeeper_wire::code;
use sha1::{Digest as _, Sha1};

use crate::{
    acl::{X509, to_id, user_of},
    limits::USER_BYTES_MAX,
    refusals::{Limit, Refused},
    sasl::{Exchange, Failure, SaslUsers, Step},
};

/// The settings for logins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Logins {
    /// The `digest` id that bypasses all ACL checks: `user:BASE64(SHA1(user:password))`.
    pub super_digest: Option<String>,
    /// The SASL users that bypass all ACL checks.
    pub sasl_superusers: Vec<String>,
    /// The subject of the certificate that bypasses all ACL checks.
    pub x509_superuser: Option<String>,
    /// The users that can log in with SASL.
    pub sasl_users: Option<SaslUsers>,
    /// The names that `ensemble` credentials may have. If the list is empty, every name is
    /// accepted.
    pub ensemble_names: Vec<String>,
}

impl Logins {
    /// Whether the text has the form of [`Self::super_digest`].
    pub fn is_digest(text: &str) -> bool {
        text.split_once(':').is_some_and(|(_, hash)| STANDARD.decode(hash).is_ok_and(|hash| hash.len() == 20))
    }

    /// Whether this cluster has the ensemble name that a client expects.
    pub(crate) fn is_ensemble(&self, name: &[u8]) -> bool {
        let names = &self.ensemble_names;
        name.is_empty() || names.is_empty() || names.iter().any(|own| own.as_bytes() == name)
    }
}

/// A client's verified certificate.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// The certificate's full subject, formatted as ZooKeeper formats it. It may be empty.
    pub subject: String,
    /// The user name under which Ringfence's roles apply to the client. It may be empty.
    pub name: String,
}

/// A connection's identities, and the state of its SASL login while one is in progress.
pub struct Login {
    pub ids: Vec<Identity>,
    /// The first login with its scheme, such as `sasl:anna`. The history of keys shows it.
    pub name: Option<Arc<String>>,
    /// The first SASL login, without its scheme.
    pub sasl_user: Option<String>,
    sasl: Exchange,
}

impl Login {
    pub fn new(address: IpAddr, certificate: Option<&Certificate>, settings: &Logins) -> Self {
        let mut ids = vec![Identity::Network(address.to_canonical(), None)];
        if let Some(Certificate { subject, name }) = certificate {
            // Add the short form `CN=name`, so that an ACL entry can match the name alone. Skip the
            // short form if the name contains `=` or a backslash, because such a name could imitate
            // the whole subject of another certificate.
            let short = (!name.is_empty() && !name.contains(['=', '\\'])).then(|| format!("CN={name}"));
            let both = Some(subject).filter(|subject| !subject.is_empty()).into_iter().chain(&short);
            ids.extend(both.map(|id| Identity::Named(format!("{X509}{id}"))));
            ids.dedup();
            ids.extend((settings.x509_superuser.as_ref() == Some(subject)).then_some(Identity::Superuser));
        }
        Self { ids, name: None, sasl_user: None, sasl: Exchange::default() }
    }

    /// Adds the identity that the credentials of an `addAuth` prove.
    pub fn authenticate(&mut self, scheme: &str, credentials: &[u8], settings: &Logins) -> Result<(), Refused> {
        match scheme {
            "digest" => {
                let text = String::from_utf8_lossy(credentials);
                let user = user_of(&text);
                let id = format!("{user}:{}", STANDARD.encode(Sha1::digest(credentials)));
                let superuser = (settings.super_digest.as_ref() == Some(&id)).then_some(Identity::Superuser);
                self.add(user, format!("digest:{id}"), superuser)?;
                // Credentials without a colon are all secret.
                if text.contains(':') {
                    self.name.get_or_insert_with(|| Arc::new(format!("digest:{user}")));
                }
                Ok(())
            }
            "ensemble" => Ok(()),
            // There is nothing to add: the connection got these identities when it was opened.
            "ip" | "x509" if self.ids.iter().any(|id| to_id(id).scheme == scheme) => Ok(()),
            _ => Err(code::AUTH_FAILED.into()),
        }
    }

    /// Takes a step of a SASL login, and returns the token for the client.
    pub fn sasl(&mut self, token: &[u8], settings: &Logins, level: u32) -> Result<Bytes, Failure> {
        let Step { token, user } = self.sasl.step(token, settings.sasl_users.as_ref())?;
        if let Some(user) = user {
            let superuser = settings.sasl_superusers.contains(&user).then_some(Identity::Superuser);
            let any_sasl = (user == "super" && level >= LEVEL_SASL_SUPER).then_some(Identity::SaslSuper);
            self.add(&user, format!("sasl:{user}"), superuser.or(any_sasl)).map_err(Failure::Over)?;
            self.name.get_or_insert_with(|| Arc::new(format!("sasl:{user}")));
            self.sasl_user.get_or_insert(user);
        }
        Ok(token.into())
    }

    fn add(&mut self, user: &str, id: String, further: Option<Identity>) -> Result<(), Limit> {
        if user.len() > USER_BYTES_MAX {
            return Err(Limit::UserBytes);
        }
        let new = [Some(Identity::Named(id)), further];
        let new: Vec<_> = new.into_iter().flatten().filter(|id| !self.ids.contains(id)).collect();
        if self.ids.len() + new.len() > IDENTITIES_MAX {
            return Err(Limit::Identities);
        }
        self.ids.extend(new);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use ringfence_core::tree::permission::READ;
    use ringfence_zookeeper_wire::Acl;

    use super::*;
    use crate::acl::from_wire;

    fn ids(subject: &str, name: &str) -> Vec<Identity> {
        let certificate = Certificate { subject: subject.into(), name: name.into() };
        let settings = Logins { x509_superuser: Some("CN=root,O=prod".into()), ..Logins::default() };
        Login::new(Ipv4Addr::LOCALHOST.into(), Some(&certificate), &settings).ids
    }

    #[test]
    fn a_certificate_is_identified_by_its_whole_subject() {
        let callers = [
            ids("CN=kafka,O=prod", "kafka"),
            ids("CN=kafka,O=test", "kafka"),
            ids("CN=kafka\\,O\\=prod", "kafka,O=prod"),
            ids("CN=root,O=test", "root"),
            ids("CN=root,O=prod", "root"),
        ];
        let readers = |scheme: &str, id: &str| {
            let acl = from_wire(&[Acl { perms: 1, scheme: scheme.into(), id: id.into() }], &callers[0]).unwrap();
            callers.each_ref().map(|ids| acl.allows(ids, READ))
        };
        assert_eq!(readers("auth", ""), [true, false, false, false, true]);
        assert_eq!(readers("x509", "CN=kafka,O=prod"), [true, false, false, false, true]);
        assert_eq!(readers("x509", "CN=kafka"), [true, true, false, false, true]);
    }
}
