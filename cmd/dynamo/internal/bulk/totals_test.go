package bulk

import (
	"regexp"
	"strings"
	"testing"
)

func TestRowsOfTotals(t *testing.T) {
	key := regexp.MustCompile(`\S+=`)
	for file, want := range map[string]string{
		"id,n\na,1\nb,2\nTotal,3\n":                                "a b",
		"id,n\na,5\nTOTAL:,5\n":                                    "a",
		"id,n\nTotal,3\na,1\nb,2\n":                                "a b",
		"id,n,mean\na,1,4\nb,2,6\nGrand Total,3,5\n":               "a b",
		"id,name,n\n1,x,1\n2,y,2\nSum,all,3\n":                     "1 2",
		"name,id,n\nx,1,4\ny,2,5\nTotal,2,9\n":                     "1 2",
		"id;n\na;1.000,25 €\nb;2,50 €\nSumme;1.002,75 €\n":         "a b",
		"id,n\na,33.33\nb,33.33\nc,33.33\nTotal,100.00\n":          "a b c",
		"id,n\na,1\nb,2\nEast Total,3\nc,4\nSubtotal,4\nTotal,7\n": "a b c",
		"id,text\nprice,Preis\ntotal,Summe\n":                      "price total",
		"id,n\nmin,1\nmax,5\nsum,12\n":                             "min max sum",
		"id,n\na,1\nb,2\nc,3\n":                                    "a b c",
		"id,n\na,0\ntotal,0\n":                                     "a total",
		"id,n\na,1000\nb,1000\ntotal,2001\n":                       "a b total",
		"name,id,n\nx,1,7\ny,2,7\nTotal,3,7\n":                     "1 2 3",
		"name,id,n\nx,1,5\nTotal Care,2,5\n":                       "1 2",
		"name,id,kind,n\nx,1,tea,2\ny,2,tea,3\nTotal Care,3,gel,5": "1 2 3",
		"id,n,_exported\na,1,\ntotal,1,v0123abcd-0123456789abcdef": "a total",
	} {
		records, log := parse(file, keys("id"))
		got := strings.ReplaceAll(strings.Join(key.FindAllString(records, -1), " "), "=", "")
		refused := strings.Count(strings.TrimSpace(file), "\n") - len(strings.Fields(want))
		if got != want || strings.Count(log, "is a row of totals") != refused {
			t.Errorf("%q: got the keys %q and %q, want %q", file, got, log, want)
		}
	}
	checkSources(t, []sourceCase{
		{file: "id,n\na,600\nb,600\nTotal,\"1,200\"\n", want: `a={"id":"a","n":600} b={"id":"b","n":600}`, message: `line 4, column 1: "Total" is a row of totals`},
		{file: "id,n\nused,3\ntotal,3\n", o: SourceOptions{Texts: []string{"id"}}, want: `used={"id":"used","n":3} total={"id":"total","n":3}`},
	})
}
