package js_test

import (
	"strings"
	"testing"
)

func TestTopLevelAwait(t *testing.T) {
	m := mustLoad(t, newRuntime(t), "const step = await (async () => await Promise.resolve(5))()\nexport const merge = ([v]) => v + step")
	if got, err := merge(t, m, "", "", "1", "2"); err != nil || got != "6" {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestLibraryThatCannotLoadSaysWhy(t *testing.T) {
	limits := testLimits()
	limits.Fuel = 5_000_000
	r := runtimeWith(t, limits)
	for library, want := range map[string]string{
		"await new Promise(() => {})":                                   "an await at the top level never ends",
		"await 0; throw new Error('late')":                              "late",
		"await WebAssembly.instantiate(bytes)":                          "scripts cannot run WebAssembly",
		"for (;;) {} new WebAssembly.Module(bytes)":                     "uses WebAssembly",
		"await new Promise(async done => done(WebAssembly.compile(0)))": "uses WebAssembly",
		"const id = Math.random()":                                      "random numbers",
		"import 'node:fs'":                                              "Node.js",
		"import 'path'":                                                 "Node.js",
		"await import('fs')":                                            "Node.js",
		"const fs = require('fs')":                                      "Node.js",
		`throw Error('Dynamic require of "fs" is not supported')`:       "Node.js",
		"process.env.DEBUG":                                             "Node.js",
	} {
		if _, err := load(t, r, library+"\n"+mergeGreatest); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", library, err, want)
		}
	}
}
