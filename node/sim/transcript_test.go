package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/merkle"
	"dynamo/node/peer"
	"dynamo/node/schema"
	"dynamo/node/wire"
)

var rewrite = flag.Bool("rewrite", false, "TestTranscripts writes its files anew")

// scene is what clients and administrators do, told by the messages that it takes.
type scene struct {
	name, key string
	nodes     int
	play      func(*stage)
	// with changes the cluster before it is there [nothing].
	with func(*Options)
}

// TestTranscripts compares what nodes say to each other with testdata/transcripts. After a change of the protocol, -rewrite
// writes these files anew, and their diff shows the change.
func TestTranscripts(t *testing.T) {
	for _, s := range []scene{
		{"put-and-get", "grace", 5, putAndGet, nil},
		{"hinted-handoff", "grace", 5, hintedHandoff, nil},
		{"read-repair", "judy", 3, readRepair, nil},
		{"anti-entropy", "judy", 3, antiEntropy, nil},
		{"garbage-collection", "judy", 3, garbageCollection, func(o *Options) { settling(&o.Config.Limits) }},
		{"join", "judy", 4, join, func(o *Options) { o.Spare = []string{"n4"} }},
		{"resolver", "judy", 3, uploadAndMerge, nil},
	} {
		t.Run(s.name, func(t *testing.T) { synctest.Test(t, s.run) })
	}
}

func (s scene) run(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	p := &stage{t: t, ctx: ctx, known: make(map[causal.Hash]string), begun: make(map[string]uint64)}
	o := Options{
		Config: Config(s.nodes, 16, keyspace("notes", config.PolicySiblings)), Seed: 1, Logger: slog.New(slog.DiscardHandler), Now: time.Now,
		ModuleCache: filepath.Join(os.TempDir(), "dynamo-test-modules"), OnMessage: p.arrived, Rand: loaded,
	}
	if s.with != nil {
		s.with(&o)
	}
	p.c = New(o)
	defer func() {
		if err := p.c.Close(ctx); err != nil {
			t.Error(err)
		}
	}()
	p.steady()
	if err := p.c.StartAll(ctx); err != nil {
		t.Fatal(err)
	}
	time.Sleep(begin)
	p.tell()
	p.text.Reset()
	p.introduce(s.key)
	s.play(p)
	p.tell()
	p.compare(filepath.Join("testdata", "transcripts", s.name+".txt"))
}

const (
	// pauses is what nodes draw for the pauses of their background work. With it they compare all that they hold 7.4 s after their start,
	// and again every 7.3 s.
	pauses = 4800 * time.Millisecond
	// begin is when a scene begins: right after such a comparison, so that repairs do not wait for the next one.
	begin = 7 * time.Second
	// sweep is how long a scene waits for the next one.
	sweep = 4 * time.Second
	// rest is the time that an action has to come to its end.
	rest = time.Second
	// instant is the greatest common divisor of all delays. The network has no two messages arrive in the same nanosecond, and leaves to
	// chance which of them is the later one.
	instant = 10 * time.Microsecond
)

// stage is where a scene is played, and where its transcript is written.
type stage struct {
	t    *testing.T
	ctx  context.Context
	c    *Cluster
	text strings.Builder
	// known are the objects that were seen, by their hashes.
	known map[causal.Hash]string
	// begun is how many comparisons each node had begun when a change of the members waited for the first one after that.
	begun map[string]uint64
	// mu.heard is what has arrived since the last action.
	mu struct {
		sync.Mutex
		heard []message
	}
}

// message is one that has arrived, or what a client was answered.
type message struct {
	at          time.Time
	from, to    string
	m, request  wire.Message
	toTheClient string
	// idle says that it is of no interest.
	idle bool
}

// steady gives each link a delay of its own that is always the same. What is sent at one instant so arrives in the same order every time.
func (p *stage) steady() {
	for i, from := range p.c.o.Config.Nodes {
		for j, to := range p.c.o.Config.Nodes {
			d := time.Millisecond + time.Duration(100*i+10*j)*time.Microsecond
			p.c.Network.SetLink(from.ID, to.ID, peer.Faults{MinDelay: d, MaxDelay: d})
		}
	}
}

