package kubernetes

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

var previousFlag = flag.String("kubernetes.previous", "", "static binary of the previous release; by default it is built from the git history")

const (
	serviceHost = "dynamo." + namespace + ".svc"
	serviceURL  = "https://" + serviceHost + ":7101"
	podDomain   = ".dynamo-nodes." + namespace + ".svc.cluster.local"
)

// impact says what clients may notice of a step.
type impact int

const (
	// unnoticed steps fail no request, even of a client that never retries.
	unnoticed impact = iota
	// retried steps fail no call of the client libraries.
	retried
	// retriedQuickly steps also keep each call within maxCallTime.
	retriedQuickly
	// outage steps stop all nodes, so they run without shoppers.
	outage
)

// step is an operator's task or a fault. It can run without the steps before it.
type step struct {
	name string
	// nodes is the size of the cluster at the start.
	nodes  int
	impact impact
	run    func(*release)
}

func selectedSteps(t *testing.T) []step {
	steps := []step{
		{"upgrade", 3, unnoticed, (*release).upgradeRelease},
		{"keyspace", 3, unnoticed, (*release).addKeyspace},
		{"roll", 3, unnoticed, (*release).rollingUpdate},
		{"helm-test", 3, unnoticed, (*release).useCluster},
		{"invalid-file", 3, unnoticed, (*release).refuseInvalidFile},
		{"silent", 3, retriedQuickly, (*release).silencePod},
		{"isolated", 3, retriedQuickly, (*release).isolatePod},
		{"volumes", 3, retried, (*release).replaceVolumes},
		{"grow", 3, retried, func(r *release) { r.scale(5) }},
		{"shrink", 5, retriedQuickly, func(r *release) { r.scale(3) }},
		{"lost-volume", 3, retried, (*release).loseVolumeSuddenly},
		{"backup", 3, unnoticed, (*release).backUp},
		{"rejoin", 3, retried, func(r *release) { r.scale(4) }}, // after "shrink", with the volume of a removed node
		{"rollback", 4, retried, (*release).rollBack},
		{"restart-all", 3, outage, (*release).restartAll},
		{"secret", 3, unnoticed, (*release).rotateSecret},
		{"reinstall", 3, outage, (*release).reinstall},
	}
	names := []string{guideStep}
	for _, s := range steps {
		names = append(names, s.name)
	}
	for name := range strings.SplitSeq(*stepsFlag, ",") {
		if name != "" && !slices.Contains(names, name) {
			t.Fatalf("unknown step %q; choose from %s", name, strings.Join(names, ","))
		}
	}
	return slices.DeleteFunc(steps, func(s step) bool { return !selected(s.name) })
}

// TestLifecycle installs the chart and takes it through an operator's tasks and through faults, under
// load through the Service. Each step must keep all acknowledged writes, and count each addition once.
func TestLifecycle(t *testing.T) {
	steps := selectedSteps(t)
	if len(steps) == 0 {
		t.Skip("not among the selected steps")
	}
	if *clusterDir == "" {
		needCluster(t)
		restartInCluster(t, "dynamo:current", previousImage(t))
		return
	}
	r := install(t)
	for _, s := range steps {
		r.runStep(s)
	}
}

// previousImage returns the name and binary of the previous release's image, if a step needs it.
func previousImage(t *testing.T) map[string]string {
	if !selected("upgrade") {
		return nil
	}
	binary := *previousFlag
	if binary == "" {
		binary = testcluster.ReleaseBinary(t, previousRelease)
	}
	return map[string]string{"dynamo:previous": binary}
}

func (r *release) runStep(s step) {
	if r.replicas != s.nodes {
		r.scale(s.nodes)
		r.checkLoad("before "+s.name, retried)
	}
	if s.impact == unnoticed {
		r.forgetUnansweredConnections(s.name)
	}
	r.t.Logf("%s: begins at %s", s.name, time.Now().Format(time.TimeOnly))
	if s.impact == outage {
		s.run(r)
	} else {
		r.shoppers = r.startShoppers(s.name)
		s.run(r)
		r.shoppers.finish(s.impact == retriedQuickly)
		maps.Copy(r.carts, r.shoppers.tallies())
	}
	r.checkCarts()
	r.checkLoad(s.name, s.impact)
}

func (r *release) checkLoad(step string, allowed impact) {
	acknowledged, failed, wrong := r.load.results()
	if len(wrong) > 0 {
		r.t.Errorf("%s: WRONG VALUES:\n%s", step, tail(strings.Join(wrong, "\n"), 20))
	}
	if len(failed) > 0 && allowed == unnoticed {
		r.t.Errorf("%s: FAILED REQUESTS: got %d, want none", step, len(failed))
	}
	r.checkKeys(acknowledged)
	r.t.Logf("%s: %d requests without retries failed, all %d acknowledged writes are present", step, len(failed), len(acknowledged))
	for cause, count := range countCauses(failed) {
		r.t.Logf("    %d: %s", count, cause)
	}
}

