package textfile

import (
	"fmt"
	"regexp"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
)

// dumpEncoding returns the encoding that a dump of PostgreSQL names above its rows, or else UTF-8.
func (r *Reader) dumpEncoding() (encoding.Encoding, error) {
	if !r.hasPrefix("--") {
		return unicode.UTF8, nil
	}
	head := r.peek(sampleBytes)
	if rows := copyCommand().FindIndex(head); rows != nil {
		head = head[:rows[0]]
	}
	m := regexp.MustCompile(`(?m)^SET client_encoding = '(\w+)';`).FindSubmatch(head)
	if m == nil {
		return unicode.UTF8, nil
	}
	name := string(m[1])
	if name == "UTF8" || name == "SQL_ASCII" { // SQL_ASCII means that the database does not know
		return unicode.UTF8, nil
	}
	e, err := LookupEncoding(standardEncodingName(name))
	if err != nil {
		return nil, fmt.Errorf("the dump has the encoding %s, which is not supported; repeat pg_dump with --encoding UTF8", name)
	}
	return e, nil
}

// standardEncodingName translates the name of an encoding of PostgreSQL for LookupEncoding.
func standardEncodingName(name string) string {
	irregular := map[string]string{
		"LATIN7": "iso-8859-13", "LATIN8": "iso-8859-14", "LATIN9": "iso-8859-15", "LATIN10": "iso-8859-16",
		"KOI8R": "koi8-r", "KOI8U": "koi8-u", "WIN866": "ibm866", "EUC_CN": "gbk", "UHC": "euc-kr",
	}
	if standard, ok := irregular[name]; ok {
		return standard
	}
	if number, ok := strings.CutPrefix(name, "WIN"); ok {
		return "windows-" + number
	}
	return strings.ReplaceAll(name, "_", "-")
}
