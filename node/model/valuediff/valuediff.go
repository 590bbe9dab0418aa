// Package valuediff describes values and their differences for people. The output is bounded and
// printable, and cannot be applied as a patch.
package valuediff

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"dynamo/node/model/causal"
	"dynamo/node/schema"
)

const (
	maxDifferences = 32
	previewBytes   = 512
	// excerptBytes limits a path, and each side of a difference.
	excerptBytes = 120
	// contextBytes is the amount of unchanged text on each side of an excerpt.
	contextBytes = 24
	// maxJSONBytes limits parsing time. Larger documents are compared as text.
	maxJSONBytes = 256 << 10
	ellipsis     = "…"
)

// Preview returns the start of v as compact JSON, quoted text, the content of a Yjs document, or hex.
// It is empty for a tombstone.
func Preview(v causal.Value) string { return preview(v, previewBytes) }

func preview(v causal.Value, limit int) string {
	if v.Deleted {
		return ""
	}
	if compact, ok := compactJSON(v.Bytes); ok {
		return clip(compact, limit)
	}
	if isText(v.Bytes) {
		return quote(v.Bytes, limit)
	}
	if content, ok := yjsContent(v); ok {
		return clip("Yjs "+encode(content), limit)
	}
	return toHex(v.Bytes, limit)
}

// Diff returns the first differences between two values, and the number of further ones. JSON and Yjs
// documents are compared field by field. Other values have one difference, from the first to the last changed byte.
func Diff(before, after causal.Value) (first []schema.ExplainDifference, omitted int) {
	var d differ
	a, b := before.Bytes, after.Bytes
	switch {
	case before.Deleted == after.Deleted && bytes.Equal(a, b):
	case !after.Deleted && d.documents(before, after):
	case !after.Deleted && d.yjsDocuments(before, after):
	case before.Deleted || after.Deleted:
		d.add("", preview(before, excerptBytes), preview(after, excerptBytes))
	case isText(a) && isText(b):
		prefix, _ := commonEnds(a, b)
		d.text(fmt.Sprintf("line %d", 1+bytes.Count(a[:prefix], []byte("\n"))), a, b)
	default:
		prefix, suffix := commonEnds(a, b)
		d.add(fmt.Sprintf("offset %d", prefix), toHex(a[prefix:len(a)-suffix], excerptBytes), toHex(b[prefix:len(b)-suffix], excerptBytes))
	}
	// This comes last, because a summary shows only the first difference.
	if !before.Deleted && !after.Deleted && before.ContentType != after.ContentType {
		d.add("(content type)", clip(before.ContentType, excerptBytes), clip(after.ContentType, excerptBytes))
	}
	return d.found, d.omitted
}

type differ struct {
	found   []schema.ExplainDifference
	omitted int
}

func (d *differ) add(path, before, after string) {
	if len(d.found) == maxDifferences {
		d.omitted++
		return
	}
	d.found = append(d.found, schema.ExplainDifference{Path: path, Before: before, After: after})
}

// text adds the changed part of two UTF-8 texts, with some context.
func (d *differ) text(path string, a, b []byte) {
	prefix, suffix := commonEnds(a, b)
	excerpt := func(text []byte) string {
		from := runeStart(text, max(0, prefix-contextBytes))
		to := runeStart(text, len(text)-suffix+contextBytes)
		s := quote(text[from:to], excerptBytes)
		if to < len(text) && !strings.HasSuffix(s, ellipsis) {
			s += ellipsis
		}
		if from > 0 {
			s = ellipsis + s
		}
		return s
	}
	d.add(path, excerpt(a), excerpt(b))
}

// commonEnds returns the lengths of the common prefix and suffix, which do not overlap.
func commonEnds(a, b []byte) (prefix, suffix int) {
	n := min(len(a), len(b))
	for prefix < n && a[prefix] == b[prefix] {
		prefix++
	}
	for prefix+suffix < n && a[len(a)-1-suffix] == b[len(b)-1-suffix] {
		suffix++
	}
	return prefix, suffix
}

func isText(b []byte) bool { return utf8.Valid(b) && bytes.IndexByte(b, 0) < 0 }

// runeStart returns the last character boundary at or before i.
func runeStart(text []byte, i int) int {
	for i > 0 && i < len(text) && !utf8.RuneStart(text[i]) {
		i--
	}
	return min(i, len(text))
}

func quote(text []byte, limit int) string {
	return clip(strconv.Quote(string(text[:runeStart(text, limit+utf8.UTFMax)])), limit)
}

func toHex(b []byte, limit int) string {
	if len(b) == 0 {
		return ""
	}
	return clip("0x"+hex.EncodeToString(b[:min(len(b), limit)]), limit)
}

// clip escapes unprintable characters and truncates the result to about limit bytes.
func clip(s string, limit int) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case b.Len() >= limit:
			return b.String() + ellipsis
		case unicode.IsPrint(r):
			b.WriteRune(r)
		default:
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
