//! Tracks which parts of the public API the workload uses: calls, request fields and enum values.
//! The checkers can't find bugs in the unused parts.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use prost::{Message, encoding::decode_varint};
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet, field_descriptor_proto::Type};

/// The protobuf package of the public API.
const PACKAGE: &str = "ringfence.v1";

pub type Part = u16;

type ByName<'a, T> = BTreeMap<String, &'a T>;

/// The parts of the public API, read from its descriptors.
#[derive(Debug, Default)]
pub struct Api {
    /// Names of all parts, in the order in which they appear in the descriptors. Examples:
    /// `Kv.Put`, `PutRequest.key`, `ClaimMode.SHARED`.
    parts: Vec<String>,
    /// For each call's path, its part and the full name of its request.
    calls: BTreeMap<String, (Part, String)>,
    requests: BTreeMap<String, BTreeMap<u32, Field>>,
    enums: BTreeMap<String, BTreeMap<u64, Part>>,
}

#[derive(Debug)]
struct Field {
    part: Part,
    /// The full name of the field's message or enum type, if it has one.
    holds: Option<String>,
}

static API: LazyLock<Api> = LazyLock::new(|| Api::of(ringfence_proto::DESCRIPTORS));

impl Api {
    /// Returns the API that this build serves.
    #[must_use]
    pub fn get() -> &'static Self {
        &API
    }

    fn of(descriptors: &[u8]) -> Self {
        // Decoding can't fail: the build generates the descriptors, and a test checks that they
        // parse.
        let files = FileDescriptorSet::decode(descriptors).unwrap_or_default().file;
        let files: Vec<_> = files.iter().filter(|file| file.package() == PACKAGE).collect();
        let full = |name: &str| format!(".{PACKAGE}.{name}");
        let messages: BTreeMap<String, &DescriptorProto> =
            files.iter().flat_map(|file| &file.message_type).map(|message| (full(message.name()), message)).collect();
        let enums: BTreeMap<String, &EnumDescriptorProto> =
            files.iter().flat_map(|file| &file.enum_type).map(|one| (full(one.name()), one)).collect();
        let mut api = Self::default();
        for service in files.iter().flat_map(|file| &file.service) {
            for method in &service.method {
                let part = api.part(format!("{}.{}", service.name(), method.name()));
                let path = format!("/{PACKAGE}.{}/{}", service.name(), method.name());
                api.calls.insert(path, (part, method.input_type().to_owned()));
                api.reach(method.input_type(), &messages, &enums);
            }
        }
        api
    }

    fn part(&mut self, name: String) -> Part {
        self.parts.push(name);
        Part::try_from(self.parts.len() - 1).unwrap_or(Part::MAX)
    }

    /// Adds a message that requests can contain, with all its nested types.
    fn reach(&mut self, name: &str, messages: &ByName<'_, DescriptorProto>, enums: &ByName<'_, EnumDescriptorProto>) {
        let Some(message) = messages.get(name).filter(|_| !self.requests.contains_key(name)) else { return };
        let mut fields = BTreeMap::new();
        for field in &message.field {
            let part = self.part(format!("{}.{}", message.name(), field.name()));
            let holds = matches!(field.r#type(), Type::Message | Type::Enum).then(|| field.type_name().to_owned());
            fields.insert(field.number().unsigned_abs(), Field { part, holds });
        }
        self.requests.insert(name.to_owned(), fields);
        for field in &message.field {
            match enums.get(field.type_name()) {
                Some(one) => self.reach_enum(field.type_name(), one),
                None => self.reach(field.type_name(), messages, enums),
            }
        }
    }

    fn reach_enum(&mut self, name: &str, one: &EnumDescriptorProto) {
        if !self.enums.contains_key(name) {
            // Skip the value 0. It is the default, which protobuf never sends.
            let values = one.value.iter().filter(|value| value.number() != 0);
            let values = values.map(|value| {
                let part = self.part(format!("{}.{}", one.name(), value.name()));
                (u64::from(value.number().unsigned_abs()), part)
            });
            let values = values.collect();
            self.enums.insert(name.to_owned(), values);
        }
    }

    /// Lists the calls that were never used. For calls that were used, lists the fields and enum
    /// values that were never set.
    #[must_use]
    pub fn unused(&self, used: &BTreeSet<Part>) -> Vec<&str> {
        let mut wanted: BTreeSet<Part> = self.calls.values().map(|(part, _)| *part).collect();
        for (_, request) in self.calls.values().filter(|(part, _)| used.contains(part)) {
            self.gather(request, &mut BTreeSet::new(), &mut wanted);
        }
        wanted.difference(used).filter_map(|part| self.parts.get(usize::from(*part))).map(String::as_str).collect()
    }

    /// Collects all parts of a message or an enum, including those of nested types.
    fn gather<'a>(&'a self, name: &'a str, seen: &mut BTreeSet<&'a str>, parts: &mut BTreeSet<Part>) {
        if seen.insert(name) {
            parts.extend(self.enums.get(name).into_iter().flat_map(BTreeMap::values));
            for field in self.requests.get(name).into_iter().flat_map(BTreeMap::values) {
                parts.insert(field.part);
                field.holds.iter().for_each(|held| self.gather(held, seen, parts));
            }
        }
    }

    /// Returns the parts of the API that an encoded request uses. `path` is the gRPC path of its
    /// call.
    #[must_use]
    pub fn used(&self, path: &str, request: &[u8]) -> BTreeSet<Part> {
        let mut used = BTreeSet::new();
        if let Some((part, name)) = self.calls.get(path) {
            used.insert(*part);
            self.read(name, request, &mut used);
        }
        used
    }

    /// Decodes a message, and adds each field that is set to `used`. Stops at the first decoding
    /// error.
    fn read(&self, name: &str, mut bytes: &[u8], used: &mut BTreeSet<Part>) -> Option<()> {
        let fields = self.requests.get(name)?;
        while !bytes.is_empty() {
            let tag = decode_varint(&mut bytes).ok()?;
            let field = fields.get(&u32::try_from(tag >> 3).ok()?);
            let holds = field.and_then(|field| field.holds.as_deref());
            used.extend(field.map(|field| field.part));
            match tag & 7 {
                0 => {
                    let value = decode_varint(&mut bytes).ok()?;
                    used.extend(holds.and_then(|name| self.enums.get(name)?.get(&value)));
                }
                1 => bytes = bytes.get(8..)?,
                2 => {
                    let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
                    let (inner, rest) = bytes.split_at_checked(length)?;
                    bytes = rest;
                    if let Some(name) = holds {
                        self.read(name, inner, used);
                    }
                }
                5 => bytes = bytes.get(4..)?,
                _ => return None,
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use ringfence_proto::v1::{PutRequest, TxnOp, TxnRequest, txn_op};

    use super::*;

    fn names(used: &BTreeSet<Part>) -> Vec<&'static str> {
        used.iter().map(|part| Api::get().parts[usize::from(*part)].as_str()).collect()
    }

    #[test]
    fn a_request_uses_its_call_and_the_fields_that_are_set() {
        let put = PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
        let used = Api::get().used("/ringfence.v1.Kv/Put", &put.encode_to_vec());
        assert_eq!(names(&used), ["Kv.Put", "PutRequest.key", "PutRequest.value"]);
        let txn = TxnRequest { then: vec![TxnOp { op: Some(txn_op::Op::Put(put)) }], ..Default::default() };
        let used = Api::get().used("/ringfence.v1.Kv/Txn", &txn.encode_to_vec());
        assert!(names(&used).contains(&"TxnOp.put") && names(&used).contains(&"PutRequest.key"), "{:?}", names(&used));
    }

    #[test]
    fn every_unused_part_is_named() {
        let api = Api::get();
        let calls = api.unused(&BTreeSet::new());
        assert!(calls.contains(&"Lock.ForceRelease") && calls.contains(&"Kv.Put"), "{calls:?}");
        // The fields of an unused call aren't listed.
        assert!(!calls.iter().any(|part| part.contains("Request")), "{calls:?}");
        let put = PutRequest { key: "k".into(), ..Default::default() };
        let unused = api.unused(&api.used("/ringfence.v1.Kv/Put", &put.encode_to_vec()));
        assert!(unused.contains(&"PutRequest.value") && !unused.contains(&"PutRequest.key"), "{unused:?}");
        assert!(!unused.contains(&"Kv.Put") && !unused.contains(&"RangeRequest.key"), "{unused:?}");
    }
}
