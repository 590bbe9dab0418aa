package authors

import "testing"

func TestUploadWarnsOfIncompleteValidate(t *testing.T) {
	// The refusal of a conflict between valid values is no reason for a warning.
	const body = `if (older.n !== newer.n && older.n + newer.n > 8) throw new Error('too many')
		return all({ n: older.n + newer.n - (base.n ?? 0) })`
	r, code := newRuntime(t), engine(t)
	for condition, want := range map[string]string{
		"Number.isSafeInteger(doc.n)": "",
		"typeof doc.t === 'string'":   "validate accepts a value on which merge3 fails",
	} {
		validate := "doc => { if (!(" + condition + ")) throw new Error('invalid') }"
		s := load(t, r, code, script("", body, `{t:"a",n:1}, {t:"b",n:2}, {t:"c",n:7}`)+"\nmerge3.validate = "+validate)
		refusal, warnings := s.checkUpload()
		s.expect("upload", refusal, "")
		s.expect("warnings", warnings, want)
	}
}
