//! Finds import cycles between the files of a crate.
//!
//! An import counts as a dependency on the file that defines the name, even if the name is reached
//! through re-exports. Tests and `mod` lines don't count.

use std::collections::{BTreeMap, BTreeSet};

use crate::{measure, tree::Source};

/// A path inside a crate, without `crate::`. The empty path stands for the crate's root.
type Path = Vec<String>;

/// Maximum length of a chain of re-exports to follow. The limit keeps a loop of re-exports from
/// being followed forever.
const RE_EXPORTS_MAX: usize = 8;

/// The folder of each crate, with a final slash: every folder that has a `lib.rs` or a `main.rs`.
pub fn crate_folders(sources: &[Source]) -> BTreeSet<&str> {
    let files = sources.iter().filter(|source| !source.is_test()).map(|source| source.path.as_str());
    let folders = files.filter_map(|path| path.strip_suffix("lib.rs").or(path.strip_suffix("main.rs")));
    folders.filter(|folder| folder.ends_with('/')).collect()
}

/// The imports between the files of one crate.
pub struct Imports(BTreeMap<String, BTreeSet<String>>);

impl Imports {
    /// Reads the crate in `folder`, which ends with a slash.
    pub fn of(sources: &[Source], folder: &str) -> Self {
        let mut inner = crate_folders(sources);
        inner.retain(|other| other.starts_with(folder) && *other != folder);
        let is_own = |source: &&Source| !source.is_test() && !inner.iter().any(|other| source.path.starts_with(other));
        // In a folder that also has a `lib.rs`, `main.rs` is a separate crate, so no file of the
        // library can import it.
        let has_library = sources.iter().any(|source| source.path == format!("{folder}lib.rs"));
        let root = if has_library { "lib" } else { "main" };
        let modules =
            Modules(sources.iter().filter(is_own).filter_map(|source| Module::read(source, folder, root)).collect());
        assert!(!modules.0.is_empty(), "there is no crate in {folder}");
        let imports = modules.0.iter().map(|(own, module)| {
            let homes = module.named.iter().filter_map(|path| modules.home(own, path, RE_EXPORTS_MAX));
            (module.file.clone(), homes.map(|home| home.file.clone()).filter(|file| *file != module.file).collect())
        });
        Self(imports.collect())
    }

    /// Returns every import, as the importing file and the imported one.
    pub fn all(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter().flat_map(|(from, all)| all.iter().map(move |to| (from, to)))
    }

    /// Returns every import that is part of a cycle.
    pub fn circles(&self) -> Vec<(String, String)> {
        self.all().filter(|(from, to)| self.reaches(to, from)).map(|(from, to)| (from.clone(), to.clone())).collect()
    }

    fn reaches(&self, from: &str, to: &str) -> bool {
        let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
        while let Some(file) = next.pop() {
            next.extend(self.0.get(file).into_iter().flatten().map(String::as_str).filter(|file| seen.insert(*file)));
        }
        seen.contains(to)
    }
}

struct Module {
    file: String,
    /// The paths in the module's `use` statements. Other files may import these names through this
    /// module.
    uses: Vec<Path>,
    /// The paths that the module's own code refers to.
    named: Vec<Path>,
    defined: BTreeSet<String>,
}

impl Module {
    fn read(source: &Source, folder: &str, root: &str) -> Option<(Path, Self)> {
        let file = source.path.strip_prefix(folder)?;
        let own = file.trim_end_matches(".rs").split('/').filter(|name| ![root, "mod"].contains(name));
        let without_tests = source.text.split("\nmod tests {").next()?;
        let (mut uses, mut named, mut words) = (Vec::new(), Vec::new(), Vec::new());
        for (_, statement) in measure::statements(without_tests) {
            match statement.split_once("use ").filter(|_| measure::is_use(&statement)) {
                Some((visibility, tree)) => {
                    uses.extend(expand(tree));
                    named.extend(expand(tree).into_iter().filter(|_| visibility.is_empty()));
                }
                // Skip `mod` lines. Otherwise `mod dial;` would count as a use of the function that
                // `pub use dial::dial;` re-exports.
                None if statement.ends_with(';') && statement.split(' ').any(|word| word == "mod") => {}
                None => {
                    let paths = statement.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c)).map(segments);
                    for path in paths {
                        words.extend(path.first().cloned());
                        named.extend((path.len() > 1).then_some(path));
                    }
                }
            }
        }
        named.extend(uses.iter().filter(|path| path.last().is_some_and(|name| words.contains(name))).cloned());
        let kinds = ["const", "enum", "fn", "static", "struct", "trait", "type"];
        let defined = words.windows(2).filter(|pair| kinds.contains(&pair[0].as_str())).map(|pair| pair[1].clone());
        Some((
            own.map(str::to_owned).collect(),
            Self { file: file.to_owned(), uses, named, defined: defined.collect() },
        ))
    }
}

