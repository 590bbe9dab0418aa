package authors

import (
	"fmt"
	"strings"
	"testing"

	"dynamo/internal/testenv"
)

// conversion is a change of the schema of books.
type conversion struct {
	name string
	// old has the members of a book in the old schema, with # for its number. book converts the book b in place.
	old, book string
	isArray   bool
	// note is the value of the field that one book has, and that the wrong resolver forgets.
	note string
	// maxCalls limits the calls for a right merge and its check.
	maxCalls uint64
}

func (c conversion) script(earlyReturns string, forgetsNote bool) string {
	return script(earlyReturns, fmt.Sprintf(`
		const move = (b, from, to, f = x => x) => { if (from in b) { b[to] = f(b[from]); delete b[from] } }
		for (const doc of [base, older, newer]) for (const b of Object.values(doc.books ?? {})) { %s; if (%t) delete b.note }
		return { ...newer, n: older.n + newer.n - (base.n ?? 0) }`, c.book, forgetsNote), "")
}

// conflict returns the arguments of a merge. The book in the middle has the note.
func (c conversion) conflict(books int) (base, older, newer string) {
	var list []string
	for i := range books {
		members := `"page":7,` + strings.ReplaceAll(c.old, "#", fmt.Sprint(i+1))
		if i == books/2 {
			members += `,"note":` + c.note
		}
		if c.isArray {
			list = append(list, "{"+members+"}")
		} else {
			list = append(list, fmt.Sprintf(`"%sb%03d":{%s}`, strings.Repeat("a.", i%5), i, members))
		}
	}
	collection := "{" + strings.Join(list, ",") + "}"
	if c.isArray {
		collection = "[" + strings.Join(list, ",") + "]"
	}
	value := func(n int) string { return fmt.Sprintf(`{"n":%d,"books":%s}`, n, collection) }
	return value(1000), value(1010), value(1030)
}

func conversions() []conversion {
	const (
		rename = "move(b, 'authors', 'by')"
		twelve = `"a":#,"b":#,"c":#,"d":#,"e":#,"f":#,"g":#,"h":#,"i":#,"j":#,"k":#,"l":#`
	)
	return []conversion{
		{name: "rename", old: `"authors":"A#"`, book: rename, note: `"lent"`, maxCalls: 2},
		{name: "rename in an array", old: `"authors":"A#"`, book: rename, isArray: true, note: `"lent"`, maxCalls: 2},
		{name: "note equals a renamed text", old: `"authors":"A#"`, book: rename, note: `"A1"`, maxCalls: 2},
		{name: "note equals a renamed flag", old: `"read":true`, book: "move(b, 'read', 'done')", note: "true", maxCalls: 2},
		{name: "note equals a default", old: `"authors":"A#"`, book: rename + "; b.copies ??= 1", note: "1", maxCalls: 2},
		{name: "twelve renames", old: twelve, book: "for (const f of 'abcdefghijkl') move(b, f, f + 2)", note: "1", maxCalls: 2},
		{name: "renamed map", old: `"votes":{"user#":#}`, book: "move(b, 'votes', 'stars')", note: `"lent"`, maxCalls: 2},
		{name: "new unit", old: `"euros":#`, book: "move(b, 'euros', 'cents', n => n * 100)", note: "5", maxCalls: 4},
		{name: "twelve new units", old: twelve, book: "for (const f of 'abcdefghijkl') move(b, f, f + 2, n => n * 100)", note: "5", maxCalls: 26},
		{name: "both names", old: `"qty":1,"copies":1`, book: "b.copies ??= b.qty; delete b.qty", note: "5", maxCalls: 24},
	}
}

