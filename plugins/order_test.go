package plugins_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestMaxOrdersTimestampFormats(t *testing.T) {
	m := loadAny(t, newRuntime(t), `"max"`)
	east := time.FixedZone("EET", 2*3600)
	for layout, zone := range map[string]*time.Location{
		time.RFC1123:                        time.FixedZone("GMT", 0),
		time.RFC1123Z:                       east,
		"Mon, 2 Jan 2006 15:04 -0700":       east,
		time.RFC3339 + "[Europe/Kyiv]":      east,
		"2006-01-02 15:04:05 MST":           time.UTC,
		"2006-01-02 15:04:05.000 -0700 MST": east,
	} {
		for month := time.January; month <= time.December; month++ {
			at := time.Date(2026, month, 2*int(month), 23, 30, 0, 0, time.UTC)
			value := fmt.Sprintf("%q", at.In(zone).Format(layout))
			before := fmt.Sprintf("%q", at.Add(-time.Second).Format(time.RFC3339))
			after := fmt.Sprintf("%q", at.Add(time.Second).Format(time.RFC3339))
			for other, want := range map[string]string{before: value, after: after} {
				if got, err := update(m, value, `{"see":`+other+`}`, "web/7"); err != nil || got != want {
					t.Fatalf("max(%s, %s) = %s, %v", value, other, got, err)
				}
			}
		}
	}
}

func TestMaxRefusesQuotedNumbersThatSortDifferently(t *testing.T) {
	m := loadAny(t, newRuntime(t), `"max"`)
	for _, c := range []struct{ a, b, want string }{
		{`"9"`, `"10"`, ""},
		{`"10.00"`, `"9.50"`, ""},
		{`"-1"`, `"-2"`, ""},
		{`"-1"`, `"-1"`, `"-1"`},
		{`"-10"`, `"2"`, `"2"`},
		{`"09"`, `"10"`, `"10"`},
		{`"1.25"`, `"1.5"`, `"1.5"`},
		{`"9"`, `"10a"`, `"9"`},
	} {
		got, err := update(m, c.a, `{"see":`+c.b+`}`, "web/7")
		refused := err != nil && strings.Contains(err.Error(), "numbers in strings")
		if refused != (c.want == "") || (!refused && got != c.want) {
			t.Errorf("max(%s, %s) = %s, %v; want %q", c.a, c.b, got, err, c.want)
		}
	}
}
