package variable

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
)

// document holds the fields of one writer, one for each of MergeRules. In the keyspace Functions it has
// only Items. An empty collection is the same as a missing one.
type document struct {
	Items   map[string]int `json:"items"`
	Tags    []string       `json:"tags,omitempty"`
	High    int            `json:"high,omitempty"`
	Low     int            `json:"low,omitempty"`
	Name    string         `json:"name,omitempty"`
	Notes   string         `json:"notes,omitempty"`
	Address pair           `json:"address,omitzero"`
	Status  string         `json:"status,omitempty"`
	Stage   pair           `json:"stage,omitzero"`
	Lines   []line         `json:"lines,omitempty"`
}

type pair struct {
	Text   string `json:"text"`
	Number int    `json:"number"`
}

type line struct {
	SKU  string `json:"sku"`
	Qty  int    `json:"qty"`
	Note string `json:"note,omitempty"`
}

// object is a JSON object.
type object = map[string]any

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("variable: encode %T: %v", v, err))
	}
	return b
}

func decodeDocument(b []byte) (d document, err error) {
	decoder := json.NewDecoder(bytes.NewReader(b))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(&d)
	return d, err
}

// clone returns a deep copy, whose Items are not nil.
func (d document) clone() document {
	items := map[string]int{}
	maps.Copy(items, d.Items)
	d.Items, d.Tags, d.Lines = items, slices.Clone(d.Tags), slices.Clone(d.Lines)
	return d
}

// String returns JSON that is the same for equal documents.
func (d document) String() string { return string(encode(d.clone())) }

// drawElement returns one of few strings, so that elements come, go and come back.
func drawElement(rng *rand.Rand) string { return pick(rng, "a", "b", "c") }

// drawPresent usually returns one of the given elements.
func drawPresent(rng *rand.Rand, elements []string) string {
	if len(elements) == 0 || oneIn(rng, 5) {
		return drawElement(rng)
	}
	return pick(rng, elements...)
}

func drawNumber(rng *rand.Rand) int { return 1 + rng.IntN(5) }

func (d *document) drawItem(rng *rand.Rand) string {
	return drawPresent(rng, slices.Sorted(maps.Keys(d.Items)))
}

// drawLine returns a SKU and the index of its line, or -1.
func (d *document) drawLine(rng *rand.Rand) (string, int) {
	var skus []string
	for _, l := range d.Lines {
		skus = append(skus, l.SKU)
	}
	sku := drawPresent(rng, skus)
	return sku, slices.Index(skus, sku)
}

// operation is the request that has the same effect as an edit.
type operation struct {
	// verbs has the argument of each verb of a POST, and patch is the body of a PATCH. Paths are relative to
	// the document.
	verbs, patch object
	// onlyRemoves is set if the operation does not create a value.
	onlyRemoves bool
	// invalid is set if the store must refuse the operation.
	invalid bool
}

// An edit makes a random change to a document. The edits are the model of the store's operations.
type edit func(d *document, rng *rand.Rand) operation

func post(verb, field string, argument any) operation {
	return operation{verbs: object{verb: object{field: argument}}, onlyRemoves: verb == "remove"}
}

func addToSum(d *document, rng *rand.Rand) operation {
	item, n := drawElement(rng), pick(rng, -2, -1, 1, 2, 3)
	d.Items[item] += n
	return post("add", "items", object{item: n})
}

func insertTag(d *document, rng *rand.Rand) operation {
	tag := drawElement(rng)
	if i, found := slices.BinarySearch(d.Tags, tag); !found {
		d.Tags = slices.Insert(d.Tags, i, tag)
	}
	return post("insert", "tags", []string{tag})
}

func removeTag(d *document, rng *rand.Rand) operation {
	tag := drawPresent(rng, d.Tags)
	d.Tags = slices.DeleteFunc(d.Tags, func(t string) bool { return t == tag })
	return post("remove", "tags", []string{tag})
}

func seeHigh(d *document, rng *rand.Rand) operation {
	n := drawNumber(rng)
	d.High = max(d.High, n)
	return post("see", "high", n)
}

func seeLow(d *document, rng *rand.Rand) operation {
	n := -drawNumber(rng)
	d.Low = min(d.Low, n)
	return post("see", "low", n)
}