// loadedDice always show the same number: the goroutines of a node throw them in any order.
type loadedDice struct {
	fair  io.Reader
	shows uint64
}

// loaded is Options.Rand. Nodes draw their pauses with 8 bytes, and names, which must differ, with more.
func loaded(id string, fair io.Reader) io.Reader {
	number := time.Duration(id[1] - '0')
	return loadedDice{fair, uint64(pauses + number*20*time.Millisecond + number)} // so that they also draw different ones of a few things
}

// Read implements io.Reader.
func (d loadedDice) Read(b []byte) (int, error) {
	if len(b) != 8 {
		return d.fair.Read(b)
	}
	binary.LittleEndian.PutUint64(b, d.shows)
	return len(b), nil
}

func (p *stage) arrived(from, to string, m, request wire.Message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.heard = append(p.mu.heard, message{at: time.Now(), from: from, to: to, m: m, request: request})
}

// answered notes what a client was answered, right after the message that was waited for.
func (p *stage) answered(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.heard = append(p.mu.heard, message{at: time.Now().Add(instant), toTheClient: fmt.Sprintf(format, args...)})
}

// introduce begins the transcript with who is who.
func (p *stage) introduce(key string) {
	at, err := p.c.Node("n1").Requests().Locate("notes", []byte(key))
	if err != nil {
		p.t.Fatal(err)
	}
	fmt.Fprintf(&p.text, "N=3, R=2, W=2. Primaries of %s: %s", key, strings.Join(at.PreferenceList[:3], ", "))
	if fallbacks := at.PreferenceList[3:]; len(fallbacks) > 0 {
		fmt.Fprintf(&p.text, "; fallbacks: %s", strings.Join(fallbacks, ", "))
	}
	fmt.Fprintln(&p.text)
}

// act begins a paragraph.
func (p *stage) act(format string, args ...any) {
	p.tell()
	fmt.Fprintf(&p.text, "\n"+format+"\n", args...)
}

// tell ends an action: it writes what has arrived since it began, in the order of time, and within an instant in that of the text.
func (p *stage) tell() {
	time.Sleep(rest)
	p.mu.Lock()
	all := p.mu.heard
	p.mu.heard = nil
	p.mu.Unlock()
	for i, m := range all {
		p.learn(m)
		if m.request != nil && p.uneventful(m) {
			dismiss(all[:i+1])
		}
	}
	type line struct {
		at   time.Time
		text string
	}
	var lines []line
	var metadata time.Time // when they were last exchanged: many messages at a time, of which one line tells
	for _, m := range all {
		text := ""
		switch metaSync, ok := m.m.(*wire.MetaSync); {
		case m.m == nil:
			text = "= " + m.toTheClient
		case m.idle, p.advancesEpoch(m.m):
		case ok && len(metaSync.State) > 0:
			if m.at.Sub(metadata) > rest/4 {
				text = "... all nodes exchange the metadata of the cluster"
			}
			metadata = m.at
		default:
			if text = p.words(m.m, m.request); text != "" {
				text = fmt.Sprintf("%s -> %s  %s", m.from, m.to, text)
			}
		}
		if text != "" {
			lines = append(lines, line{m.at.Round(instant), text})
		}
	}
	slices.SortFunc(lines, func(a, b line) int { return cmp.Or(a.at.Compare(b.at), cmp.Compare(a.text, b.text)) })
	for _, l := range lines {
		fmt.Fprintf(&p.text, "  %s\n", l.text)
	}
}

// advancesEpoch reports whether m belongs to a garbage collection epoch. With a short settle_after,
// these begin every few seconds.
func (p *stage) advancesEpoch(m wire.Message) bool {
	kinds := []wire.Kind{wire.KindMetaSync, wire.KindMoveState, wire.KindMoveStateReply}
	return p.c.o.Config.Limits.SettleAfter < time.Hour && slices.Contains(kinds, m.Kind())
}

