package resolvercmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"dynamo/cmd/dynamo/internal/commands/kvcmd"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// expectMerge returns an error unless a merge has returned the value in file.
func expectMerge(resp resolver.Response, file string) error {
	want, err := os.ReadFile(file)
	switch {
	case err != nil:
		return err
	case resp.Status == resolver.StatusDeleted:
		return fmt.Errorf("the merge deleted the key instead of returning the value in %s", file)
	case matchesFile(resp.Payload, want):
		return nil
	case kvcmd.IsJSON(resp.Payload) && !kvcmd.IsJSON(trimFile(want)):
		return fmt.Errorf("the merge returned JSON, but %s is not valid JSON in UTF-8", file)
	}
	return fmt.Errorf("the merge differs from %s\ngot  %#q\nwant %#q", file, resp.Payload, compactFile(want))
}

// matchesFile compares JSON by value, and other values byte by byte.
func matchesFile(value, file []byte) bool {
	return bytes.Equal(value, file) || bytes.Equal(value, trimFile(file)) || laws.EqualJSON(value, trimFile(file))
}

// trimFile removes the byte order mark and the final line break that editors add.
func trimFile(file []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), file) // these decoders do not fail
	return bytes.TrimRight(text, "\r\n")
}

// compactFile returns the value in a file, on one line if it is JSON.
func compactFile(file []byte) []byte {
	var compact bytes.Buffer
	if json.Compact(&compact, trimFile(file)) != nil {
		return trimFile(file)
	}
	return compact.Bytes()
}
