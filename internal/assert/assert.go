// Package assert holds the assertions that the tests of all packages share.
package assert

// T is the part of testing.TB that assertions use. *rapid.T implements it too.
type T interface {
	Helper()
	Fatal(args ...any)
}

// OK fails and stops the test if err is not nil. Like t.Fatal, it must be called from the goroutine
// that runs the test.
func OK(t T, err error) {
	if err != nil {
		// Helper walks the stack, so calling it only here keeps OK cheap enough for benchmarks.
		t.Helper()
		t.Fatal(err)
	}
}
