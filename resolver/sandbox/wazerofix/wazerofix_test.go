package wazerofix

import (
	"bytes"
	"os"
	"runtime"
	"testing"

	_ "github.com/tetratelabs/wazero" // defines useKinds

	"dynamo/internal/assert"
)

func TestVersion(t *testing.T) {
	mod, err := os.ReadFile("../../../go.mod")
	assert.OK(t, err)
	if !bytes.Contains(mod, []byte("\tgithub.com/tetratelabs/wazero v1.12.0\n")) {
		t.Error("wazero's version has changed: delete this package if that version has the fix, and otherwise check faultyKinds and its indexes")
	}
}

func TestApplyChangesOneEntry(t *testing.T) {
	var want [len(useKinds)]byte
	if runtime.GOARCH == "amd64" {
		const readsBothOperands = 3 // useKindOp1Op2Reg
		copy(want[:], faultyKinds)
		want[floatSelect] = readsBothOperands
	}
	Apply()
	if useKinds != want {
		t.Errorf("wazero's table has changed:\ngot  %x\nwant %x", useKinds, want)
	}
}
