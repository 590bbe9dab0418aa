package fuel

import (
	"bytes"
	"slices"
	"strings"
	"unicode"
)

// Names holds the function names from a module's "name" section. They are unverified and used only
// in messages. The zero value has no names.
type Names struct {
	list     []byte // pairs of a function's index and its name, as in the section
	imported int    // functions that the original imports
}

const (
	// maxNamesBytes limits the names kept in memory per module. Go emits about 300 KB.
	maxNamesBytes = 2 << 20
	// maxShownBytes limits a name in messages. C++ template names can be very long.
	maxShownBytes = 80
	functionNames = 1 // subsection of the section "name"
)

// namesIn finds the functions' names in a section "name".
func namesIn(section []byte) []byte {
	c := cursor{b: section, end: len(section)}
	for c.more() {
		id, size := c.byte(), c.u32()
		start := c.pos
		c.skip(size)
		if c.err == nil && id == functionNames {
			return section[start:c.pos]
		}
	}
	return nil
}

// withContext adds the function's name and the module's language to err.
func withContext(module []byte, err *Error) *Error {
	err.isGo = bytes.Contains(customSection(module, "producers"), []byte("Go cmd/compile"))
	if err.Function >= 0 {
		err.Name = Names{list: namesIn(customSection(module, "name"))}.original(err.Function)
	}
	return err
}

// customSection returns the contents of a custom section, or nil. It scans the module, because the section may
// follow the position of an error.
func customSection(module []byte, name string) []byte {
	c := cursor{b: module, pos: len(header), end: len(module)}
	for c.more() {
		id, size := c.byte(), c.u32()
		end := c.pos + int(min(size, uint32(len(module))))
		if id == sectionCustom && end <= len(module) && c.name() == name && c.pos <= end {
			return module[c.pos:end]
		}
		if c.err != nil || end > len(module) {
			return nil
		}
		c.pos = end
	}
	return nil
}

// original returns the name of a function by its index in the original module, "" if there is none.
func (n Names) original(function int) string {
	c := cursor{b: n.list, end: len(n.list)}
	for range c.u32() {
		index, size := c.u32(), c.u32()
		start := c.pos
		c.skip(size)
		if c.err != nil || int64(index) > int64(function) {
			return ""
		}
		if int64(index) == int64(function) {
			return displayName(n.list[start:c.pos])
		}
	}
	return ""
}

// Of returns the name of a function by its index in the rewritten module, "" if there is none.
func (n Names) Of(function int) string {
	if function > n.imported {
		function--
	}
	return n.original(function)
}

// displayName truncates a name and replaces unprintable characters.
func displayName(name []byte) string {
	text := strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(string(name[:min(len(name), maxShownBytes)]), "?"))
	if len(name) > maxShownBytes {
		text += "..."
	}
	return text
}

// keepNames makes the module's names part of its Info.
func (m *module) keepNames() {
	m.info.Names.imported = m.imported
	i := slices.IndexFunc(m.info.Customs, func(c Custom) bool { return c.Name == "name" })
	if i < 0 {
		return
	}
	if list := namesIn(m.c.b[m.info.Customs[i].Start:m.info.Customs[i].End]); len(list) <= maxNamesBytes {
		m.info.Names.list = slices.Clone(list)
	}
}
