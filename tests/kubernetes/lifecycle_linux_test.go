package kubernetes

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

var isolatedBinary = flag.String("kubernetes.binary", "", "set by the test when it restarts in private namespaces")

// TestLifecycle installs the chart and takes it through an operator's tasks under load. Helm, the API
// server, its controllers and the nodes are real. Each step must keep all acknowledged writes.
func TestLifecycle(t *testing.T) {
	need(t, "helm", "etcd", "kube-apiserver", "kube-controller-manager", "ip", "unshare", "chroot")
	if *isolatedBinary == "" {
		restartIsolated(t)
		return
	}
	r := install(t)
	for _, step := range []struct {
		name    string
		run     func()
		mayFail bool // requests
	}{
		{"rolling update with cached DNS", r.rollingUpdate, false},
		{"helm test and a merged cart", r.useCluster, false},
		{"an invalid cluster file is refused", r.refuseInvalidFile, false},
		{"an upgrade is refused while a pod is cut off", r.refuseUpgradeWithoutPod, true},
		{"new volumes, one by one", r.replaceVolumes, true},
		{"3 to 5 nodes", func() { r.scale(5) }, true},
		{"5 to 3 nodes", func() { r.scale(3) }, true},
		{"a removed node returns with its volume", func() { r.scale(4) }, true},
		{"backup", r.backUp, false},
		{"rollback to 3 nodes and plain HTTP", r.rollBack, true},
		{"full restart with one empty volume", r.restartAll, true},
		{"changed Secret", r.rotateSecret, false},
	} {
		began := time.Now()
		step.run()
		acknowledged, failed, wrong := r.load.results()
		if len(wrong) > 0 || (len(failed) > 0 && !step.mayFail) {
			t.Fatalf("%s: failed requests and wrong answers:\n%s", step.name, tail(strings.Join(append(failed, wrong...), "\n"), 20))
		}
		r.checkKeys(acknowledged)
		t.Logf("%s: %.0f s, %d requests failed, all %d acknowledged writes are present", step.name, time.Since(began).Seconds(), len(failed), len(acknowledged))
		for cause, count := range countCauses(failed) {
			t.Logf("    %d: %s", count, cause)
		}
	}
}

// countCauses groups failed requests by their status and message.
func countCauses(failed []string) map[string]int {
	counts, variable := map[string]int{}, regexp.MustCompile(` key-\d+-\d+|,"request_id":"\w+"`)
	for _, f := range failed {
		counts[variable.ReplaceAllString(f, "")]++
	}
	return counts
}

// restartIsolated runs the test in new network, mount and PID namespaces, so that no packet leaves
// them and no process survives it.
func restartIsolated(t *testing.T) {
	isolate := []string{"--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"}
	if out, err := exec.Command("unshare", append(isolate, "true")...).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: %s needs root and network namespaces: %v %s", t.Name(), err, out)
	}
	var builder testcluster.Builder
	defer builder.Remove()
	cmd := exec.Command("unshare", append(isolate, os.Args[0], "-test.run", "^"+t.Name()+"$", "-test.v", "-test.timeout", "35m",
		"-kubernetes", "-kubernetes.binary", builder.Binary(t))...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	assert.OK(t, cmd.Run())
}

// release is the installed chart.
type release struct {
	*controlPlane
	kubelet  *kubelet
	network  *network
	load     *load
	replicas int
}

func install(t *testing.T) *release {
	if os.Getpid() != 1 {
		t.Fatal("-kubernetes.binary is only for the test's own restart")
	}
	assert.OK(t, shell("mount -t tmpfs none /run; ip link set lo up"))
	r := &release{controlPlane: startControlPlane(t), replicas: 3}
	r.startControllers()
	r.kubelet = &kubelet{api: r.controlPlane, binary: *isolatedBinary, dir: t.TempDir()}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(func() {
		stop()
		wg.Wait()
		if t.Failed() {
			r.kubelet.printLogs()
		}
	})
	r.network = startNetwork(ctx, r.controlPlane, &wg)
	r.load = newLoad(r.network, r.createTLSSecret("tls"))
	r.kubelet.drain = r.load.drain
	r.kubelet.start(ctx, &wg)

	r.helm("install", "dynamo", chart, "--values", "testdata/lifecycle.yaml", "--wait", "--timeout", timeout.String())
	r.awaitMembers()
	r.load.useToken(string(r.secret("dynamo-auth")["shop-token"]))
	r.load.start(ctx, &wg)
	return r
}

