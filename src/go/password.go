package ringfence

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"strings"
	"unicode/utf16"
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
	content, err := os.ReadFile(path)
	if err != nil {
		return "", invalid("the password's file can't be read: %w", errors.Unwrap(err))
	}
	text := decodeUTF16(content)
	if !utf8.ValidString(text) || strings.Contains(text, "\x00") {
		return "", invalid("the password's file is neither UTF-8, nor UTF-16 with a byte-order mark; save it as UTF-8")
	}
	password := strings.TrimRight(strings.TrimLeft(text, "\ufeff"), "\r\n")
	if password == "" {
		return "", invalid("the password's file is empty")
	}
	return password, nil
}

// decodeUTF16 leaves the content as it is, unless that is UTF-16 with a byte-order mark.
func decodeUTF16(content []byte) string {
	var order binary.ByteOrder = binary.LittleEndian
	if bytes.HasPrefix(content, []byte("\xfe\xff")) {
		order = binary.BigEndian
	}
	units := make([]uint16, len(content)/2)
	for i := range units {
		units[i] = order.Uint16(content[2*i:])
	}
	if len(content)%2 != 0 || len(units) == 0 || units[0] != 0xfeff {
		return string(content)
	}
	return string(utf16.Decode(units))
}
