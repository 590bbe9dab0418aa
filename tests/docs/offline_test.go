package docs

import (
	"strings"
	"testing"
	"time"
)

const (
	offlinePage   = "docs/recipes/offline.md"
	outboxProgram = "client/python/examples/outbox.py"
)

// refusingStore refuses the change to 10, and then loses the connection, so that the device cannot read the list.
const refusingStore = `
class Store:
    is_down = False

    def get(self, *_, **__):
        if self.is_down:
            raise DynamoError("unreachable", "")

    def apply_change(self, _keyspace, _key, _before, _after, **_):
        self.is_down = True
        raise DynamoError("operation_refused", "", 422)


client, device = Store(), Device()
device.text = stored = '{"items": [{"id": "tea", "count": 1}]}'
device.edit([{"id": "tea", "count": 10}])
try:
    device.sync()
except DynamoError:
    device.edit([{"id": "tea", "count": 2}])
assert [before for _, before, _ in device.outbox] == [stored], device.outbox
`

// An edit that starts from a refused one would take back a change that has never happened.
func TestOutboxForgetsRefusedEditWithoutRead(t *testing.T) { runOutbox(t, refusingStore) }

// forgetfulStore no longer knows whether it has the first of two edits.
const forgetfulStore = `
class Store:
    changes = []

    def get(self, *_, **__):
        return type("Value", (), {"found": False})

    def apply_change(self, _keyspace, _key, _before, after, **_):
        self.changes.append(after)
        raise DynamoError("retry_too_late", "", 409, True)


client, device = Store(), Device()
device.edit([{"id": "tea", "count": 100}])
device.edit([{"id": "tea", "count": 107}])
device.sync()
assert len(client.changes) == 1 and not device.outbox, client.changes
`

// The next edit includes the doubtful one, which could then count twice.
func TestOutboxStopsAfterDoubtfulEdit(t *testing.T) { runOutbox(t, forgetfulStore) }

// runOutbox runs the class of the recipe with another main program.
func runOutbox(t *testing.T, main string) {
	skipWithoutPrograms(t, offlinePage)
	class, _, found := strings.Cut(read(t, outboxProgram), "ann, bob = ")
	if !found {
		t.Fatalf("%s has no main program", outboxProgram)
	}
	s := newReader(t, outboxProgram, "", "")
	s.save("offline.py", class+main)
	installClient(t, s.dir, root, "offline.py")
	s.run(example{command: "python3 offline.py http://127.0.0.1:1 >&2"}, time.Minute)
}
