package main

import (
	"os"
	"slices"
	"testing"
	"testing/fstest"

	"dynamo/internal/assert"
)

func TestFindsEveryPathToShort(t *testing.T) {
	module := fstest.MapFS{
		"go.mod": {Data: []byte("module m\ngo 1.26\n")},
		"library/library.go": {Data: []byte(`package helper
			import "testing"
			type Builder struct{}
			func (Builder) Binary() { Check() }
			func (Builder) Remove() {}
			func Check() bool { return testing.Short() }`)},
		"mixed/mixed.go": {Data: []byte("package mixed")},
		"mixed/mixed_test.go": {Data: []byte(`package mixed
			import ("fmt"; "testing"; "m/library")
			var builder helper.Builder
			var table = []func(){Outer}
			type fake struct{}
			func (*fake) String() string { inner(); return "" }
			func Outer() { inner() }
			func inner() { testing.Short() }
			func Check() {}
			func TestMain(m *testing.M) { defer builder.Remove(); m.Run() }
			func TestQuick(t *testing.T) { Check() }
			func TestDirect(t *testing.T) { t.Run("", func(*testing.T) { testing.Short() }) }
			func TestTable(t *testing.T) { table[0]() }
			func TestLibrary(t *testing.T) { helper.Check() }
			func TestMethod(t *testing.T) { builder.Binary() }
			func TestShadowed(t *testing.T) { fmt := builder; fmt.Binary() }
			func TestInterface(t *testing.T) { fmt.Print(&fake{}) }
			func FuzzHelper(f *testing.F) { Outer() }`)},
		"mixed/external_test.go": {Data: []byte(`package mixed_test
			import (. "testing"; renamed "m/mixed")
			func TestDotImport(t *T) { Short() }
			func TestExternal(t *T) { renamed.Outer() }`)},
		"quick/quick_test.go": {Data: []byte(`package quick
			import "testing"
			func TestDirect(t *testing.T) {}`)},
		"setup/setup_test.go": {Data: []byte(`package setup_test
			import "testing"
			func TestMain(m *testing.M) { if !testing.Short() { m.Run() } }
			func TestAny(t *testing.T) {}`)},
	}
	dir := t.TempDir()
	assert.OK(t, os.CopyFS(dir, module))
	got, err := testArguments(dir, []string{"./..."})
	assert.OK(t, err)
	want := []string{
		"m/mixed -run ^(FuzzHelper|TestDirect|TestDotImport|TestExternal|TestInterface|TestLibrary|TestMethod|TestShadowed|TestTable)$",
		"m/setup -run ^(TestAny)$",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
