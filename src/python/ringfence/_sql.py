"""Tells whether SQL ends a transaction, or surely only reads. Node has the same in sql.ts."""

import re

# Comments (the first group), strings and quoted names. MySQL runs the text of `/*! … */`.
_OPAQUE = {
    "postgres": r"(--[^\r\n]*|/\*(?:/\*.*?\*/|.)*?\*/)|\be'[^'\\]*(?:(?:\\.|'')[^'\\]*)*'|'[^']*'"
    r'|"[^"]*"|(?<![\w$])(\$(?!\d)\w*\$).*?\2',
    "mysql": r"((?:--(?=\s)|#)[^\n]*|/\*m?!\d*|/\*.*?\*/)|'[^'\\]*(?:\\.[^'\\]*)*'"
    r'|"[^"\\]*(?:\\.[^"\\]*)*"|`[^`]*`',
}
_ENDS = r"begin(?!\s+not\b)|start|commit|rollback(?!(\s+\w+)?\s+to\b)"
_OWN_ENDS = {
    "postgres": r"end|abort|prepare\s+transaction",
    # MySQL commits before each of these.
    "mysql": r"(create|drop)(?!\s+(or\s+replace\s+)?(temporary|prepare)\b)|alter|rename|truncate"
    r"|lock|grant|revoke|flush|optimize|repair|(analyze|check)\s+table"
    r"|set\b[^;]*\bautocommit\s*:?=\s*(1|on|true)",
}
# The `END` of a function's body ends no transaction.
_BODY = r"(?s)\bbegin\s+atomic\b.*?;\s*end\b"
# The words before a parenthesis that call no function of the user's, which might write.
_PURE = (
    "all|and|any|as|avg|by|cast|coalesce|count|distinct|exists|filter|from|in|join|length|lower"
    "|max|min|not|now|on|or|over|select|sum|union|upper|using|values|where"
)
_WRITES = rf"\b(insert|update|delete|merge|into)\b|(\b(?!({_PURE})\b)\w+|\?)\s*\(|;\s*\S"


def _bare(sql: str, database: str) -> str:
    return re.sub(
        _OPAQUE[database], lambda found: " " if found[1] else "?", sql.lower(), flags=re.S
    )


def ends_transaction(sql: str, database: str) -> bool:
    ends = rf"(^|;)\s*({_ENDS}|{_OWN_ENDS[database]})\b"
    return bool(re.search(ends, re.sub(_BODY, "", _bare(sql, database))))


def only_reads(sql: str, database: str) -> bool:
    bare = _bare(sql, database)
    return bool(re.match(r"[\s(]*(select|show|with)\b", bare)) and not re.search(_WRITES, bare)
