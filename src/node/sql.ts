// Tells whether SQL ends a transaction, or surely only reads. Python has the same in _sql.py.

export type Database = "postgres" | "mysql";

const anyOf = (...patterns: RegExp[]) => patterns.map(({ source }) => source).join("|");

/** Comments (the first group), strings and quoted names. MySQL runs a comment that has a `!`. */
const OPAQUE = {
  postgres: anyOf(
    /(--[^\r\n]*|\/\*(?:\/\*.*?\*\/|.)*?\*\/)/,
    /\be'[^'\\]*(?:(?:\\.|'')[^'\\]*)*'|'[^']*'|"[^"]*"/,
    /(?<![\w$])(?<tag>\$(?!\d)\w*\$).*?\k<tag>/,
  ),
  mysql: anyOf(
    /((?:--(?=\s)|#)[^\n]*|\/\*m?!\d*|\/\*.*?\*\/)/,
    /'[^'\\]*(?:\\.[^'\\]*)*'|"[^"\\]*(?:\\.[^"\\]*)*"|`[^`]*`/,
  ),
};
const COMMON_ENDS = /begin(?!\s+not\b)|start|commit|rollback(?!(\s+\w+)?\s+to\b)/;
const ENDS = {
  postgres: anyOf(COMMON_ENDS, /end|abort|prepare\s+transaction/),
  // MySQL commits before each of these.
  mysql: anyOf(
    COMMON_ENDS,
    /(create|drop)(?!\s+(or\s+replace\s+)?(temporary|prepare)\b)|alter|rename|truncate/,
    /lock|grant|revoke|flush|optimize|repair|(analyze|check)\s+table/,
    /set\b[^;]*\bautocommit\s*:?=\s*(1|on|true)/,
  ),
};
/** The `END` of a function's body ends no transaction. */
const BODY = /\bbegin\s+atomic\b.*?;\s*end\b/gs;
/** The words before a parenthesis that call no function of the user's, which might write. */
const PURE = anyOf(
  /all|and|any|as|avg|by|cast|coalesce|count|distinct|exists|filter|from|in|join|length|lower/,
  /max|min|not|now|on|or|over|select|sum|union|upper|using|values|where/,
);
const WRITES = new RegExp(
  String.raw`\b(insert|update|delete|merge|into)\b|(\b(?!(${PURE})\b)\w+|\?)\s*\(|;\s*\S`,
);

function bare(sql: string, database: Database): string {
  const opaque = new RegExp(OPAQUE[database], "gs");
  return sql.toLowerCase().replace(opaque, (_, comment) => (comment ? " " : "?"));
}

export function endsTransaction(sql: string, database: Database): boolean {
  const ends = new RegExp(String.raw`(^|;)\s*(${ENDS[database]})\b`);
  return ends.test(bare(sql, database).replace(BODY, ""));
}

export function onlyReads(sql: string, database: Database): boolean {
  const text = bare(sql, database);
  return /^[\s(]*(select|show|with)\b/.test(text) && !WRITES.test(text);
}
