package cluster

import (
	"fmt"
	"slices"
	"strings"

	"dynamo/internal/logrepeat"
	"dynamo/node/config"
)

// WarnDifferences logs each member and keyspace setting of a cluster file that is not in effect.
func (s *State) WarnDifferences(f *config.Cluster) {
	v := s.View()
	ignored := differences(f, v)
	s.ignored.Store(&fileDifferences{f, ignored})
	for _, difference := range slices.Concat(ignored, unlistedMembers(f, v)) {
		logrepeat.Always(s.log).Warn("cluster file differs from the cluster metadata; the difference is ignored: "+
			"change members and keyspaces through the API", "difference", difference)
	}
}

// fileDifferences is a cluster file and its settings that were not in effect when it was read.
type fileDifferences struct {
	file  *config.Cluster
	texts []string
}

// IgnoredSettings returns the settings that WarnDifferences last reported and that are still not in
// effect. It omits differences that arose later from changes through the API.
func (s *State) IgnoredSettings() []string {
	d := s.ignored.Load()
	if d == nil {
		return nil
	}
	return slices.DeleteFunc(differences(d.file, s.View()), func(text string) bool { return !slices.Contains(d.texts, text) })
}

func differences(f *config.Cluster, v *View) []string {
	return append(memberDifferences(f, v), keyspaceDifferences(f, v)...)
}

func memberDifferences(f *config.Cluster, v *View) (out []string) {
	for _, n := range f.Nodes {
		m, ok := v.Member(n.ID)
		if !ok {
			out = append(out, fmt.Sprintf("node %s is not a member", n.ID))
			continue
		}
		if m.Zone != n.Zone && (!f.AutoJoin || n.Zone != config.DefaultZone) { // with auto_join, "serve --zone" may have set it
			out = append(out, fmt.Sprintf("node %s: zone is %s, not %s until \"dynamo cluster join %s -f FILE\" changes it", n.ID, m.Zone, n.Zone, n.ID))
		}
		if m.Weight != n.Weight {
			out = append(out, fmt.Sprintf("node %s: weight is %d, not %d until \"dynamo cluster join %s -f FILE\" changes it", n.ID, m.Weight, n.Weight, n.ID))
		}
		if m.HTTP != n.HTTP || m.Peer != n.Peer || m.Gossip != n.Gossip {
			out = append(out, fmt.Sprintf("node %s: its addresses are %s, %s and %s until it is started with the new ones", n.ID, m.HTTP, m.Peer, m.Gossip))
		}
	}
	return out
}

func unlistedMembers(f *config.Cluster, v *View) (out []string) {
	for _, m := range v.Members {
		if _, ok := f.Node(m.ID); !ok {
			out = append(out, fmt.Sprintf("member %s is not in the file", m.ID))
		}
	}
	return out
}

// keyspaceDifferences compares only the keyspaces that the file names. Otherwise it would advise undoing each change of
// the keyspace default.
func keyspaceDifferences(f *config.Cluster, v *View) (out []string) {
	for _, want := range f.Keyspaces {
		have, ok := v.Keyspace(want.Name)
		if !ok {
			state := "was never created"
			if _, known := v.keyspaces[want.Name]; known {
				state = "was deleted"
			}
			out = append(out, fmt.Sprintf("keyspace %s %s; \"dynamo keyspace create %[1]s\" creates it", want.Name, state))
			continue
		}
		active, bound := v.Active(want.Name)
		uploaded := bound && have.Conflict == config.PolicyResolver && !v.Sources(have)[active.SHA256].FromFile(active)
		if uploaded && !want.ExcludesResolver {
			want.Conflict = config.PolicyResolver
		}
		for _, o := range config.KeyspaceOptions() {
			isSet := !o.Automatic(want) && !f.IsUnstated(want.Name, o.Name)
			if actual, inFile := o.Get(have.Options()), o.Get(want); actual != inFile && isSet {
				out = append(out, fmt.Sprintf("keyspace %s: %s is %s, not %s until \"dynamo keyspace update %[1]s --%[5]s=%[4]s\" changes it",
					want.Name, o.Name, actual, inFile, strings.ReplaceAll(o.Name, "_", "-")))
			}
		}
	}
	return out
}
