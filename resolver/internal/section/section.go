// Package section reads and replaces the custom sections of a WebAssembly module.
package section

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
)

// Operations is the name of the custom section that holds a module's sample operations.
const Operations = "dynamo.operations"

const (
	magic       = "\x00asm"
	headerBytes = 8
	customID    = 0
)

// Get returns the contents of the first custom section with the given name, or nil if there is
// none. The result aliases module.
func Get(module []byte, name string) ([]byte, error) {
	_, _, contents, err := find(module, name)
	return contents, err
}

// Set returns a copy of module in which one custom section with the given contents replaces all
// sections of that name.
func Set(module []byte, name string, contents []byte) ([]byte, error) {
	out := bytes.Clone(module)
	for {
		start, end, _, err := find(out, name)
		if err != nil {
			return nil, err
		}
		if start == end {
			break
		}
		out = slices.Delete(out, start, end)
	}
	body := slices.Concat(binary.AppendUvarint(nil, uint64(len(name))), []byte(name), contents)
	out = binary.AppendUvarint(append(out, customID), uint64(len(body)))
	return append(out, body...), nil
}

// find returns the bounds and contents of the first custom section with the given name. If there
// is none, start equals end.
func find(module []byte, name string) (start, end int, contents []byte, err error) {
	if len(module) < headerBytes || string(module[:len(magic)]) != magic {
		return 0, 0, nil, errors.New("not a module")
	}
	for start = headerBytes; start < len(module); start = end {
		body, after, ok := cutSized(module[start+1:])
		if !ok {
			return 0, 0, nil, errors.New("section beyond the end")
		}
		end = len(module) - len(after)
		if module[start] != customID {
			continue
		}
		found, rest, ok := cutSized(body)
		if !ok {
			return 0, 0, nil, errors.New("custom section without a name")
		}
		if string(found) == name {
			return start, end, rest, nil
		}
	}
	return 0, 0, nil, nil
}

// cutSized splits b after its first length-prefixed field.
func cutSized(b []byte) (field, rest []byte, ok bool) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil, false
	}
	return b[n : n+int(size)], b[n+int(size):], true
}