struct Modules(BTreeMap<Path, Module>);

impl Modules {
    /// Resolves `path`, as written in the module `from`, to the module that defines it. Returns
    /// `None` for a path into another crate.
    fn home(&self, from: &Path, path: &[String], re_exports: usize) -> Option<&Module> {
        let mut at = from.clone();
        for (depth, name) in path.iter().enumerate() {
            let child = [at.as_slice(), std::slice::from_ref(name)].concat();
            match name.as_str() {
                "crate" => at.clear(),
                "super" => drop(at.pop()),
                "self" => {}
                _ if self.0.contains_key(&child) => at = child,
                _ if depth == 0 => return None,
                _ => return self.home_of_name(&at, name, re_exports.checked_sub(1)?),
            }
        }
        self.0.get(&at)
    }

    fn home_of_name(&self, at: &Path, name: &String, re_exports: usize) -> Option<&Module> {
        let module = self.0.get(at)?;
        if let Some(path) = module.uses.iter().find(|path| path.last() == Some(name)) {
            return self.home(at, path, re_exports);
        }
        let globs = module.uses.iter().filter_map(|path| path.strip_suffix(&["*".to_owned()]));
        let homes = globs.filter_map(|path| self.home(at, &[path, std::slice::from_ref(name)].concat(), re_exports));
        std::iter::once(module).chain(homes).find(|home| home.defined.contains(name)).or(Some(module))
    }
}

/// Expands the nested braces of a `use` statement into a list of full paths.
fn expand(tree: &str) -> Vec<Path> {
    let (mut paths, mut prefixes) = (Vec::new(), Vec::<Path>::new());
    for piece in tree.split_inclusive(['{', '}', ',', ';']) {
        let path = segments(piece.trim_end_matches(['{', '}', ',', ';']).split_whitespace().next().unwrap_or(""));
        if piece.ends_with('{') {
            prefixes.push(path);
        } else if !path.is_empty() {
            paths.push([prefixes.concat(), path].concat());
        }
        if piece.ends_with('}') {
            prefixes.pop();
        }
    }
    paths
}

fn segments(path: &str) -> Path {
    path.split("::").map(|name| name.trim_end_matches(':')).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

#[test]
fn a_circle_is_found_however_it_is_written() {
    let circles = |back: &str| {
        let files = [
            ("lib.rs", "mod a;\nmod b;\npub use a::one::*;\npub use b::Two;\n"),
            ("a/mod.rs", "pub mod one;\npub use one::One;\npub struct Other;\n"),
            ("a/one.rs", "use crate::Two;\npub struct One(Two);\n"),
            ("b.rs", back),
        ];
        let sources = files.map(|(path, text)| Source { path: format!("x/{path}"), text: text.to_owned() });
        Imports::of(&sources, "x/").circles().iter().map(|(from, to)| format!("{from} -> {to}")).collect::<Vec<_>>()
    };
    for back in [
        "use crate::a::one::One;",
        "use super::{\n    a::{Other, one::{self as first}},\n};",
        "use crate::a::One;",
        "use crate::One;",
        "fn make(one: &crate::a::one::One) {}",
        "pub use crate::a::One;\npub struct Two(One);",
    ] {
        assert_eq!(circles(back), ["a/one.rs -> b.rs", "b.rs -> a/one.rs"], "{back}");
    }
    for harmless in
        ["use crate::a::Other;", "use other::a::One;", "// crate::One", "\nmod tests {\n use crate::One;\n}"]
    {
        assert_eq!(circles(harmless), [""; 0], "{harmless}");
    }
}
