//! Reads SASL users from the JAAS file of a ZooKeeper server.

use std::{collections::BTreeMap, fmt};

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

#[derive(PartialEq)]
enum Token {
    Word(String),
    Sign(char),
}

impl SaslUsers {
    /// Parses the options `user_NAME="PASSWORD"` of the section `Server`.
    ///
    /// # Errors
    /// Returns a phrase that describes the problem, for the caller to append to the file's name.
    /// The phrase never quotes a password.
    pub fn from_jaas(file: &str, text: &str) -> Result<Self, String> {
        let tokens = tokens(text).ok_or("has a quote or a comment that doesn't end")?;
        let start = [Token::Word("Server".to_owned()), Token::Sign('{')];
        let section = tokens.windows(2).position(|pair| pair == start).map_or(&[][..], |at| &tokens[at..]);
        let section = section.split(|token| *token == Token::Sign('}')).next().unwrap_or_default();
        let mut passwords = BTreeMap::new();
        for (at, token) in section.iter().enumerate() {
            let Token::Word(option) = token else { continue };
            let (Some(user), [Token::Sign('='), rest @ ..]) = (option.strip_prefix("user_"), &section[at + 1..]) else {
                continue;
            };
            match rest {
                // Java would replace `${…}` with a system property, but this parser doesn't. The
                // literal placeholder isn't secret, so it can't serve as a password.
                [Token::Word(password), ..] if password.contains("${") => {
                    return Err(format!("has a ${{…}} in the password of {user:?}; write the password itself"));
                }
                [Token::Word(password), ..] if !password.is_empty() => {
                    passwords.insert(user.to_owned(), password.clone());
                }
                _ => return Err(format!("has no password for {user:?}")),
            }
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

fn tokens(mut text: &str) -> Option<Vec<Token>> {
    let is_sign = |char| matches!(char, '{' | '}' | ';' | '=');
    let mut tokens = Vec::new();
    loop {
        text = text.trim_start();
        let Some(first) = text.chars().next() else { return Some(tokens) };
        text = if text.starts_with("//") {
            text.split_once('\n').map_or("", |(_, rest)| rest)
        } else if let Some(comment) = text.strip_prefix("/*") {
            comment.split_once("*/")?.1
        } else if is_sign(first) {
            tokens.push(Token::Sign(first));
            &text[1..]
        } else if matches!(first, '"' | '\'') {
            let (word, rest) = quoted(&text[1..], first)?;
            tokens.push(Token::Word(word));
            rest
        } else {
            let end = text.find(|char: char| char.is_whitespace() || is_sign(char)).unwrap_or(text.len());
            tokens.push(Token::Word(text[..end].to_owned()));
            &text[end..]
        };
    }
}

/// Reads a quoted value up to its closing quote, and returns the value and the remaining text. A
/// backslash escapes the next character.
pub(super) fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let (mut value, mut chars) = (String::new(), text.chars());
    loop {
        match chars.next()? {
            '\\' => value.push(chars.next()?),
            char if char == quote => return Some((value, chars.as_str())),
            char => value.push(char),
        }
    }
}