// dismiss marks the last message, a reply, and its request.
func dismiss(all []message) {
	reply := &all[len(all)-1]
	reply.idle = true
	for i, m := range slices.Backward(all) {
		if m.from == reply.to && m.to == reply.from && reflect.DeepEqual(m.m, reply.request) {
			all[i].idle = true
			return
		}
	}
}

// compare holds the transcript against the file.
func (p *stage) compare(file string) {
	got := p.text.String()
	if *rewrite {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			p.t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		p.t.Fatal(err)
	}
	if got != string(want) {
		p.t.Errorf("the nodes say something else than in %s; if they should, run this test with -rewrite. They say:\n%s", file, got)
	}
}

// learn notes what later messages are told by.
func (p *stage) learn(heard message) {
	var all []wire.ListEntry
	switch m := heard.m.(type) {
	case *wire.MoveStateReply:
		if heard.request.(*wire.MoveState).Barrier {
			p.begun[heard.from] = m.Begun
		}
	case *wire.Apply:
		all = []wire.ListEntry{{Object: m.Object}}
	case *wire.ReadReply:
		all = []wire.ListEntry{{Object: m.Object}}
	case *wire.WriteReply:
		all = []wire.ListEntry{{Object: m.Object}}
	case *wire.ObjectsReply:
		all = m.Entries
	case *wire.ObjectsPut:
		all = m.Entries
	}
	for _, e := range all {
		if len(e.Object) > 0 {
			p.known[causal.HashOf(e.Object)] = p.object(e.Object)
		}
	}
}

// uneventful says that a reply, and with it the question, is of no interest.
func (p *stage) uneventful(reply message) bool {
	switch m := reply.m.(type) {
	case *wire.TreeCompareReply:
		return !slices.Contains(m.Verdicts, wire.TreeDiffers)
	case *wire.ReadReply:
		return reply.request.(*wire.Read).Keyspace == "" // a probe
	case *wire.MoveStateReply: // to be asked again
		begun, waits := p.begun[reply.from]
		return waits && m.Whole <= begun && !reply.request.(*wire.MoveState).Barrier
	}
	return false
}

// words is what a message says, "" if that is of no interest.
func (p *stage) words(m, request wire.Message) string {
	switch m := m.(type) {
	case *wire.Ping, *wire.Clock, *wire.ClockReply, *wire.Health, *wire.HealthReply, *wire.MetaSync, *wire.MetaSyncReply:
		return ""
	case *wire.Failure:
		return "no: " + string(m.Why.Code)
	case *wire.Ack:
		return acknowledged(request)
	case *wire.Read:
		switch {
		case m.Keyspace == "":
			return ""
		case !m.WantObject:
			return fmt.Sprintf("what is %s? its hash will do", m.Key)
		case m.Known != causal.Hash{}:
			return fmt.Sprintf("what is %s? I have %s", m.Key, p.hash(m.Known))
		}
		return fmt.Sprintf("what is %s?", m.Key)
	case *wire.ReadReply:
		said := "the hash of " + p.hash(m.Hash)
		switch {
		case m.Hash == causal.Hash{}:
			said = "nothing"
		case len(m.Object) > 0:
			said = p.object(m.Object)
		case m.Hash == request.(*wire.Read).Known:
			said = "the same"
		}
		if m.Unsure {
			said += ", but I may have lost something"
		}
		return said
	case *wire.Apply:
		said := fmt.Sprintf("keep %s = %s", m.Key, p.object(m.Object))
		if m.HintFor != "" {
			said += " for " + m.HintFor
		}
		return said
	case *wire.Write:
		return fmt.Sprintf("write %s = %s", m.Key, value(m.Value))
	case *wire.WriteReply:
		return "done, it is " + p.object(m.Object)
	case *wire.Claim:
		return "shall I?"
	case *wire.ModulePut:
		return "store and compile this resolver"
	case *wire.MoveState, *wire.MoveStateReply:
		return p.moving(m, request)
	}
	return p.repairing(m, request)
}

