package measure

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
)

// document is a kind of JSON value with counters in it. An empty value has all counters at 0.
type document struct {
	prefix    string // of the keys
	fields    int    // number of counters
	increment func(old []byte, field int, rnd *rand.Rand) ([]byte, error)
	counts    func(value []byte) ([]int64, error) // one for each field
}

func (d document) key(n int) string { return fmt.Sprintf("%s-%08d", d.prefix, n) }

// decode leaves v unchanged if the value is empty.
func decode(value []byte, v any) error {
	if len(value) == 0 {
		return nil
	}
	if err := json.Unmarshal(value, v); err != nil {
		return fmt.Errorf("%w: %w", errWrong, err)
	}
	return nil
}

// counterDocument is a single number.
func counterDocument() document {
	return document{
		prefix: "counter",
		fields: 1,
		increment: func(old []byte, _ int, _ *rand.Rand) ([]byte, error) {
			var count int64
			err := decode(old, &count)
			return fmt.Append(nil, count+1), err
		},
		counts: func(value []byte) ([]int64, error) {
			var count int64
			err := decode(value, &count)
			return []int64{count}, err
		},
	}
}

const (
	recordFields = 10 // as in YCSB
	// recordOverhead is the size of a record whose fields are empty.
	recordOverhead = len(`{"fields":{},"updates":0}`) + recordFields*len(`"0":"",`) - 1
	recordRules    = "updates: sum\n"
)

// record is a row of YCSB, with the number of its updates.
type record struct {
	Fields  map[int]string `json:"fields"`
	Updates int64          `json:"updates"`
}

// field returns random text of such a length that a record has about the size of a value.
func (d *dataset) field(rnd *rand.Rand) string {
	length := max(d.valueBytes-recordOverhead, 0) / recordFields
	return base64.StdEncoding.EncodeToString(d.value(rnd)[:length])[:length]
}

func (d *dataset) record(updates int64, rnd *rand.Rand) []byte {
	b := []byte(`{"fields":{`)
	for i := range recordFields {
		b = fmt.Appendf(b, `"%d":"%s",`, i, d.field(rnd))
	}
	return fmt.Appendf(b[:len(b)-1], `},"updates":%d}`, updates)
}

// recordDocument is a record. An increment also overwrites one of its fields.
func (d *dataset) recordDocument(prefix string) document {
	return document{
		prefix: prefix,
		fields: 1,
		increment: func(old []byte, _ int, rnd *rand.Rand) ([]byte, error) {
			r := record{Fields: map[int]string{}}
			if err := decode(old, &r); err != nil {
				return nil, err
			}
			r.Fields[rnd.IntN(recordFields)] = d.field(rnd)
			r.Updates++
			return json.Marshal(r)
		},
		counts: func(value []byte) ([]int64, error) {
			var r record
			err := decode(value, &r)
			return []int64{r.Updates}, err
		},
	}
}

const (
	cartProducts = 10
	cartRules    = "lines: list by sku\nlines.*.qty: sum\n"
)

type cart struct {
	Lines []cartLine `json:"lines"`
}

type cartLine struct {
	Cents int    `json:"cents"`
	Name  string `json:"name"`
	Qty   int64  `json:"qty"`
	SKU   int    `json:"sku"`
}

func newCartLine(sku int) cartLine {
	return cartLine{Cents: 499 + 150*sku, Name: fmt.Sprintf("Loose leaf tea, blend %d, 250 g", sku), Qty: 1, SKU: sku}
}

// cartDocument is a shopping cart. An increment adds one item, and a line if the product is new.
func cartDocument(prefix string) document {
	return document{
		prefix: prefix,
		fields: cartProducts,
		increment: func(old []byte, sku int, _ *rand.Rand) ([]byte, error) {
			var c cart
			if err := decode(old, &c); err != nil {
				return nil, err
			}
			if i := slices.IndexFunc(c.Lines, func(l cartLine) bool { return l.SKU == sku }); i >= 0 {
				c.Lines[i].Qty++
			} else {
				c.Lines = append(c.Lines, newCartLine(sku))
			}
			return json.Marshal(c)
		},
		counts: func(value []byte) ([]int64, error) {
			var c cart
			if err := decode(value, &c); err != nil {
				return nil, err
			}
			counts := make([]int64, cartProducts)
			for _, l := range c.Lines {
				if l.SKU < 0 || l.SKU >= cartProducts || counts[l.SKU] != 0 {
					return nil, fmt.Errorf("%w: product %d is unknown or has two lines", errWrong, l.SKU)
				}
				counts[l.SKU] = l.Qty
			}
			return counts, nil
		},
	}
}