func podName(i int) string { return fmt.Sprint("dynamo-", i) }

func (r *release) upgrade(args ...string) {
	r.helm(append([]string{"upgrade", "dynamo", chart, "--reuse-values", "--wait", "--timeout", timeout.String()}, args...)...)
}

// awaitMembers waits until the Service has all pods, and they are the members, each in its zone.
func (r *release) awaitMembers() {
	var want []string
	for i := range r.replicas {
		want = append(want, fmt.Sprintf("%s up zone-%d", podName(i), i%zones))
	}
	eventually(r.t, "all pods are members", func() error {
		if endpoints := r.network.endpoints(); len(endpoints) != r.replicas {
			return fmt.Errorf("the Service has the endpoints %v", endpoints)
		}
		out, err := r.kubelet.exec(podName(0), "cluster", "status", "-o", "json")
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
		out, err := r.kubelet.exec(podName(0), "export", "default", "-")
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

// expectMerge writes concurrent values, and waits until a read returns their merge.
func (r *release) expectMerge(keyspace, want string, values ...string) {
	for _, v := range values {
		_, err := r.kubelet.exec(podName(0), "kv", "put", keyspace, "alice", v)
		assert.OK(r.t, err)
	}
	eventually(r.t, "merge in "+keyspace, func() error {
		if out, err := r.kubelet.exec(podName(1), "kv", "get", keyspace, "alice"); err != nil || !strings.Contains(out, want) {
			return fmt.Errorf("got %s, %v; want %s", out, err, want)
		}
		return nil
	})
}

func (r *release) useCluster() {
	r.helm("test", "dynamo", "--timeout", timeout.String())
	r.expectMerge("carts", `{"items":{"apple":2,"pear":1}}`, `{"items":{"apple":2}}`, `{"items":{"pear":1}}`)
}

// rollingUpdate also adds a keyspace, and makes the nodes require HTTPS. DNS gives the old addresses of all pods until it has finished.
func (r *release) rollingUpdate() {
	before := r.network.endpoints()
	defer r.network.freeze()()
	r.upgrade("--values", "testdata/notes.yaml", "--set", "tls.http=require")
	r.awaitMembers()
	if after := r.network.endpoints(); slices.ContainsFunc(after, func(ip string) bool { return slices.Contains(before, ip) }) {
		r.t.Fatalf("not all pods were replaced: %v, then %v", before, after)
	}
	r.expectMerge("notes", `{"tags":["a","b"]}`, `{"tags":["a"]}`, `{"tags":["b"]}`)
}

// restart deletes pods together, and waits only until their successors are ready.
func (r *release) restart(names ...string) {
	var old []*sandbox
	for _, name := range names {
		old = append(old, r.kubelet.sandboxOf(name))
		assert.OK(r.t, r.call("DELETE", core+"/pods/"+name, "", nil))
	}
	for i, name := range names {
		eventually(r.t, name+" is ready again", func() error {
			if s := r.kubelet.sandboxOf(name); s == old[i] || !slices.Contains(r.network.endpoints(), s.ip) {
				return fmt.Errorf("its log ends with %s", tail(r.kubelet.log(name), 1))
			}
			return nil
		})
	}
}

// expectRefusal runs an upgrade that the check must refuse, with a reason in its log, before any pod stops.
func (r *release) expectRefusal(reason string, args ...string) {
	before := r.kubelet.sandboxOf(podName(r.replicas - 1)) // a rolling update begins with it
	out, err := r.tryHelm(append([]string{"upgrade", "dynamo", chart, "--reuse-values", "--timeout", timeout.String()}, args...)...)
	if log := r.kubelet.jobLog("dynamo-check"); err == nil || !strings.Contains(log, reason) {
		r.t.Fatalf("helm upgrade %s: got %v, want a refusal with %q\n%s\n%s", args, err, reason, out, log)
	}
	var now pod
	assert.OK(r.t, r.call("GET", before.path(), "", &now))
	if now.Metadata.UID != before.Metadata.UID || now.Metadata.DeletionTimestamp != "" {
		r.t.Fatal("a refused upgrade has restarted a pod")
	}
}

func (r *release) refuseInvalidFile() {
	r.expectRefusal(`unknown key "max_sibling"`, "--set", "cluster.limits.max_sibling=5,jobs.check.members=false")
}

func (r *release) refuseUpgradeWithoutPod() {
	// The kubelet still reaches the first pod, but the other pods do not.
	netns := r.kubelet.sandboxOf(podName(0)).netns
	route := func(verb string) {
		for i := 1; i < r.replicas; i++ {
			assert.OK(r.t, shell("ip -n %s route %s blackhole %s", netns, verb, r.kubelet.sandboxOf(podName(i)).ip))
		}
	}
	route("add")
	r.expectRefusal("it is not safe to stop", "--set", "podAnnotations.restart=now,jobs.check.retryFor=0s")
	route("del")
	r.awaitMembers()
}

func (r *release) replaceVolumes() {
	for i := range r.replicas {
		_, err := r.kubelet.exec(podName(i), "cluster", "can-stop", podName(i), "--wipe", "--retry-for", timeout.String())
		assert.OK(r.t, err)
		r.kubelet.loseVolume(podName(i))
		r.restart(podName(i))
	}
}

func (r *release) scale(replicas int) {
	first := r.kubelet.sandboxOf(podName(0))
	r.replicas = replicas
	r.upgrade("--set", fmt.Sprint("replicaCount=", replicas))
	r.awaitMembers()
	if r.kubelet.sandboxOf(podName(0)) != first {
		r.t.Error("scaling has restarted the other pods")
	}
}

// rollBack returns to the first revision, whose hook has URLs with http, from one that requires HTTPS.
func (r *release) rollBack() {
	r.replicas = 3
	r.helm("rollback", "dynamo", "1", "--wait", "--timeout", timeout.String())
	r.awaitMembers()
}

func (r *release) restartAll() {
	var names []string
	for i := range r.replicas {
		names = append(names, podName(i))
	}
	r.kubelet.loseVolume(podName(0))
	r.restart(names...)
	r.awaitMembers()
	for _, name := range names {
		eventually(r.t, name+" is synced", func() error {
			_, err := r.kubelet.exec(name, "health", "--synced")
			return err
		})
	}
}

// rotateSecret changes the cluster secret and the clients' token as docs/kubernetes.md describes.
func (r *release) rotateSecret() {
	old := r.secret("dynamo-auth")
	secret, token := string(old["cluster-secret"]), string(old["shop-token"])
	r.changeSecret(secret+"\nnext-secret", token+"\nnext-token")
	r.load.useToken("next-token")
	r.changeSecret("next-secret\n"+secret, "next-token")
	r.changeSecret("next-secret", "next-token")
	for i := range r.replicas {
		if _, err := r.kubelet.exec(podName(i), "keyspace", "list", "--token", token); !strings.Contains(fmt.Sprint(err), "unauthorized") {
			r.t.Errorf("%s with the removed token: got %v, want 401", podName(i), err)
		}
	}
	r.restart(podName(1)) // it has never had the old secret
}

// changeSecret edits the Secret, and waits until all nodes have applied it.
func (r *release) changeSecret(secret, token string) {
	var offsets []int
	for i := range r.replicas {
		offsets = append(offsets, len(r.kubelet.log(podName(i))))
	}
	change := map[string]any{"stringData": map[string]string{"cluster-secret": secret, "shop-token": token}}
	assert.OK(r.t, r.call("PATCH", core+"/secrets/dynamo-auth", change, nil))
	for i, offset := range offsets {
		eventually(r.t, podName(i)+" applies the Secret", func() error {
			if log := r.kubelet.log(podName(i))[offset:]; !strings.Contains(log, "secret_changed=true") {
				return fmt.Errorf("it has logged %q", log)
			}
			return nil
		})
	}
}

// backUp is "kubectl create job --from cronjob/dynamo-backup".
func (r *release) backUp() {
	var cronJob struct {
		Spec struct{ JobTemplate map[string]any }
	}
	assert.OK(r.t, r.call("GET", jobs+"/cronjobs/dynamo-backup", "", &cronJob))
	cronJob.Spec.JobTemplate["metadata"] = map[string]string{"name": "backup"}
	assert.OK(r.t, r.call("POST", jobs+"/jobs", cronJob.Spec.JobTemplate, nil))
	eventually(r.t, "the backup job succeeds", func() error {
		var job struct {
			Status struct{ Succeeded, Failed int }
		}
		if err := r.call("GET", jobs+"/jobs/backup", "", &job); err != nil || job.Status.Succeeded == 0 {
			return fmt.Errorf("%+v, %v", job, err)
		}
		return nil
	})
	out, err := exec.Command(r.kubelet.binary, "backup", "verify", r.kubelet.dir+"/claims/backups/dynamo").CombinedOutput()
	if err != nil {
		r.t.Errorf("dynamo backup verify: %v: %s", err, out)
	}
}
