//! Lua 5.1's `string.find`. Matching can take exponential time, and nothing can interrupt Lua's own
//! function, so this one checks the job's budget as it goes.

use mlua::{Error, Lua, LuaString, MultiValue, Result, Value};

use crate::budget::Budget;

/// Maximum number of repetitions and captures in a pattern, since each needs a stack frame.
const DEPTH_MAX: usize = 100;

#[derive(Clone, Copy, PartialEq)]
enum End {
    Open,
    At(usize),
    /// The capture is `()`, which gives its position.
    Position,
}

struct Matcher<'a> {
    text: &'a [u8],
    /// The start and the end of each capture.
    captures: Vec<(usize, End)>,
    budget: &'a Budget,
}

pub fn find(
    lua: &Lua,
    (text, pattern, from, is_plain): (LuaString, LuaString, Option<i64>, bool),
    budget: &Budget,
) -> Result<MultiValue> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let is_plain = is_plain || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte));
    let (from, len) = (from.unwrap_or(1), text.len() as i64);
    let from = if from < 0 { from + len } else { from - 1 }.clamp(0, len) as usize;
    let (pattern, last) = match pattern.strip_prefix(b"^") {
        Some(rest) if !is_plain => (rest, from),
        _ => (&pattern[..], text.len()),
    };
    let mut matcher = Matcher { text: &text, captures: Vec::new(), budget };
    let number = |place: usize| Ok(Value::Number(place as f64));
    for start in from..=last {
        matcher.check_time()?;
        let end = if is_plain { matcher.literal(start, pattern) } else { matcher.run(start, pattern, 0)? };
        let Some(end) = end else { continue };
        let captures = matcher.captures.iter().map(|&(start, end)| match end {
            End::At(end) => lua.create_string(&text[start..end]).map(Value::String),
            End::Position => number(start + 1),
            End::Open => Err(Error::runtime("unfinished capture")),
        });
        return [number(start + 1), number(end)].into_iter().chain(captures).collect();
    }
    Ok([Value::Nil].into_iter().collect())
}

impl Matcher<'_> {
    fn check_time(&self) -> Result<()> {
        if self.budget.is_late() { Err(Error::runtime("the pattern takes too long")) } else { Ok(()) }
    }

    /// Returns the end of a match that begins at `at`. Without one, the captures stay unchanged.
    fn run(&mut self, mut at: usize, mut pattern: &[u8], depth: usize) -> Result<Option<usize>> {
        if depth > DEPTH_MAX {
            return Err(Error::runtime("pattern too complex"));
        }
        loop {
            self.check_time()?;
            let (end, rest) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.text.len()).then_some(at)),
                [b'(' | b')', ..] => return self.capture(at, pattern, depth),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(at, *open, *close), rest),
                [b'%', b'b', ..] => return Err(Error::runtime("unbalanced pattern")),
                [b'%', b'f', b'[', ..] => {
                    let (set, rest) = split_item(&pattern[2..])?;
                    let has = |place: usize| accepts(set, self.text.get(place).copied().unwrap_or(0));
                    ((has(at) && !has(at.wrapping_sub(1))).then_some(at), rest)
                }
                [b'%', b'f', ..] => return Err(Error::runtime("missing '[' after '%f' in pattern")),
                [b'%', digit @ b'0'..=b'9', rest @ ..] => {
                    match self.captures.get(usize::from(digit.wrapping_sub(b'1'))) {
                        Some(&(start, End::At(end))) => (self.literal(at, &self.text[start..end]), rest),
                        Some((_, End::Position)) => (None, rest),
                        _ => return Err(Error::runtime("invalid capture index")),
                    }
                }
                _ => match split_item(pattern)? {
                    (item, [sign @ (b'*' | b'+' | b'-' | b'?'), rest @ ..]) => {
                        return self.repeat(at, item, *sign, rest, depth);
                    }
                    (item, rest) => (self.has(at, item).then_some(at + 1), rest),
                },
            };
            let Some(end) = end else { return Ok(None) };
            (at, pattern) = (end, rest);
        }
    }

    fn has(&self, at: usize, item: &[u8]) -> bool {
        self.text.get(at).is_some_and(|byte| accepts(item, *byte))
    }

    fn literal(&self, at: usize, wanted: &[u8]) -> Option<usize> {
        self.text[at..].starts_with(wanted).then_some(at + wanted.len())
    }

    fn balanced(&self, at: usize, open: u8, close: u8) -> Option<usize> {
        let (inside, mut depth) = (self.literal(at, &[open])?, 1_isize);
        let length = self.text[inside..].iter().position(|byte| {
            depth += if *byte == close { -1 } else { isize::from(*byte == open) };
            depth == 0
        });
        Some(inside + length? + 1)
    }

    fn capture(&mut self, at: usize, pattern: &[u8], depth: usize) -> Result<Option<usize>> {
        let (before, is_position) = (self.captures.clone(), pattern.starts_with(b"()"));
        if pattern.starts_with(b"(") {
            self.captures.push((at, if is_position { End::Position } else { End::Open }));
        } else {
            let open = self.captures.iter_mut().rfind(|(_, end)| *end == End::Open);
            open.ok_or_else(|| Error::runtime("invalid pattern capture"))?.1 = End::At(at);
        }
        let end = self.run(at, &pattern[1 + usize::from(is_position)..], depth + 1)?;
        if end.is_none() {
            self.captures = before;
        }
        Ok(end)
    }

    fn repeat(&mut self, at: usize, item: &[u8], sign: u8, rest: &[u8], depth: usize) -> Result<Option<usize>> {
        let mut most = 0;
        while (sign != b'?' || most == 0) && self.has(at + most, item) {
            self.check_time()?;
            most += 1;
        }
        let mut counts = usize::from(sign == b'+')..=most;
        while let Some(count) = if sign == b'-' { counts.next() } else { counts.next_back() } {
            if let Some(end) = self.run(at + count, rest, depth + 1)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }
}