// countCauses groups failed requests by their status and message.
func countCauses(failed []string) map[string]int {
	counts, variable := map[string]int{}, regexp.MustCompile(` ?key-\d+-\d+|,"request_id":"\w+"`)
	for _, f := range failed {
		counts[variable.ReplaceAllString(f, "")]++
	}
	return counts
}

// release is the installed chart.
type release struct {
	cluster
	replicas int
	// firstRevision is the first revision with the current chart and image.
	firstRevision int
	trust         *tls.Config
	shopToken     string
	load          load
	// shoppers are those of the current step, and carts has the additions of all finished steps.
	shoppers *shoppers
	carts    map[shopper]tally
}

// install installs the previous release if the step "upgrade" is selected, and otherwise the current one.
func install(t *testing.T) *release {
	r := &release{cluster: connectCluster(t), replicas: 3, firstRevision: 1, carts: map[shopper]tally{}}
	r.watchExits()
	r.trust = r.createTLSSecret("tls", "*"+podDomain, serviceHost+".cluster.local", serviceHost)
	source, tag := chart, "current"
	if selected("upgrade") {
		source, tag = filepath.Join(r.dir, "previous.tgz"), "previous"
		// Under sudo, the repository belongs to another user.
		run(t, "git", "-c", "safe.directory=*", "-C", "../..", "archive", "--output", source, previousRelease+":configs/helm")
	}
	r.helm("install", "dynamo", source, "--values", "testdata/lifecycle.yaml", "--set", "image.tag="+tag, "--wait", "--timeout", timeout.String())
	r.awaitMembers()
	r.dynamo(podName(0), "resolver", "upload", "carts", "builtin:cart")

	secret := r.secret("dynamo-auth")
	r.shopToken = string(secret["shop-token"])
	r.load.useToken(string(secret["plain-token"]))
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	r.load.start(t.Context(), &wg, r.trust)
	return r
}

func (r *release) newClient() *client.Client {
	cl, err := client.New(client.Options{Endpoints: []string{serviceURL}, Token: r.shopToken, TLS: r.trust})
	assert.OK(r.t, err)
	return cl
}

func (r *release) upgrade(args ...string) {
	r.helm(append([]string{"upgrade", "dynamo", chart, "--reuse-values", "--wait", "--timeout", timeout.String()}, args...)...)
}

