use std::{collections::BTreeMap, io::Cursor};

use proptest::{collection::btree_map, prelude::*};

use crate::{Database, Layout, PAGE_BYTES};

type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

const NAMES: [&str; 3] = ["a", "b", "key"];

/// Generates a bucket's entries. The bucket may be empty, be small, have values larger than a page,
/// or need several levels of branch pages.
fn entries() -> impl Strategy<Value = Entries> {
    let bytes = |most| prop::collection::vec(any::<u8>(), 0..most);
    let key = prop::collection::vec(any::<u8>(), 1..200);
    let small = btree_map(key.clone(), bytes(50), 0..20);
    let large = btree_map(key.clone(), bytes(20_000), 0..10);
    let many = btree_map(key, bytes(20), 300..800);
    prop_oneof![4 => small, 2 => large, 1 => many]
}

fn written(buckets: &[Entries; 3]) -> Vec<u8> {
    let buckets = NAMES.into_iter().zip(buckets);
    let buckets = buckets.map(|(name, entries)| {
        let entries: Vec<_> = entries.clone().into_iter().collect();
        (name, Box::new(entries) as Box<dyn crate::Entries + Send + Sync>)
    });
    let layout = Layout::new(buckets.collect());
    let file: Vec<u8> = layout.pages().flatten().collect();
    assert_eq!(file.len() as u64, layout.bytes());
    file
}

fn read(file: &[u8]) -> std::io::Result<[Entries; 3]> {
    let mut database = Database::open(Cursor::new(file))?;
    let mut read = <[Entries; 3]>::default();
    for (name, entries) in NAMES.into_iter().zip(&mut read) {
        database.for_each(name, |key, value| {
            entries.insert(key.to_vec(), value.to_vec());
            Ok(())
        })?;
    }
    Ok(read)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

    #[test]
    fn a_written_database_reads_back(buckets in prop::array::uniform3(entries())) {
        prop_assert_eq!(read(&written(&buckets)).unwrap(), buckets);
    }

    /// Real snapshots have a checksum that catches accidental damage, so in practice only a crafted
    /// file reaches the reader with such damage.
    #[test]
    fn reading_a_damaged_database_never_panics(
        buckets in prop::array::uniform3(entries()),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..20),
    ) {
        let mut file = written(&buckets);
        for (at, byte) in changes {
            let at = at.index(file.len());
            file[at] = byte;
        }
        let _ = read(&file);
    }
}

#[test]
fn a_truncated_database_is_reported() {
    let entries = Entries::from([(b"k".to_vec(), vec![7; 3 * PAGE_BYTES])]);
    let file = written(&[entries.clone(), entries.clone(), entries]);
    for length in [0, 79, PAGE_BYTES + 20, 5 * PAGE_BYTES, file.len() - 1] {
        let error = read(&file[..length]).unwrap_err().to_string();
        let expected = if length < 80 { "neither of its first two pages" } else { "it is cut off" };
        assert!(error.contains(expected), "{length}: {error}");
    }
}

#[test]
fn the_newer_meta_page_wins_and_one_intact_page_is_enough() {
    let entries = Entries::from([(b"k".to_vec(), b"v".to_vec())]);
    let file = written(&[entries.clone(), entries.clone(), entries]);
    let transaction = |file: &[u8]| Database::open(Cursor::new(file.to_vec())).map(|found| found.meta().transaction);
    assert_eq!(transaction(&file).unwrap(), Layout::TRANSACTION);
    for (damaged, left) in [(20, Layout::TRANSACTION), (PAGE_BYTES + 20, 0)] {
        let mut file = file.clone();
        file[damaged] ^= 1;
        assert_eq!(transaction(&file).unwrap(), left);
    }
}

#[test]
fn a_tree_with_a_cycle_is_an_error() {
    let many: Entries = (0..1000_u16).map(|number| (number.to_be_bytes().to_vec(), vec![0; 50])).collect();
    let mut file = written(&[many, Entries::new(), Entries::new()]);
    // The first bucket's only branch page follows its leaves. Create a cycle by pointing that
    // page's first child at the page itself.
    let is_branch = |number: &usize| file[number * PAGE_BYTES + 8] == 1;
    let branch = (4..file.len() / PAGE_BYTES).find(is_branch).unwrap();
    file[branch * PAGE_BYTES + 24..][..8].copy_from_slice(&(branch as u64).to_le_bytes());
    assert!(read(&file).unwrap_err().to_string().contains("cycle"));
}