/// Splits off a pattern's first item, which matches one byte.
fn split_item(pattern: &[u8]) -> Result<(&[u8], &[u8])> {
    let width = |place: usize| 1 + usize::from(pattern.get(place) == Some(&b'%'));
    if !pattern.starts_with(b"[") {
        return pattern.split_at_checked(width(0)).ok_or_else(|| Error::runtime("malformed pattern (ends with '%')"));
    }
    let mut place = 1 + usize::from(pattern.starts_with(b"[^"));
    loop {
        place += width(place);
        match pattern.get(place) {
            None => return Err(Error::runtime("malformed pattern (missing ']')")),
            Some(b']') => return Ok(pattern.split_at(place + 1)),
            Some(_) => {}
        }
    }
}

fn accepts(item: &[u8], byte: u8) -> bool {
    match item {
        [b'.'] => true,
        [b'%', class] => is_in_class(*class, byte),
        [b'[', b'^', set @ .., b']'] => !is_in_set(set, byte),
        [b'[', set @ .., b']'] => is_in_set(set, byte),
        _ => item == [byte],
    }
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    loop {
        let (found, rest) = match set {
            [] => return false,
            [b'%', class, rest @ ..] => (is_in_class(*class, byte), rest),
            [first, b'-', last, rest @ ..] => ((*first..=*last).contains(&byte), rest),
            [own, rest @ ..] => (*own == byte, rest),
        };
        if found {
            return true;
        }
        set = rest;
    }
}

fn is_in_class(class: u8, byte: u8) -> bool {
    let found = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b'\t'..=b'\r' | b' '),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    found == class.is_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pattern_of_three_pieces_matches_as_in_lua() {
        let (lua, budget) = (Lua::new(), Budget::untimed());
        let own = lua.create_function(move |lua, arguments| find(lua, arguments, &budget)).unwrap();
        let compare = r"
            local own, text = ..., 'aab (1(x)) B:]-'
            local pieces = {'', 'a', '.', '*', '+', '-', '?', '^', '$', '(', ')', '(a)', '(.-)', '%1', '%d',
                '%S', '%', '%b()', '%f[%w]', '[', ']', '[^a-b]', '[]%-]'}
            local function show(ok, ...) return ok and table.concat({...}, ',') or 'error' end
            local function check(...)
                local got, wanted = show(pcall(own, text, ...)), show(pcall(string.find, text, ...))
                assert(got == wanted, (...) .. ' gives ' .. got .. ' instead of ' .. wanted)
            end
            for _, a in ipairs(pieces) do
                for from = -20, 20 do check(a, from) check(a, from, true) end
                for _, b in ipairs(pieces) do for _, c in ipairs(pieces) do check(a .. b .. c) end end
            end";
        lua.load(compare).call::<()>(own).unwrap();
    }
}
