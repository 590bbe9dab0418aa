package authors

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

const removalWarning = "the merge removes data that neither side has removed: "

func TestUploadShowsRemovedData(t *testing.T) {
	const (
		tasks  = `"records":{"a":{"title":"sweep","deleted":false,"expires":1799000000},"b":{"title":"cook","deleted":false,"deletedAt":null}}`
		list   = `"list":[{"id":"a","hours":0},{"id":"b","hours":2}]`
		states = `"state":"closed","author":"ann"`
	)
	keeping := func(condition string) string {
		return "doc.records = Object.fromEntries(Object.entries(doc.records).filter(([, r]) => " + condition + "))"
	}
	r, code := newRuntime(t), engine(t)
	for _, c := range []struct {
		name, earlyReturns, edit, members string
		// removed is the start of the path that the warning names.
		removed string
		isQuick bool
	}{
		{"inverted condition", "", keeping("r.deleted"), tasks, "records.a.", true},
		{"missing field is not null", "", keeping("r.deletedAt === null"), tasks, "records.a.", false},
		{"seconds beside milliseconds", "", keeping("!(r.expires < 1790000000000)"), tasks, "records.a.", false},
		{"behind early returns", threeEarlyReturns, keeping("r.deleted"), tasks, "records.a.", false},
		{"beside a new field", "", keeping("r.deleted") + "; doc.schema = 2", tasks, "records.a.", false},
		{"element with a zero", "", "doc.list = doc.list.filter(e => e.hours)", list, "list[].", false},
		{"field with a zero", "", "if (!doc.hours) delete doc.hours", `"hours":0`, "hours", false},
		{"nothing to remove", "", keeping("!r.deleted"), tasks, "", true},
		{"omitted null", "", "if (doc.due === null) delete doc.due", `"due":null`, "", false},
		{"sorted list", "", "doc.list.reverse()", list, "", false},
		{"rename", "", "if (doc.author) doc.by = doc.author; delete doc.author", states, "", false},
		{"conversion", "", "if (doc.author) doc.initial = doc.author.toUpperCase() + '.'; delete doc.author", states, "", false},
	} {
		if testing.Short() && !c.isQuick {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			samples := `{"n":1,` + c.members + `},{"n":2,` + c.members + `},{"n":3,` + c.members + `}`
			s := load(t, r, code, script(c.earlyReturns, "const doc = all(); "+c.edit+"; return doc", samples))
			refusal, warnings := s.checkUpload()
			s.expect("upload", refusal, "")
			_, warning, warns := strings.Cut(warnings, removalWarning)
			if warns != (c.removed != "") || !strings.HasPrefix(warning, c.removed) {
				t.Fatalf("got the warnings %q, want a removal of %q", warnings, c.removed)
			}
			if warns && !(strings.Contains(warning, "\n  result  {") && strings.Contains(warning, "on purpose, no action is needed")) {
				t.Errorf("the warning lacks the call or its advice: %s", warning)
			}
		})
	}
}

// All three samples have a task that is done, but each side reopens another one.
func TestChangesOfDifferentElementsAreNoRemoval(t *testing.T) {
	const (
		body = `const byID = doc => Object.fromEntries((doc.tasks ?? []).map(task => [task.id, task]))
			return all({ tasks: Object.values(mergeFields([older, newer].map(byID), byID(base))) })`
		tasks = `{"tasks":[{"id":"a","done":%t},{"id":"b","done":%t}]},`
	)
	samples := fmt.Sprintf(tasks+tasks+tasks, true, true, true, false, false, true)
	refusal, warnings := load(t, newRuntime(t), engine(t), script("", body, samples)).checkUpload()
	if refusal != "" || strings.Contains(warnings, removalWarning) {
		t.Errorf("got the refusal %q and the warnings %q", refusal, warnings)
	}
}

// This is the function of the README. The tests of "dynamo resolver new" cover the templates.
func TestCartExampleGetsNoWarning(t *testing.T) {
	source, err := os.ReadFile("../../examples/cart-merge/merge.js")
	assert.OK(t, err)
	s := load(t, newRuntime(t), engine(t), string(source))
	refusal, warnings := s.checkUpload()
	s.expect("upload", refusal+warnings, "")
}
