//! Refuses a JSON request that is too wide or too deep, before it is parsed.

/// Maximum number of objects. Each becomes a message of almost 1 KiB. The largest transaction has
/// two for each of its 4096 operations.
const OBJECTS_MAX: usize = 1 << 14;
/// Maximum number of values in objects and arrays. The largest transaction has half as many, even
/// if it spells out every field.
const VALUES_MAX: usize = 1 << 17;
/// Maximum depth of objects and arrays. The deepest transaction needs about 50.
pub const DEPTH_MAX: usize = 128;

#[derive(Debug, PartialEq, Eq)]
pub enum Excess {
    Width,
    Depth,
}

/// Counts the brackets and commas outside of strings. It leaves the syntax to the parser, which
/// stops at the first mistake.
pub fn check(json: &[u8]) -> Result<(), Excess> {
    let (mut objects, mut values, mut depth) = (0, 0, 0_usize);
    let mut rest = json;
    while let [byte, after @ ..] = rest {
        rest = after;
        match byte {
            b'"' => rest = after_string(rest),
            b'{' | b'[' => {
                objects += usize::from(*byte == b'{');
                values += 1;
                depth += 1;
            }
            b'}' | b']' => depth = depth.saturating_sub(1),
            b',' => values += 1,
            _ => continue,
        }
        if depth > DEPTH_MAX {
            return Err(Excess::Depth);
        }
        if objects > OBJECTS_MAX || values > VALUES_MAX {
            return Err(Excess::Width);
        }
    }
    Ok(())
}

/// Takes the text after a string's opening quote, and returns the text after its closing quote.
fn after_string(mut text: &[u8]) -> &[u8] {
    loop {
        text = match text {
            [b'"', rest @ ..] => return rest,
            [b'\\', _, rest @ ..] | [_, rest @ ..] => rest,
            [] => return text,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_brackets_and_commas_outside_of_strings_count() {
        let many = "{[,".repeat(VALUES_MAX);
        assert_eq!(check(format!(r#"{{"key":"\"{many}"}}"#).as_bytes()), Ok(()));
        assert_eq!(check(format!(r#"{{"key":"\\",{many}}}"#).as_bytes()), Err(Excess::Depth));
        assert_eq!(check("[".repeat(DEPTH_MAX).as_bytes()), Ok(()));
        assert_eq!(check("{}".repeat(OBJECTS_MAX).as_bytes()), Ok(()));
        assert_eq!(check("{}".repeat(OBJECTS_MAX + 1).as_bytes()), Err(Excess::Width));
        assert_eq!(check(format!("[{}0]", "0,".repeat(VALUES_MAX)).as_bytes()), Err(Excess::Width));
    }
}
