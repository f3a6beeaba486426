package ringfence

import (
	"errors"
	"os"
	"strings"
	"unicode/utf8"
)

// This is far more than the longest password, in any encoding.
const passwordBytesMax = 1 << 16

// readPassword reads a password's file as `ringfence login` does. No error quotes the path, because
// that may be the password itself, given by mistake.
func readPassword(path string) (string, error) {
	kind, err := os.Stat(path)
	if err == nil && (!kind.Mode().IsRegular() || kind.Size() > passwordBytesMax) {
		return "", invalid("the password's file must be a small regular file, because the client reads it again")
	}
	content, err := readText(path)
	if err != nil {
		return "", invalid("the password's file can't be read: %w", errors.Unwrap(err))
	}
	text := string(content)
	if !utf8.ValidString(text) || strings.Contains(text, "\x00") {
		return "", invalid("the password's file is neither UTF-8, nor UTF-16 with a byte-order mark; save it as UTF-8")
	}
	password := strings.TrimRight(strings.TrimLeft(text, "\ufeff"), "\r\n")
	if password == "" {
		return "", invalid("the password's file is empty")
	}
	return password, nil
}