func TestCheckOfConversionIgnoresNumberOfRecords(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	for _, c := range conversions() {
		t.Run(c.name, func(t *testing.T) {
			right, wrong := load(t, r, code, c.script("", false)), load(t, r, code, c.script("", true))
			for _, books := range []int{2, 9, 70}[:testenv.Size(2, 3)] {
				before := right.module.Calls()
				right.expect(fmt.Sprintf("right, %d books", books), right.checkMerge(c.conflict(books)), "")
				if calls := right.module.Calls() - before; calls > c.maxCalls {
					t.Errorf("%d books took %d calls, want at most %d", books, calls, c.maxCalls)
				}
				wrong.expect(fmt.Sprintf("wrong, %d books", books), wrong.checkMerge(c.conflict(books)), "note was")
			}
		})
	}
}

// No sample has another value of the enumeration, and its default leaves at most a blank in the result.
func TestEnumerationBesideRenameIsNoLoss(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	for _, book := range []string{
		"move(b, 'cover', 'weight', c => ({ soft: 0, hard: 1 })[c] ?? 0)",
		"move(b, 'cover', 'extras', c => c === 'hard' ? ['jacket'] : [])",
		"if (b.cover === 'hard') b.bound = true; delete b.cover",
		"const HARD = 'hard'; if (b.cover === HARD) b.bound = true; delete b.cover",
		`switch (b.cover) { case "hard": b.page += 2 }; delete b.cover`,
	} {
		c := conversion{old: `"authors":"A#","cover":"soft"`, book: "move(b, 'authors', 'by'); " + book, note: "5"}
		right, wrong := load(t, r, code, c.script("", false)), load(t, r, code, c.script("", true))
		for _, books := range []int{1, 9} {
			right.expect(book, right.checkMerge(c.conflict(books)), "")
			wrong.expect(book, wrong.checkMerge(c.conflict(books)), "note was")
		}
	}
}

func TestConversionBehindEarlyReturns(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	for _, c := range conversions()[:testenv.Size(1, len(conversions()))] {
		right, wrong := load(t, r, code, c.script(twoEarlyReturns, false)), load(t, r, code, c.script(twoEarlyReturns, true))
		right.expect(c.name, right.checkMerge(c.conflict(9)), "")
		wrong.expect(c.name, wrong.checkMerge(c.conflict(9)), "note was")
	}
}

func TestFieldThatOneObjectLosesAndOthersConvert(t *testing.T) {
	const body = `for (const [name, place] of Object.entries(newer)) if (place.zip) { if (name !== 'c') place.code = place.zip; delete place.zip }
		return newer`
	s := load(t, newRuntime(t), engine(t), script("", body, ""))
	value := func(n int) string {
		return fmt.Sprintf(`{"n":%d,"a":{"zip":9},"b":{"zip":9},"c":{"zip":9},"d":{"zip":9},"e":{"zip":9}}`, n)
	}
	s.expect("merge", s.checkMerge(value(1), value(2), value(3)), "c.zip was")
}

func TestUploadWarnsIfValidateAcceptsDroppedField(t *testing.T) {
	const sum = "{ n: older.n + newer.n - (base.n ?? 0) }"
	r, code := newRuntime(t), engine(t)
	for _, c := range []struct{ result, refuses, want string }{
		{sum, "false", "validate accepts such a value"},
		{sum, "Object.keys(doc).length > 1", ""},
		{"all(" + sum + ")", "false", ""},
	} {
		validate := "\nmerge3.validate = doc => { if (!Number.isSafeInteger(doc.n) || " + c.refuses + ") throw new Error('invalid') }"
		s := load(t, r, code, script("", "return "+c.result, "{n:1}, {n:3}")+validate)
		refusal, warnings := s.checkUpload()
		s.expect("upload", refusal, "")
		s.expect("warnings", warnings, c.want)
	}
}

// Earlier releases accept these values, so only their merges may fail.
func TestLossBesideConversionRefusesNoPut(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	for _, c := range []conversion{conversions()[0], conversions()[2]} {
		value, _, _ := c.conflict(20)
		wrong := load(t, r, code, c.script("", true))
		wrong.expect(c.name, wrong.checkEqualValues(value), "")
	}
}
