package bulk

// Some exports have all their records inside one object; see couchdb.go and keyed.go. The first value of the input is
// read as an ordinary record. Only if it cannot be one, because it lacks the key or is too long, is it read again as
// such a container. An input that is valid as ordinary records therefore never changes its meaning.

import (
	"encoding/json"
	"errors"
	"io"
	"slices"

	"dynamo/cmd/dynamo/internal/progress"
)

// openContainer makes records return what is inside the input's first value, if that is a container. It returns
// the fields that form the key. If there are none, the records have IDs or are lines of an export.
func openContainer(records *jsonRecords, splitter *jsonSplitter, o SourceOptions, meter *progress.Meter) (keys []string, isContainer bool) {
	isForced := o.Format == FormatFirebase
	if !isForced && (splitter.array || (o.Format != "" && o.Format != FormatJSON)) {
		return o.Keys, false
	}
	if isForced && splitter.array {
		elements := &indexedReader{splitter: splitter}
		*records = jsonRecords{read: withIDFields(elements.next, o.Keys, false, meter)}
		return o.Keys, true
	}
	if isForced {
		splitter.lines = false // the first value ends with its closing bracket
	}
	first := records.peek(0)
	isCutOff := errors.Is(first.err, errRecordTooLong)
	if first.err != nil && !isCutOff {
		return o.Keys, false
	}
	if !isForced && !isCutOff && (!json.Valid(first.raw) || isOrdinaryRecord(first.raw, o.Keys)) {
		return o.Keys, false
	}
	scanner := objectScanner{in: &rereader{text: first.raw, at: first.start, rest: splitter.in}}
	if !isForced && isCouchExport(first.raw) {
		meter.Printf("reading the documents in the rows of CouchDB's _all_docs")
		*records = jsonRecords{read: (&couchReader{rows: couchRows(scanner), meter: meter}).next}
		if len(o.Keys) == 0 {
			return []string{"_id"}, true
		}
		return o.Keys, true
	}

	if !isForced && isEtcdExport(first.raw) {
		*records = jsonRecords{read: func() jsonRecord { return jsonRecord{err: otherStoreError(FormatEtcd)} }}
		return o.Keys, false
	}

	sample := sampleMembers(first.raw)
	if !isForced {
		hasEnough := !isCutOff || len(sample.names) >= minKeyedSample
		if !hasEnough || !isKeyedByID(sample) || (!isCutOff && records.peek(1).err != io.EOF) {
			return o.Keys, false
		}
		meter.Printf("reading one object whose records are named by their IDs, such as %.100q", sample.names[0])
		if isWranglerOutput(sample) {
			meter.Warnf(`each record is stored as {"value":…}, which --format firebase confirms; but %v`, errWranglerOutput)
		}
	}
	members := &keyedReader{scanner: scanner}
	*records = jsonRecords{read: withIDFields(members.next, o.Keys, slices.ContainsFunc(sample.values, hasIDField), meter)}
	return o.Keys, true
}

// withIDFields gives the records their IDs as a field if the keys come from fields; see idKeeper.
func withIDFields(read func() jsonRecord, keys []string, hasOwnIDs bool, meter *progress.Meter) func() jsonRecord {
	if len(keys) == 0 {
		return read
	}
	ids := &idKeeper{keys: keys, meter: meter, hasOwnIDs: hasOwnIDs}
	return func() jsonRecord { return ids.keep(read()) }
}

// isOrdinaryRecord reports whether valid JSON is meant as one record: it has the key fields, or comes from DynamoDB.
func isOrdinaryRecord(raw []byte, keys []string) bool {
	object, err := parseObject(raw)
	if err != nil || isDynamoDBItem(raw) {
		return true
	}
	return len(keys) > 0 && !slices.ContainsFunc(keys, func(name string) bool {
		field, _, err := object.find(name, false)
		return err != nil || keyText(field) == ""
	})
}
