//! The members that this client has connections to.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use super::{address::Address, dial::Dialer, member::Member};

#[derive(Debug)]
pub(crate) struct Pool {
    dialer: Dialer,
    members: Mutex<BTreeMap<Address, Arc<Member>>>,
}

impl Pool {
    pub(crate) fn new(dialer: Dialer) -> Self {
        Self { dialer, members: Mutex::default() }
    }

    /// The address that is meant by what people and members write.
    pub(crate) fn address(&self, endpoint: &str) -> Result<Address, String> {
        Address::parse(endpoint, self.dialer.scheme())
    }

    /// Must be called within the runtime.
    pub(crate) fn member(&self, address: &Address) -> Arc<Member> {
        let mut members = self.members.lock();
        if let Some(member) = members.get(address) {
            return member.clone();
        }
        let member = Arc::new(Member::new(address.clone(), self.dialer.clone()));
        members.insert(address.clone(), member.clone());
        member
    }

    /// Forgets members that are no more. Calls to them go on.
    pub(crate) fn keep_only(&self, addresses: &[Address]) {
        self.members.lock().retain(|address, _| addresses.contains(address));
    }
}