func acknowledged(request wire.Message) string {
	switch request.(type) {
	case *wire.Ping:
		return ""
	case *wire.Claim:
		return "yes"
	case *wire.ModulePut:
		return "compiled"
	}
	return "on disk"
}

// moving is words for messages about a change of the members.
func (p *stage) moving(m, request wire.Message) string {
	switch m := m.(type) {
	case *wire.MoveState:
		switch {
		case m.Copies:
			return "how many copies do you hold?"
		case m.Barrier:
			return "finish what you began before the new ring"
		case m.Rings != "":
			return "have you compared your copies with all owners since?"
		}
		return "are you there, with the ring that I know?"
	case *wire.MoveStateReply:
		switch asked := request.(*wire.MoveState); {
		case asked.Copies:
			n := uint64(0)
			for _, c := range m.Copies {
				n += c.Copies
			}
			return fmt.Sprint(n)
		case asked.Barrier:
			return "done"
		}
		return "yes"
	}
	return ""
}

// repairing is words for anti-entropy and garbage collection.
func (p *stage) repairing(m, request wire.Message) string {
	switch m := m.(type) {
	case *wire.TreeCompare:
		var all []string
		for _, r := range m.Roots {
			all = append(all, fmt.Sprint(r.Partition))
		}
		return "compare this with your partition " + strings.Join(all, ", ")
	case *wire.TreeCompareReply:
		var all []string
		for i, r := range request.(*wire.TreeCompare).Roots {
			if m.Verdicts[i] == wire.TreeDiffers {
				all = append(all, fmt.Sprint(r.Partition))
			}
		}
		return "different: " + strings.Join(all, ", ")
	case *wire.TreeDigests:
		if m.Branch < 0 {
			return fmt.Sprintf("what are the branches of partition %d?", m.Partition)
		}
		return fmt.Sprintf("what are the leaves of branch %d of partition %d?", m.Branch, m.Partition)
	case *wire.TreeDigestsReply:
		return fmt.Sprintf("%d digests", len(m.Digests))
	case *wire.TreeKeys:
		switch from, to := m.From.Branch(), (m.To - 1).Branch(); {
		case from == 0 && to == merkle.Branches-1:
			return fmt.Sprintf("which keys has partition %d?", m.Partition)
		case from == to:
			return fmt.Sprintf("which keys has branch %d of partition %d?", from, m.Partition)
		default:
			return fmt.Sprintf("which keys have branches %d to %d of partition %d?", from, to, m.Partition)
		}
	case *wire.TreeKeysReply:
		var all []string
		for _, k := range m.Keys {
			all = append(all, fmt.Sprintf("%s with the hash of %s", k.Key, p.hash(k.Hash)))
		}
		return some(all)
	case *wire.ObjectsGet:
		return "show me " + string(bytes.Join(m.Keys, []byte(", ")))
	case *wire.ObjectsReply:
		return p.entries(m.Entries)
	case *wire.ObjectsPut:
		if len(m.Entries) == 0 {
			return "is all that you hold on disk?"
		}
		return "keep " + p.entries(m.Entries)
	case *wire.SettleBarrier:
		return "finish what you have in hand, and begin a new generation"
	case *wire.SettleFence:
		return "reject objects of older generations, and name the partitions that you keep hints for"
	case *wire.SettleFenceReply:
		var all []string
		for _, partition := range m.Hinted {
			all = append(all, fmt.Sprint(partition))
		}
		return some(all)
	case *wire.SettleCheck:
		return fmt.Sprintf("what is %s, and since when?", bytes.Join(m.Keys, []byte(", ")))
	case *wire.SettleCheckReply:
		var all []string
		for _, c := range m.Copies {
			all = append(all, fmt.Sprintf("%s for %v", p.hash(c.Hash), (time.Duration(c.QuietMs)*time.Millisecond).Round(time.Second)))
		}
		return some(all)
	case *wire.SettleApply:
		var all []string
		for _, i := range m.Items {
			now := "nothing"
			if len(i.Object) > 0 {
				now = p.object(i.Object)
			}
			all = append(all, fmt.Sprintf("%s = %s, if it is still %s", i.Key, now, p.hash(i.Agreed)))
		}
		return "make " + some(all)
	case *wire.SettleBarrierReply, *wire.SettleApplyReply:
		return "done"
	}
	return m.Kind().String()
}

