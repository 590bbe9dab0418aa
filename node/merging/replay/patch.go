package replay

import (
	"bytes"
	"encoding/json"
	"strings"
)

// A merge patch that runs again overwrites its fields, as on one machine. But a text is edited and not set, so where the
// resolver has combined both sides' edits of a string, the patch gets that string in place of its own.

func isMergePatch(contentType string) bool {
	return strings.Contains(strings.ToLower(contentType), "merge-patch")
}

// members returns those of a JSON object, or nil for any other value.
func members(object json.RawMessage) (m map[string]json.RawMessage) {
	if bytes.HasPrefix(bytes.TrimSpace(object), []byte("{")) {
		_ = json.Unmarshal(object, &m) // an invalid value has no members
	}
	return m
}

// textOf returns a JSON string, and reports false for any other value.
func textOf(value json.RawMessage) (text string, ok bool) {
	ok = bytes.HasPrefix(bytes.TrimSpace(value), []byte(`"`)) && json.Unmarshal(value, &text) == nil
	return text, ok
}

// maxPatchDepth bounds the nesting that is searched for texts, because each level decodes the one below it again.
const maxPatchDepth = 16

// editedTexts calls visit for each string of a patch that meets different strings in a and b. It returns the patch with the
// results of those calls in their places, or nil if none has given one.
func editedTexts(patch, a, b json.RawMessage, depth int, visit func(inB json.RawMessage) json.RawMessage) json.RawMessage {
	if _, isText := textOf(patch); isText {
		textA, _ := textOf(a)
		if textB, ok := textOf(b); ok && textA != textB {
			return visit(b)
		}
		return nil
	}
	fields := members(patch)
	var inA, inB map[string]json.RawMessage
	isDecoded, isChanged := false, false
	for name, field := range fields {
		if mayHaveText := field[0] == '"' || field[0] == '{'; !mayHaveText || depth == maxPatchDepth || bytes.Equal(a, b) {
			continue
		}
		if !isDecoded {
			inA, inB, isDecoded = members(a), members(b), true
		}
		if changed := editedTexts(field, inA[name], inB[name], depth+1, visit); changed != nil {
			fields[name], isChanged = changed, true
		}
	}
	if !isChanged {
		return nil
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(fields) // all parts are valid
	return out.Bytes()
}

// overwritesEditedText reports whether a patch sets a string that other writes have changed from base to current.
func overwritesEditedText(patch, base, current json.RawMessage) (found bool) {
	editedTexts(patch, base, current, 0, func(json.RawMessage) json.RawMessage {
		found = true
		return nil
	})
	return found
}

// withMergedTexts returns a patch in which each string is that of merged, unless the merge has just kept the current one.
func withMergedTexts(patch, current, merged json.RawMessage) json.RawMessage {
	if changed := editedTexts(patch, current, merged, 0, func(inMerged json.RawMessage) json.RawMessage { return inMerged }); changed != nil {
		return changed
	}
	return patch
}
