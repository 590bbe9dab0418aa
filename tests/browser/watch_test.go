package browser

import (
	"testing"

	"dynamo/client"
)

// testWatch checks that EventSource resumes after a restart, and that the key page follows changes.
func (s *suite) testWatch(t *testing.T) {
	s.createKeyspace(t, "live", `{"conflict":"lww"}`)
	put := func(key, value string) { s.put(t, "live", key, value, client.CallOptions{ContentType: "text/plain"}) }
	put("a", "first")
	p := open(t, s.browser, s.page("keyspaces"))
	script := func(function string) {
		if _, err := evalJS[bool](p, function); err != nil {
			t.Fatal(err)
		}
	}
	script(`() => {
		window.source = new EventSource('/v1/watch/live?snapshot=true&values=true');
		source.addEventListener('ready', () => document.body.append('[ready]'));
		source.addEventListener('change', (e) => document.body.append('[' + atob(JSON.parse(e.data).value_base64) + ']'));
		return true;
	}`)
	p.waitForText("[first][ready]")
	s.Stop("n1")
	if _, err := s.Client("n2").Put(t.Context(), "live", "b", []byte("missed"), client.CallOptions{}); err != nil {
		t.Fatal(err)
	}
	restart(t, s.Node("n1"))
	p.waitForText("[ready][ready]", "[missed]")

	// Without long timers the page cannot poll, so only events update it.
	script(`() => {
		source.close();
		const original = setTimeout;
		window.setTimeout = (f, ms) => (ms < 1000 ? original(f, ms) : 0);
		location.hash = '#/key/live/a';
		return true;
	}`)
	for _, value := range []string{"value 1", "value 2", "value 3", "value 4"} {
		put("a", value)
		p.waitForText(value)
	}
}