func (p *stage) entries(all []wire.ListEntry) string {
	var out []string
	for _, e := range all {
		out = append(out, fmt.Sprintf("%s = %s", e.Key, p.object(e.Object)))
	}
	return some(out)
}

// some names a few things, and counts many.
func some(all []string) string {
	switch {
	case len(all) == 0:
		return "none"
	case len(all) > 4:
		return fmt.Sprintf("%s and %d others", all[0], len(all)-1)
	}
	return strings.Join(all, ", ")
}

func (p *stage) hash(h causal.Hash) string {
	if text := p.known[h]; text != "" {
		return text
	}
	return "something else"
}

func (p *stage) object(b []byte) string {
	o, err := causal.DecodeObject(b)
	if err != nil {
		p.t.Error(err)
	}
	var values []string
	for _, v := range o.Versions {
		values = append(values, value(v.Value))
	}
	slices.Sort(values) // versions are in the order of the actors' names, which are drawn
	return strings.Join(values, " and ")
}

func value(v causal.Value) string {
	if v.Deleted {
		return "a tombstone"
	}
	if bytes.ContainsRune(v.Bytes, '"') {
		return string(v.Bytes)
	}
	return strconv.Quote(string(v.Bytes))
}

func (p *stage) put(via, key, value, token string, o coordinator.Options) string {
	p.t.Helper()
	token = put(p.t, p.ctx, p.c, via, "notes", key, value, token, o)
	p.answered("done")
	return token
}

func (p *stage) get(via, key string, o coordinator.Options) string {
	p.t.Helper()
	a := get(p.t, p.ctx, p.c, via, "notes", key, o)
	var values []string
	for _, v := range a.Siblings {
		values = append(values, value(v))
	}
	if a.Value != nil {
		values = append(values, value(*a.Value))
	}
	slices.Sort(values)
	p.answered("%s", cmp.Or(strings.Join(values, " and "), "nothing"))
	return a.Token
}

func putAndGet(p *stage) {
	p.act(`put grace "apples" via n1, a primary`)
	p.put("n1", "grace", "apples", "", coordinator.Options{})
	p.act(`put grace "pears" via n4, which holds no copy, without having read`)
	p.put("n4", "grace", "pears", "", coordinator.Options{})
	p.act("get grace via n2")
	token := p.get("n2", "grace", coordinator.Options{})
	p.act(`put grace "both" via n2 with the context of that read`)
	p.put("n2", "grace", "both", token, coordinator.Options{})
	p.act("get grace via n5, which holds no copy")
	p.get("n5", "grace", coordinator.Options{})
}

func hintedHandoff(p *stage) {
	p.act("n3 stops")
	if err := p.c.Stop(p.ctx, "n3"); err != nil {
		p.t.Fatal(err)
	}
	time.Sleep(2 * time.Second)
	p.act(`put grace "apples" via n1`)
	p.put("n1", "grace", "apples", "", coordinator.Options{})
	p.act("get grace via n5")
	p.get("n5", "grace", coordinator.Options{})
	p.act("n3 is back")
	if err := p.c.Start(p.ctx, "n3"); err != nil {
		p.t.Fatal(err)
	}
}

func readRepair(p *stage) {
	p.act(`put judy "apples" via n1, while what n1 sends to n3 is lost`)
	token := p.lose("apples", "")
	p.act("get judy via n1, with r=3")
	p.get("n1", "judy", coordinator.Options{R: 3})
	p.act(`put judy "pears" via n1 with the context of the first put, while what n1 sends to n3 is lost`)
	p.lose("pears", token)
	p.act("get judy via n3")
	p.get("n3", "judy", coordinator.Options{})
	p.act("get judy via n3, with r=1: its own copy is repaired")
	p.get("n3", "judy", coordinator.Options{R: 1})
}