func combineVerbs(d *document, rng *rand.Rand) operation {
	verbs := object{}
	for _, e := range []edit{removeTag, insertTag, addToSum} {
		maps.Copy(verbs, e(d, rng).verbs)
	}
	return operation{verbs: verbs}
}

// patchText sets the fields with the rules changed and text.
func patchText(d *document, rng *rand.Rand) operation {
	d.Name, d.Notes = drawElement(rng), drawElement(rng)+"\n"+drawElement(rng)+"\n"
	return operation{patch: object{"name": d.Name, "notes": d.Notes}}
}

// patchWhole sets the fields with the rules whole, latest and latest by.
func patchWhole(d *document, rng *rand.Rand) operation {
	d.Address = pair{drawElement(rng), drawNumber(rng)}
	d.Status = drawElement(rng)
	d.Stage = pair{drawElement(rng), d.Stage.Number + 1}
	return operation{patch: object{"address": d.Address, "status": d.Status, "stage": d.Stage}}
}

func patchNull(d *document, rng *rand.Rand) operation {
	if oneIn(rng, 2) {
		d.Name, d.Address = "", pair{}
		return operation{patch: object{"name": nil, "address": nil}}
	}
	d.Notes, d.Status, d.Stage = "", "", pair{}
	return operation{patch: object{"notes": nil, "status": nil, "stage": nil}}
}

func insertLine(d *document, rng *rand.Rand) operation {
	added := line{SKU: drawElement(rng), Qty: drawNumber(rng)}
	if i := slices.IndexFunc(d.Lines, func(l line) bool { return l.SKU == added.SKU }); i >= 0 {
		d.Lines[i].Qty += added.Qty
	} else {
		d.Lines = append(d.Lines, added)
	}
	return post("insert", "lines", []line{added})
}

func removeLine(d *document, rng *rand.Rand) operation {
	sku, i := d.drawLine(rng)
	if i >= 0 {
		d.Lines = slices.Delete(d.Lines, i, i+1)
	}
	return post("remove", "lines", []string{sku})
}

func addToLine(d *document, rng *rand.Rand) operation {
	sku, i := d.drawLine(rng)
	n := drawNumber(rng)
	if i >= 0 {
		d.Lines[i].Qty += n
	}
	op := post("add", "lines", object{sku: object{"qty": n}})
	op.invalid = i < 0
	return op
}

func patchLine(d *document, rng *rand.Rand) operation {
	sku, i := d.drawLine(rng)
	note := drawElement(rng)
	if i >= 0 {
		d.Lines[i].Note = note
	}
	return operation{patch: object{"lines": object{sku: object{"note": note}}}, invalid: i < 0}
}

// anyOperation is one of the valid operations of the merge rules.
func anyOperation(d *document, rng *rand.Rand) operation {
	return pick(rng, addToSum, insertTag, removeTag, seeHigh, seeLow, patchText, patchWhole, patchNull, insertLine, removeLine)(d, rng)
}

func addToCart(d *document, rng *rand.Rand) operation {
	item, n := drawElement(rng), drawNumber(rng)
	d.Items[item] += n
	return post("add", item, n)
}

func takeFromCart(d *document, rng *rand.Rand) operation {
	item, n := d.drawItem(rng), drawNumber(rng)
	if count, ok := d.Items[item]; ok {
		d.Items[item] = max(0, count-n)
	}
	return operation{verbs: object{"take": object{item: n}}, onlyRemoves: true}
}

func removeFromCart(d *document, rng *rand.Rand) operation {
	item := d.drawItem(rng)
	delete(d.Items, item)
	return operation{verbs: object{"remove": []string{item}}, onlyRemoves: true}
}

// rewrite makes several changes for a write of the whole value, including some that no operation can make.
func (d *document) rewrite(rng *rand.Rand, keyspace string) {
	if oneIn(rng, 2) {
		removeFromCart(d, rng)
	}
	addToCart(d, rng)
	if keyspace == Functions {
		return
	}
	for range 4 {
		anyOperation(d, rng)
	}
	if oneIn(rng, 4) {
		d.High, d.Low = d.High/2, d.Low/2
		slices.Reverse(d.Lines)
	}
}
