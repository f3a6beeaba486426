//! Reads SASL users from the JAAS file of a ZooKeeper server, by the grammar of Java's
//! `sun.security.provider.ConfigFile`. It refuses each file that Java refuses, because a line that
//! is skipped or read in another way could let the wrong user in.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

const EXAMPLE: &str = r#"Server { DigestLoginModule required user_alice="password"; };"#;

/// The users that can log in with SASL. Their passwords stay in this member's memory.
#[derive(Clone, PartialEq, Eq)]
pub struct SaslUsers {
    /// The file that the users were read from.
    pub file: String,
    passwords: BTreeMap<String, String>,
}

impl fmt::Debug for SaslUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SaslUsers").field("file", &self.file).finish_non_exhaustive()
    }
}

impl SaslUsers {
    /// Parses the options `user_NAME="PASSWORD"` of the section `Server`.
    ///
    /// # Errors
    /// Returns a phrase that describes the problem, for the caller to append to the file's name.
    /// The phrase never quotes a password.
    pub fn from_jaas(file: &str, text: &str) -> Result<Self, String> {
        let mut parser = Parser { text, rest: text };
        let (mut sections, mut passwords) = (BTreeSet::new(), BTreeMap::<String, String>::new());
        while !parser.is_at_end()? {
            let name = parser.word("a section's name")?;
            let options = parser.section()?;
            if name == "Server" {
                let users = options.into_iter().filter_map(|(key, it)| Some((key.strip_prefix("user_")?.into(), it)));
                passwords.extend(users);
            }
            if let Some(name) = sections.replace(name) {
                return Err(format!("has two sections {name:?}"));
            }
        }
        for (user, password) in &passwords {
            check_password(user, password)?;
        }
        if passwords.is_empty() {
            return Err(format!("has no users in a section Server; it must look like {EXAMPLE}"));
        }
        Ok(Self { file: file.to_owned(), passwords })
    }

    /// Whether the file has this user.
    pub fn has(&self, user: &str) -> bool {
        self.passwords.contains_key(user)
    }

    pub(super) fn password(&self, user: &str) -> Option<&str> {
        self.passwords.get(user).map(String::as_str)
    }
}

fn check_password(user: &str, password: &str) -> Result<(), String> {
    match password {
        "" => Err(format!("has no password for {user:?}")),
        // Java would replace `${…}` with a system property, but this parser doesn't. The literal
        // placeholder isn't secret, so it can't serve as a password.
        _ if password.contains("${") => {
            Err(format!("has a ${{…}} in the password of {user:?}; write the password itself"))
        }
        _ => Ok(()),
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl Parser<'_> {
    /// Reads `{ MODULE FLAG KEY=VALUE …; … };`, and returns the options of all its modules.
    fn section(&mut self) -> Result<Vec<(String, String)>, String> {
        let mut options = Vec::new();
        self.expect('{')?;
        while !self.take('}')? {
            self.word("a login module or `}`")?;
            const FLAG: &str = "`required`, `requisite`, `sufficient` or `optional`";
            if !["required", "requisite", "sufficient", "optional"].contains(&&*self.word(FLAG)?.to_lowercase()) {
                return Err(self.problem(&format!("needs {FLAG} after the module")));
            }
            while !self.take(';')? {
                let key = self.word("an option's name or `;`")?;
                self.expect('=')?;
                options.push((key, self.word("a value in double quotes")?));
            }
        }
        self.expect(';').map(|()| options)
    }

    /// Skips blanks and comments. To Java, a single slash begins a comment too.
    fn is_at_end(&mut self) -> Result<bool, String> {
        loop {
            self.rest = self.rest.trim_start_matches(|char| char <= ' ');
            self.rest = if let Some(comment) = self.rest.strip_prefix("/*") {
                comment.split_once("*/").ok_or_else(|| self.problem("has a comment that doesn't end"))?.1
            } else if self.rest.starts_with('/') {
                self.rest.trim_start_matches(|char| !matches!(char, '\n' | '\r'))
            } else {
                return Ok(self.rest.is_empty());
            };
        }
    }

    /// Takes this sign if it comes next.
    fn take(&mut self, sign: char) -> Result<bool, String> {
        self.is_at_end()?;
        Ok(self.rest.strip_prefix(sign).map(|rest| self.rest = rest).is_some())
    }

    fn expect(&mut self, sign: char) -> Result<(), String> {
        if self.take(sign)? { Ok(()) } else { Err(self.unexpected(&format!("`{sign}`"))) }
    }

    /// Reads a bare word, or a text in double quotes.
    fn word(&mut self, expected: &str) -> Result<String, String> {
        if self.take('"')? {
            return self.quoted().ok_or_else(|| self.problem("has a quote that doesn't end"));
        }
        let may_begin = |char: char| char.is_ascii_alphabetic() || matches!(char, '$' | '_' | '*' | '\u{a0}'..);
        if !self.rest.starts_with(may_begin) {
            return Err(self.unexpected(expected));
        }
        let end = self.rest.find(|char| !may_begin(char) && !matches!(char, '0'..='9' | '.' | '-'));
        let word;
        (word, self.rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        Ok(word.to_owned())
    }

    /// Reads up to the closing quote, with the escapes of Java's `StreamTokenizer`.
    fn quoted(&mut self) -> Option<String> {
        let (mut value, mut chars) = (String::new(), self.rest.chars());
        loop {
            value.push(match chars.next()? {
                '"' => break,
                '\n' | '\r' => return None,
                '\\' => unescaped(&mut chars)?,
                char => char,
            });
        }
        self.rest = chars.as_str();
        Some(value)
    }

    fn unexpected(&self, expected: &str) -> String {
        match self.rest.starts_with('#') {
            true => self.problem("has a `#`, but comments in JAAS begin with `//`,"),
            false => self.problem(&format!("needs {expected}")),
        }
    }

    fn problem(&self, what: &str) -> String {
        let line = self.text[..self.text.len() - self.rest.len()].matches('\n').count() + 1;
        format!("{what} in line {line}")
    }
}

/// Reads the rest of an escape after its backslash.
fn unescaped(chars: &mut std::str::Chars<'_>) -> Option<char> {
    Some(match chars.next()? {
        first @ '0'..='7' => {
            let mut code = first.to_digit(8)?;
            for _ in 0..if first <= '3' { 2 } else { 1 } {
                let Some(digit) = chars.clone().next().and_then(|next| next.to_digit(8)) else { break };
                chars.next();
                code = code * 8 + digit;
            }
            char::from_u32(code)?
        }
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        other => other,
    })
}