// lose writes a value that n3 does not get.
func (p *stage) lose(value, token string) string {
	p.c.Network.SetLink("n1", "n3", peer.Faults{MinDelay: time.Millisecond, MaxDelay: time.Millisecond, Loss: 1})
	token = p.put("n1", "judy", value, token, coordinator.Options{})
	p.steady()
	return token
}

// omit ends an action without its messages.
func (p *stage) omit(instead string) {
	time.Sleep(rest)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.heard = nil
	fmt.Fprintf(&p.text, "  ... %s\n", instead)
}

func antiEntropy(p *stage) {
	p.act(`put zoe "plums" via n1`)
	p.put("n1", "zoe", "plums", "", coordinator.Options{})
	p.act(`put judy "apples" via n1, while what n1 sends to n3 is lost`)
	p.lose("apples", "")
	p.act("n1 compares what it holds with the others")
	time.Sleep(sweep)
	p.act("put 200 more keys of the same partition via n1")
	for _, key := range p.neighbours("judy", 200) {
		p.put("n1", key, "figs", "", coordinator.Options{})
	}
	p.omit("as above for each of them")
	p.act(`put judy "pears" via n1, while what n1 sends to n3 is lost`)
	p.lose("pears", "")
	p.act("n1 compares what it holds with the others")
	time.Sleep(sweep)
}

// neighbours returns keys of the same partition.
func (p *stage) neighbours(key string, n int) (keys []string) {
	locate := func(key string) uint32 {
		at, err := p.c.Node("n1").Requests().Locate("notes", []byte(key))
		if err != nil {
			p.t.Fatal(err)
		}
		return at.Partition
	}
	for i := 0; len(keys) < n; i++ {
		if k := fmt.Sprint("k", i); locate(k) == locate(key) {
			keys = append(keys, k)
		}
	}
	return keys
}

func garbageCollection(p *stage) {
	p.act(`put judy "apples" via n1`)
	p.put("n1", "judy", "apples", "", coordinator.Options{})
	p.act("delete judy via n1, without a context")
	p.put("n1", "judy", "", "", coordinator.Options{})
	p.act("n1 finds a tombstone that is older than settle_after, 30 s")
	time.Sleep(time.Minute)
	p.act("get judy via n2")
	p.get("n2", "judy", coordinator.Options{})
}

func join(p *stage) {
	p.act(`put judy "apples" and grace "plums" via n1`)
	p.put("n1", "judy", "apples", "", coordinator.Options{})
	p.put("n1", "grace", "plums", "", coordinator.Options{})
	p.omit("n2 and n3 keep them, too")
	p.act("n4 starts, and is no member")
	if err := p.c.Boot(p.ctx, "n4"); err != nil {
		p.t.Fatal(err)
	}
	p.act("an administrator has n4 join via n2")
	if _, err := p.c.Node("n2").Membership().Join(p.ctx, p.c.Member("n4"), "", false); err != nil {
		p.t.Fatal(err)
	}
	time.Sleep(20 * time.Second)
}

func uploadAndMerge(p *stage) {
	p.act("put judy %s via n1", apples)
	p.put("n1", "judy", apples, "", coordinator.Options{})
	p.act("put judy %s via n2, without having read", pears)
	p.put("n2", "judy", pears, "", coordinator.Options{})
	p.act("upload a resolver of carts via n1")
	if _, err := p.c.Node("n1").Resolvers().Upload(p.ctx, "notes", schema.Upload{Module: cartModule(p.t), Check: schema.CheckStrict}); err != nil {
		p.t.Fatal(err)
	}
	p.act("get judy via n3, which merges them")
	token := p.get("n3", "judy", coordinator.Options{})
	p.act("put judy %s via n3 with the context of that read", both)
	p.put("n3", "judy", both, token, coordinator.Options{})
}
