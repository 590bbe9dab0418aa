package clients

import (
	"encoding/json"
	"strconv"
)

// step is one command for a driver.
type step struct {
	// faults are applied to the command's requests, one each. See proxy.inject.
	faults string
	// command is a JSON object. Its keyspace is "plain" (siblings) or "exact" (merge rules).
	command string
	// want has the fields that the result must have. The result must have no other error.
	want string
}

// scenario is what every client must do. The command "update" adds 1 to the field n of a document.
var scenario = []step{
	// Contexts and siblings.
	{"", `{"op":"get","ks":"plain","key":"a"}`, `{"found":false}`},
	{"", `{"op":"put","ks":"plain","key":"a","value":""}`, `{}`},
	{"", `{"op":"get","ks":"plain","key":"a"}`, `{"found":true,"value":""}`},
	{"", `{"op":"put","ks":"plain","key":"a","value":"{\"n\":1}","context":true}`, `{}`},
	{"", `{"op":"put","ks":"plain","key":"a","value":"{\"n\":5}","type":"a/b"}`, `{}`},
	{"", `{"op":"update","ks":"plain","key":"a"}`, `{"error":"siblings","calls":0}`},
	{"", `{"op":"get","ks":"plain","key":"a"}`, `{"siblings":["{\"n\":1}","{\"n\":5}"]}`},
	{"", `{"op":"update","ks":"plain","key":"a","merge":true}`, `{"calls":1}`},
	{"", `{"op":"put","ks":"plain","key":"a","value":"x","ifAbsent":true}`, `{"error":"precondition_failed"}`},
	{"", `{"op":"get","ks":"plain","key":"a"}`, `{"value":"{\"n\":6}"}`},
	{"", `{"op":"put","ks":"plain","key":"a","value":"unseen"}`, `{}`},
	{"", `{"op":"delete","ks":"plain","key":"a","context":true}`, `{}`},
	{"", `{"op":"get","ks":"plain","key":"a"}`, `{"found":true}`},
	{"", `{"op":"delete","ks":"plain","key":"a","context":true}`, `{}`},
	{"", `{"op":"get","ks":"plain","key":"a"}`, `{"found":false}`},
	{"", `{"op":"get","ks":"missing","key":"a"}`, `{"error":"keyspace_unknown"}`},

	// Keys and listings. The drivers use pages of two keys.
	{"", `{"op":"put","ks":"plain","key":"..","value":"1"}`, `{}`},
	{"", `{"op":"put","ks":"plain","key":"a/../b +?#%&","value":"2"}`, `{}`},
	{"", `{"op":"put","ks":"plain","key":"é🍎","value":"\ufeff茶"}`, `{}`},
	{"", `{"op":"scan","ks":"plain"}`, `{"entries":["..=1","a/../b +?#%&=2","é🍎=\ufeff茶"]}`},

	// TTL and metadata.
	{"", `{"op":"put","ks":"plain","key":"t","value":"{\"n\":0}","type":"a/b","ttl":3600,"meta":{"Owner":"Zoë 茶"}}`, `{}`},
	{"", `{"op":"get","ks":"plain","key":"t"}`, `{"hoursLeft":1}`},
	{"", `{"op":"update","ks":"plain","key":"t","ttl":7200}`, `{}`},
	{"", `{"op":"get","ks":"plain","key":"t"}`, `{"hoursLeft":2,"type":"a/b","meta":{"owner":"Zoë 茶"}}`},
	{"strip-meta", `{"op":"update","ks":"plain","key":"t"}`, `{}`},
	{"", `{"op":"get","ks":"plain","key":"t"}`, `{"hoursLeft":2,"meta":{"owner":"Zoë 茶"}}`},
	{"", `{"op":"put","ks":"plain","key":"m","value":"x","meta":` + largeMetadata() + `}`, `{}`},
	{"", `{"op":"get","ks":"plain","key":"m"}`, `{"value":"x","meta":` + largeMetadata() + `}`},

	// Responses of proxies.
	{"login-page", `{"op":"get","ks":"plain","key":"t"}`, `{"error":"bad_response"}`},
	{"404", `{"op":"get","ks":"plain","key":"t"}`, `{"error":"bad_response"}`},
	{"wrong-path", `{"op":"get","ks":"plain","key":"t"}`, `{"error":"not_found"}`},
	{"redirect", `{"op":"put","ks":"plain","key":"t","value":"x"}`, `{"error":"bad_response"}`},

	// Conditional writes. The command "cas" uses the ETag of the last get.
	{"lose", `{"op":"create","ks":"plain","key":"lock","value":"a"}`, `{"replayed":true}`},
	{"502", `{"op":"create","ks":"plain","key":"lock","value":"a"}`, `{"error":"precondition_failed"}`},
	{"", `{"op":"get","ks":"plain","key":"lock"}`, `{"value":"a"}`},
	{"lose 502", `{"op":"cas","ks":"plain","key":"lock","value":"b"}`, `{"replayed":true}`},
	{"", `{"op":"cas","ks":"plain","key":"lock","value":"b"}`, `{"error":"precondition_failed"}`},
	{"lose old-412", `{"op":"cas","ks":"plain","key":"lock","value":"c"}`, `{"error":"undecided"}`},
	{"", `{"op":"retry"}`, `{"error":"precondition_failed"}`},
	{"", `{"op":"get","ks":"plain","key":"lock"}`, `{"value":"b"}`},
	{"", `{"op":"get","ks":"plain","key":"new"}`, `{"found":false}`},
	{"", `{"op":"cas","ks":"plain","key":"new","value":"a"}`, `{"replayed":false}`},

	// Every change counts once.
	{"lose", `{"op":"update","ks":"plain","key":"t"}`, `{"calls":1}`},
	{"", `{"op":"get","ks":"plain","key":"t"}`, `{"value":"{\"n\":3}"}`},
	{"", `{"op":"put","ks":"plain","key":"i","value":"x","idempotencyKey":"1"}`, `{"replayed":false}`},
	{"", `{"op":"put","ks":"plain","key":"i","value":"y","idempotencyKey":"1"}`, `{"error":"idempotency_key_reused"}`},
	{"", `{"op":"get","ks":"exact","key":"e"}`, `{"found":false}`},
	{"", `{"op":"put","ks":"exact","key":"e","value":"{\"n\":1}","context":true}`, `{}`},
	{"", `{"op":"put","ks":"exact","key":"e","value":"{\"n\":1}","context":true}`, `{}`},
	{"", `{"op":"get","ks":"exact","key":"e"}`, `{"value":"{\"n\":1}"}`},
	{"", `{"op":"delete","ks":"exact","key":"e"}`, `{}`},
	{"replay", `{"op":"apply","ks":"exact","key":"e","value":"{}"}`, `{"replayed":true,"found":null}`},
	{"lose", `{"op":"put","ks":"plain","key":"b","value":"x"}`, `{"error":"undecided"}`},
	{"lose", `{"op":"update","ks":"exact","key":"c","type":"application/json"}`, `{"calls":1}`},
	{"stale", `{"op":"update","ks":"exact","key":"c"}`, `{"calls":2}`},
	{"lose stale", `{"op":"update","ks":"exact","key":"c"}`, `{"error":"undecided","calls":1}`},
	{"stale", `{"op":"retry"}`, `{"error":"undecided"}`},
	{"", `{"op":"retry"}`, `{}`},
	{"502 stale", `{"op":"update","ks":"exact","key":"c"}`, `{"error":"undecided","calls":1}`},
	{"", `{"op":"retry"}`, `{}`},
	{"lose 502", `{"op":"apply","ks":"exact","key":"c","value":"{\"add\":{\"n\":1}}"}`, `{"value":"{\"n\":5}"}`},
	{"lose", `{"op":"change","ks":"exact","key":"c","base":"{\"n\":1}","value":"{\"n\":3}","type":"application/json"}`, `{"value":"{\"n\":7}"}`},
	{"", `{"op":"patch","ks":"exact","key":"d","value":"{\"name\":\"x\"}"}`, `{"value":"{\"name\":\"x\"}"}`},
	{"", `{"op":"apply","ks":"exact","key":"d","value":"{\"add\":{\"name\":1}}"}`, `{"error":"operation_refused"}`},

	// The watch and a stored but unacknowledged write are on the node that is killed.
	{"partial-snapshot internal reset", `{"op":"watch","ks":"exact","until":{"c":"{\"n\":7}","d":"{\"name\":\"x\"}"}}`, `{"resets":2}`},
	{"kill", `{"op":"update","ks":"exact","key":"c"}`, `{"calls":1}`},
	{"", `{"op":"apply","ks":"exact","key":"c","value":"{\"add\":{\"n\":1}}","times":80}`, `{}`},
	{"", `{"op":"update","ks":"exact","key":"c","times":12}`, `{}`},
	{"", `{"op":"get","ks":"exact","key":"c"}`, `{"value":"{\"n\":100}"}`},
	{"", `{"op":"patch","ks":"exact","key":"d","value":"{\"name\":\"y\"}","ttl":0.5}`, `{}`},
	// With exact merges, an expiry has no event while a node is down.
	{"", `{"op":"delete","ks":"exact","key":"d"}`, `{}`},
	{"", `{"op":"watch","ks":"exact","until":{"c":"{\"n\":100}"}}`, `{"resets":0}`},
}

// largeMetadata returns more entries than the 100 headers that Python's http.client accepts.
func largeMetadata() string {
	meta := map[string]string{}
	for i := range 200 {
		meta[strconv.Itoa(i)] = "à"
	}
	text, _ := json.Marshal(meta) // strings always encode
	return string(text)
}