// awaitMembers waits until all pods are ready, and they are the members, in the zone of their machine.
func (r *release) awaitMembers() {
	var want []string
	for i := range r.replicas {
		want = append(want, podName(i)+" up zone-a")
	}
	eventually(r.t, "all pods are members", func() error {
		pods := r.pods()
		for i := range max(r.replicas, len(pods)) {
			if p := pods[podName(i)]; i >= r.replicas || !p.ready() {
				return fmt.Errorf("%s: got %+v", podName(i), p)
			}
		}
		out, err := r.tryDynamo(podName(0), "cluster", "status", "-o", "json")
		if err != nil {
			return err
		}
		var info schema.ClusterInfo
		assert.OK(r.t, json.Unmarshal([]byte(out), &info))
		var got []string
		for _, m := range info.Members {
			if m.Status != "removed" {
				got = append(got, m.ID+" "+m.Status+" "+m.Zone)
			}
		}
		if !slices.Equal(got, want) || info.Moving {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
}

// checkKeys checks that the cluster has the keys, each with its name as the value.
func (r *release) checkKeys(keys []string) {
	// Hints may still be on their way. A lost write never appears.
	eventually(r.t, "all acknowledged writes are present", func() error {
		out, err := r.tryDynamo(podName(0), "export", "default", "-")
		if err != nil {
			return err
		}
		values := map[string]string{}
		for line := range strings.Lines(out) {
			var record struct {
				Key   string
				Value []byte `json:"value_base64"`
			}
			assert.OK(r.t, json.Unmarshal([]byte(line), &record))
			values[record.Key] = string(record.Value)
		}
		if lost := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return values[key] == key }); len(lost) > 0 {
			return fmt.Errorf("%d of %d are missing, such as %s", len(lost), len(keys), lost[0])
		}
		return nil
	})
}

// expectMerge writes concurrent values with the given flags, and waits until a read returns their merge.
func (r *release) expectMerge(keyspace string, flags []string, want string, values ...string) {
	for _, v := range values {
		r.dynamo(podName(0), append([]string{"kv", "put", keyspace, "alice", v}, flags...)...)
	}
	eventually(r.t, "merge in "+keyspace, func() error {
		if out, err := r.tryDynamo(podName(1), "kv", "get", keyspace, "alice"); err != nil || !strings.Contains(out, want) {
			return fmt.Errorf("got %s, %v; want %s", out, err, want)
		}
		return nil
	})
}

func (r *release) useCluster() {
	r.helm("test", "dynamo", "--timeout", timeout.String())
	r.expectMerge("carts", nil, `{"items":{"apple":2,"pear":1}}`, `{"items":{"apple":2}}`, `{"items":{"pear":1}}`)
}

func (r *release) upgradeRelease() {
	r.upgrade("--set", "image.tag=current")
	r.firstRevision++
	r.awaitMembers()
}

// addKeyspace adds a keyspace with the first resolver file, and then takes the resolver out of the values.
func (r *release) addKeyspace() {
	r.expectNoRestart(func() {
		r.upgrade("--values", "testdata/notes.yaml")
		// Merge rules refuse a put without a context over a value, so both writers start from one read.
		r.dynamo(podName(0), "kv", "put", "notes", "alice", `{"tags":[]}`)
		var read struct{ Context string }
		assert.OK(r.t, json.Unmarshal([]byte(r.dynamo(podName(0), "kv", "get", "notes", "alice", "-o", "json")), &read))
		r.expectMerge("notes", []string{"--context", read.Context}, `{"tags":["a","b"]}`, `{"tags":["a"]}`, `{"tags":["b"]}`)
		r.upgrade("--set-json", `keyspaces=[{"name": "carts"}, {"name": "notes"}]`)
	})
	if out := r.dynamo(podName(0), "keyspace", "show", "notes", "-o", "json"); !strings.Contains(out, `"conflict":"siblings"`) {
		r.t.Errorf("the resolver that was removed from the values is still active: %s", out)
	}
}

// rollingUpdate makes the nodes require HTTPS. DNS gives the old addresses of all pods until it has finished.
func (r *release) rollingUpdate() {
	before := r.pods()
	var hosts strings.Builder
	for name, p := range before {
		fmt.Fprintln(&hosts, p.Status.PodIP, name+podDomain)
	}
	r.overrideDNS(hosts.String())
	defer r.overrideDNS("")
	r.upgrade("--set", "tls.http=require")
	r.awaitMembers()
	for name, p := range r.pods() {
		if p.Status.PodIP == before[name].Status.PodIP {
			r.t.Errorf("%s was not replaced", name)
		}
	}
}

// expectRefusal runs an upgrade that the check must refuse, with a reason in its log, before any pod stops.
func (r *release) expectRefusal(reason string, args ...string) {
	r.expectNoRestart(func() {
		out, err := r.tryHelm(append([]string{"upgrade", "dynamo", chart, "--reuse-values", "--timeout", timeout.String()}, args...)...)
		log, logErr := r.tryKubectl("logs", "job/dynamo-check", "--all-containers")
		if err == nil || !strings.Contains(log, reason) {
			r.t.Errorf("helm upgrade %s: got %v, want a refusal with %q\n%s\nlog: %s, %v", args, err, reason, out, log, logErr)
		}
	})
}

func (r *release) refuseInvalidFile() {
	r.expectRefusal(`unknown key "max_sibling"`, "--set", "cluster.limits.max_sibling=5,jobs.check.members=false")
}

// silencePod drops all traffic of a pod, as if its machine had failed, until all calls and watches have moved.
func (r *release) silencePod() {
	heal := r.dropPackets(podName(1), "0.0.0.0/0")
	r.shoppers.awaitProgress()
	heal()
	r.awaitMembers()
}

// isolatePod cuts a pod off from the other nodes, while clients, Jobs and the kubelet still reach it.
func (r *release) isolatePod() {
	pods := r.pods()
	heal := r.dropPackets(podName(0), fmt.Sprintf("{%s, %s}", pods[podName(1)].Status.PodIP, pods[podName(2)].Status.PodIP))
	r.shoppers.awaitProgress()
	r.expectRefusal("it is not safe to stop", "--set", "podAnnotations.restart=now,jobs.check.retryFor=0s")
	heal()
	r.awaitMembers()
}

func (r *release) replaceVolumes() {
	for i := range r.replicas {
		r.dynamo(podName(i), "cluster", "can-stop", podName(i), "--wipe", "--retry-for", timeout.String())
		r.loseVolume(podName(i))
		r.restart(podName(i))
	}
}

// loseVolumeSuddenly gives a node no chance to pass on its data before its volume is gone.
func (r *release) loseVolumeSuddenly() {
	r.loseVolume(podName(2))
	r.dropPackets(podName(2), "0.0.0.0/0") // the rules end with the pod
	r.restart(podName(2))
	r.awaitMembers()
}

func (r *release) scale(replicas int) {
	r.replicas = replicas
	r.expectNoRestart(func() {
		r.upgrade("--set", fmt.Sprint("replicaCount=", replicas))
		r.awaitMembers()
	})
}

// rollBack returns to the first revision, whose hook has URLs with http, from one that requires HTTPS.
func (r *release) rollBack() {
	if !selected("roll") {
		r.upgrade("--set", "tls.http=require")
	}
	r.replicas = 3
	r.helm("rollback", "dynamo", fmt.Sprint(r.firstRevision), "--wait", "--timeout", timeout.String())
	r.awaitMembers()
}

func (r *release) restartAll() {
	var names []string
	for i := range r.replicas {
		names = append(names, podName(i))
	}
	r.loseVolume(podName(0))
	r.restart(names...)
	r.awaitMembers()
	for _, name := range names {
		eventually(r.t, name+" is synced", func() error {
			_, err := r.tryDynamo(name, "health", "--synced")
			return err
		})
	}
}

// reinstall resumes the cluster from the volumes and the Secret that "helm uninstall" keeps.
func (r *release) reinstall() {
	values := r.write("values.yaml", r.helm("get", "values", "dynamo", "--output=yaml"))
	r.helm("uninstall", "dynamo", "--wait", "--cascade=foreground")
	r.helm("install", "dynamo", chart, "--values", values, "--wait", "--timeout", timeout.String())
	r.awaitMembers()
	r.awaitServiceName()
}

// awaitServiceName waits until DNS knows a new Service. For 30 s, its cache repeats the address of the old one, or
// that the name does not exist.
func (r *release) awaitServiceName() {
	want := strings.TrimSpace(r.kubectl("get", "service", "dynamo", "--output=jsonpath={.spec.clusterIP}"))
	eventually(r.t, "DNS has the address of the Service", func() error {
		got, err := net.DefaultResolver.LookupHost(r.t.Context(), serviceHost+".cluster.local.")
		if err != nil || !slices.Equal(got, []string{want}) {
			r.t.Logf("the Service has %s, but DNS answers %v, %v", want, got, err)
			return errors.New("the cache is stale")
		}
		return nil
	})
}

// rotateSecret changes the cluster secret and a token as docs/kubernetes.md describes.
func (r *release) rotateSecret() {
	old := r.secret("dynamo-auth")
	secret, token := string(old["cluster-secret"]), string(old["plain-token"])
	const next = "the-next-secret-of-the-test-cluster"
	r.changeSecret(secret+"\n"+next, token+"\nnext-token")
	r.load.useToken("next-token")
	r.changeSecret(next+"\n"+secret, "next-token")
	r.changeSecret(next, "next-token")
	for i := range r.replicas {
		if _, err := r.tryDynamo(podName(i), "keyspace", "list", "--token", token); !strings.Contains(fmt.Sprint(err), "unauthorized") {
			r.t.Errorf("%s with the removed token: got %v, want 401", podName(i), err)
		}
	}
	r.restart(podName(1)) // it has never had the old secret
}

// changeSecret edits the Secret, and waits until all nodes have applied it.
func (r *release) changeSecret(secret, token string) {
	var offsets []int
	for i := range r.replicas {
		offsets = append(offsets, len(r.kubectl("logs", podName(i))))
	}
	change := map[string]any{"stringData": map[string]string{"cluster-secret": secret, "plain-token": token}}
	assert.OK(r.t, r.call("PATCH", core+"/secrets/dynamo-auth", change, nil))
	for i, offset := range offsets {
		eventually(r.t, podName(i)+" applies the Secret", func() error {
			if log := r.kubectl("logs", podName(i))[offset:]; !strings.Contains(log, "secret_changed=true") {
				return fmt.Errorf("it has logged %q", log)
			}
			return nil
		})
	}
}

func (r *release) backUp() {
	assert.OK(r.t, r.call("POST", core+"/persistentvolumeclaims",
		`{"metadata": {"name": "backups"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}`, nil))
	r.kubectl("create", "job", "--from", "cronjob/dynamo-backup", "backup")
	r.kubectl("wait", "job/backup", "--for", "condition=Complete", "--timeout", timeout.String())
	volume := r.kubectl("get", "pvc", "backups", "--output", "jsonpath={.spec.volumeName}")
	run(r.t, *binaryFlag, "backup", "verify", filepath.Join(*clusterDir, "volumes", volume, "dynamo"))
}
