package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dynamo/cmd/dynamo/internal/clitest"
	"dynamo/internal/assert"
)

var withLibreOffice = flag.Bool("libreoffice", false, "run TestLibreOffice")

// TestLibreOffice edits one cell of an export, has LibreOffice Calc open and save the file, and imports it.
func TestLibreOffice(t *testing.T) {
	if !*withLibreOffice {
		t.Skip(`run by "make libreoffice"`)
	}
	if _, err := exec.LookPath("soffice"); err != nil {
		t.Skip("SKIPPED: the round trip through a spreadsheet is NOT tested, because LibreOffice (soffice) is not installed")
	}
	p := newProcesses(t, 1)
	p.Start()
	p.WaitReady()
	t.Setenv("DYNAMO_ENDPOINT", p.Nodes[0].URL())
	profile := t.TempDir()

	fields := []string{
		`"01061"`, `"1.10"`, `"12e3"`, `" 12"`, `"1,234"`, `"112233445566778891"`, `"true"`, `"+49 30 1"`, `"=1+1"`, `"Zoë; \"Z\"\nZ"`, `""`,
		`7.692024e+06`, `1.50`, `-3`, `0.30000000000000004`, `52.520006599999995`, `1e-7`, `0.00000000001234567`, `12345678901234567890`,
		`false`, `null`, `[1,"a"]`, `{"a":1.0}`,
	}
	// The options of a filter are the delimiter, the quote, the encoding, the first line, and then the language.
	const commas, semicolons, quotedTabs = "44,34,76,1,,1033", "59,34,76,1,,1033", "9,34,76,1,,1033,true"
	for name, filter := range map[string]string{"commas": commas, "semicolons": semicolons, "tabs": quotedTabs} {
		for layout, form := range map[string]string{"fields": `{"@type":"t","v":%s}`, "raw": "%s"} {
			t.Run(name+"/"+layout, func(t *testing.T) {
				keyspace, want := name+"-"+layout, map[string]string{"+15550100": fmt.Sprintf(form, `"Frist"`)}
				for i, field := range fields {
					if layout == "raw" {
						field = strings.Trim(field, `"`)
					}
					want[fmt.Sprint("k", i)] = fmt.Sprintf(form, field)
				}
				file := exportValues(t, keyspace, want)
				text, err := os.ReadFile(file)
				assert.OK(t, err)
				assert.OK(t, os.WriteFile(file, []byte(strings.Replace(string(text), "Frist", "First", 1)), 0o600))
				want["+15550100"] = fmt.Sprintf(form, `"First"`)

				file = saveWithCalc(t, profile, file, commas, filter)
				for _, dryRun := range []string{"--dry-run=true", "--dry-run=false"} {
					code, _, errs := clitest.Run(t, "import", keyspace, file, dryRun)
					isEditNamed := strings.Count(errs, "changed cells") == 1 && strings.Contains(errs, ": 1, such as") && strings.Contains(errs, "First")
					if code != 0 || !isEditNamed || !strings.Contains(errs, "a spreadsheet seems") || strings.Contains(errs, "new keys") {
						t.Errorf("%s: exit %d\n%s", dryRun, code, errs)
					}
				}
				for key, value := range want {
					if got := getValue(t, keyspace, key); got != value {
						t.Errorf("%s: got %s, want %s", key, got, value)
					}
				}
			})
		}
	}

	t.Run("changes that are named or refused", func(t *testing.T) {
		file := exportValues(t, "named", map[string]string{
			"00777": `{}`, "112233445566778891": `{}`, "112233445566778892": `{}`, "ann": `{"share":"50%","time":"9:30"}`,
		})
		const withSpecialNumbers = commas + ",false,true"
		code, _, errs := clitest.Run(t, "import", "named", saveWithCalc(t, profile, file, withSpecialNumbers, commas))
		for _, want := range []string{`key "777": the key has been changed`, "looks rounded", "refused records: 3", `column "share": 1`, `column "time": 1`} {
			if code != 1 || !strings.Contains(errs, want) {
				t.Errorf("exit %d, want 1 and %q\n%s", code, want, errs)
			}
		}
	})
}

// exportValues stores values in a new keyspace, and returns the file with its CSV export.
func exportValues(t *testing.T, keyspace string, values map[string]string) (file string) {
	t.Helper()
	clitest.Expect(t, 0, "", "keyspace", "create", keyspace)
	for key, value := range values {
		clitest.Expect(t, 0, "", "kv", "put", "--", keyspace, key, value)
	}
	file = filepath.Join(t.TempDir(), "export.csv")
	clitest.Expect(t, 0, "", "export", keyspace, file)
	return file
}

func getValue(t *testing.T, keyspace, key string) string {
	t.Helper()
	code, out, errs := clitest.Run(t, "kv", "get", keyspace, key)
	if code != 0 {
		t.Errorf("get %s: exit %d\n%s", key, code, errs)
	}
	return out
}

// saveWithCalc opens a CSV file with one set of filter options, and returns a copy that is saved with another.
func saveWithCalc(t *testing.T, profile, file, open, save string) string {
	t.Helper()
	const filter = "Text - txt - csv (StarCalc):"
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	dir := t.TempDir()
	calc := exec.CommandContext(ctx, "soffice", "-env:UserInstallation=file://"+profile, "--headless",
		"--infilter="+filter+open, "--convert-to", "csv:"+filter+save, "--outdir", dir, file)
	calc.WaitDelay = time.Second
	out, err := calc.CombinedOutput()
	saved := filepath.Join(dir, filepath.Base(file))
	text, readErr := os.ReadFile(saved)
	if err != nil || readErr != nil {
		t.Fatalf("soffice, which needs libreoffice-calc: %v, %v\n%s", err, readErr, out)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("LibreOffice has saved:\n%s", text)
		}
	})
	return saved
}
