package kubernetes

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"dynamo/internal/assert"
)

// kubelet stands in for the scheduler and the kubelets. It runs each pod of the namespace in a network
// namespace with a new IP address, and in a read-only root that has only the binary and the volumes.
type kubelet struct {
	api         *controlPlane
	binary, dir string
	// drain returns when clients no longer send requests to an address.
	drain func(ctx context.Context, ip string)
	mu    struct {
		sync.Mutex
		// pods has the latest pod of each name, and wipe the claims to empty at their next use.
		pods map[string]*sandbox
		wipe map[string]bool
	}
}

// sandbox is a pod that the kubelet runs.
type sandbox struct {
	*kubelet
	pod
	ip, netns, root string
	// terminate is called when the pod is deleted.
	terminate context.CancelFunc
}

const zones = 3

func (k *kubelet) start(ctx context.Context, wg *sync.WaitGroup) {
	k.mu.pods, k.mu.wipe = map[string]*sandbox{}, map[string]bool{}
	for i := range zones {
		node := fmt.Sprintf(`{"metadata": {"name": "machine-%d", "labels": {"topology.kubernetes.io/zone": "zone-%[1]d"}}}`, i)
		assert.OK(k.api.t, k.api.call("POST", "/api/v1/nodes", node, nil))
	}
	wg.Go(func() {
		started := map[string]*sandbox{}
		for pause(ctx, 250*time.Millisecond) {
			var list struct{ Items []pod }
			_ = k.api.call("GET", core+"/pods", "", &list) // repeated at the next poll
			for _, p := range list.Items {
				if started[p.Metadata.UID] == nil {
					started[p.Metadata.UID] = k.startPod(ctx, wg, p, 10+len(started))
				}
				if p.Metadata.DeletionTimestamp != "" {
					started[p.Metadata.UID].terminate()
				}
			}
		}
	})
}

func (k *kubelet) startPod(ctx context.Context, wg *sync.WaitGroup, p pod, number int) *sandbox {
	s := &sandbox{kubelet: k, pod: p, ip: fmt.Sprint("192.0.2.", number), netns: fmt.Sprint("pod", number)}
	s.root = filepath.Join(k.dir, s.netns)
	var wanted context.Context
	wanted, s.terminate = context.WithCancel(ctx)
	k.mu.Lock()
	k.mu.pods[p.Metadata.Name] = s
	k.mu.Unlock()
	wg.Go(func() {
		if err := s.run(ctx, wanted); err != nil && ctx.Err() == nil {
			k.api.t.Errorf("pod %s: %v", p.Metadata.Name, err)
			k.api.abort()
		}
	})
	return s
}

// run takes a pod from scheduling to its end. wanted ends when the pod is deleted, and ctx with the test.
func (s *sandbox) run(ctx, wanted context.Context) error {
	if err := s.setUp(); err != nil {
		return err
	}
	var err error
	if s.Spec.RestartPolicy == "Always" {
		err = s.serve(ctx, wanted, s.Spec.Containers[0])
	} else {
		err = s.runToCompletion(wanted)
	}
	err = errors.Join(err, shell("ip link del %s; ip netns del %[1]s", s.netns))
	if wanted.Err() != nil {
		options := fmt.Sprintf(`{"gracePeriodSeconds": 0, "preconditions": {"uid": %q}}`, s.Metadata.UID)
		err = errors.Join(err, s.api.call("DELETE", s.path(), options, nil))
	}
	return err
}

func (s *sandbox) path() string { return core + "/pods/" + s.Metadata.Name }

func (s *sandbox) setUp() error {
	name := s.Metadata.Name
	binding := fmt.Sprintf(`{"metadata": {"name": %q}, "target": {"kind": "Node", "name": "machine-%d"}}`, name, name[len(name)-1]%zones)
	if err := s.api.call("POST", s.path()+"/binding", binding, nil); err != nil {
		return err
	}
	var bound pod // with the zone label of its machine
	if err := s.api.call("GET", s.path(), "", &bound); err != nil {
		return err
	}
	s.Metadata.Labels = bound.Metadata.Labels
	err := shell(`ip netns add %[1]s; ip link add %[1]s type veth peer eth0 netns %[1]s; ip link set %[1]s master br0 up
		ip -n %[1]s link set eth0 up; ip -n %[1]s addr add %[2]s/24 dev eth0; ip -n %[1]s link set lo up
		mkdir -p %[3]s/etc %[3]s/proc; cd %[3]s; touch dynamo
		printf '127.0.0.1 localhost\n%[2]s %[4]s\n' >etc/hosts
		printf 'nameserver %[5]s\nsearch %[6]s svc.cluster.local cluster.local\noptions ndots:5\n' >etc/resolv.conf`,
		s.netns, s.ip, s.root, name+"."+s.Spec.Subdomain+domain, gateway, domain[1:])
	for _, v := range s.Spec.Volumes {
		dir := s.volumeDir(v)
		s.mu.Lock()
		if claim := v.PersistentVolumeClaim.ClaimName; s.mu.wipe[claim] {
			delete(s.mu.wipe, claim)
			err = errors.Join(err, os.RemoveAll(dir))
		}
		s.mu.Unlock()
		err = errors.Join(err, shell("mkdir -p %s; chgrp %d %[1]s; chmod 2775 %[1]s", dir, s.Spec.SecurityContext.FSGroup))
	}
	return errors.Join(err, s.project(map[string]map[string][]byte{}), s.setStatus("Running", false))
}

func (s *sandbox) volumeDir(v volume) string {
	if claim := v.PersistentVolumeClaim.ClaimName; claim != "" {
		return filepath.Join(s.dir, "claims", claim)
	}
	return s.root + "-" + v.Name
}

// project writes the Secrets and ConfigMaps that differ from those in written. As in Kubernetes, a
// symbolic link switches all files of a volume at once.
func (s *sandbox) project(written map[string]map[string][]byte) error {
	for _, v := range s.Spec.Volumes {
		files, err := s.contents(v)
		if err != nil {
			return err
		}
		if len(files) == 0 || reflect.DeepEqual(files, written[v.Name]) {
			continue
		}
		written[v.Name] = files
		dir, err := os.MkdirTemp(s.volumeDir(v), "..")
		if err != nil {
			return err
		}
		for name, data := range files {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), data, 0o644))
		}
		err = errors.Join(err, shell(`cd %s; chmod 755 %s; ln -s %[2]s ..new; mv -T ..new ..data
			for f in ..data/*; do [ -L "${f#*/}" ] || ln -s "$f"; done`, s.volumeDir(v), filepath.Base(dir)))
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *sandbox) contents(v volume) (map[string][]byte, error) {
	files := map[string][]byte{}
	if name := v.ConfigMap.Name; name != "" {
		var m struct{ Data map[string]string }
		err := s.api.call("GET", core+"/configmaps/"+name, "", &m)
		for key, text := range m.Data {
			files[key] = []byte(text)
		}
		return files, err
	}
	if v.Secret.SecretName == "" {
		return nil, nil
	}
	var secret struct{ Data map[string][]byte }
	err := s.api.call("GET", core+"/secrets/"+v.Secret.SecretName, "", &secret)
	if len(v.Secret.Items) == 0 {
		return secret.Data, err
	}
	for _, item := range v.Secret.Items {
		files[item.Path] = secret.Data[item.Key]
	}
	return files, err
}

func (s *sandbox) setStatus(phase string, ready bool) error {
	return s.api.call("PATCH", s.path()+"/status", fmt.Sprintf(`{"status": {"phase": %q, "podIP": %q, "podIPs": [{"ip": %[2]q}],
		"conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
		phase, s.ip, map[bool]string{true: "True", false: "False"}[ready], time.Now().Format(time.RFC3339)), nil)
}

// command returns the command that runs the binary with args in the environment of a container.
func (s *sandbox) command(ctx context.Context, c container, args []string) *exec.Cmd {
	fields := map[string]string{"metadata.name": s.Metadata.Name}
	for key, value := range s.Metadata.Labels {
		fields["metadata.labels['"+key+"']"] = value
	}
	var env, references []string
	for _, e := range c.Env {
		value := strings.NewReplacer(references...).Replace(e.Value) + fields[e.ValueFrom.FieldRef.FieldPath]
		env, references = append(env, e.Name+"="+value), append(references, "$("+e.Name+")", value)
	}
	var script strings.Builder
	fmt.Fprintf(&script, "cd %s; mount --bind %s dynamo; mount -t proc proc proc\n", s.root, s.binary)
	for _, m := range c.VolumeMounts {
		v := s.Spec.Volumes[slices.IndexFunc(s.Spec.Volumes, func(v volume) bool { return v.Name == m.Name })]
		fmt.Fprintf(&script, "mkdir -p .%s; mount --bind %s .%[1]s\n", m.MountPath, s.volumeDir(v))
	}
	user := s.Spec.SecurityContext
	fmt.Fprintf(&script, `exec chroot --userspec=%d:%d --groups=%d . /dynamo "$@"`, user.RunAsUser, user.RunAsGroup, user.FSGroup)
	cmd := exec.CommandContext(ctx, "ip", "netns", "exec", s.netns, "sh", "-ec", script.String(), "sh")
	for _, arg := range args {
		cmd.Args = append(cmd.Args, strings.NewReplacer(references...).Replace(arg))
	}
	cmd.Env = append(env, "PATH="+os.Getenv("PATH"))
	return cmd
}

// startContainer appends the container's output to the log of its pod's name.
func (s *sandbox) startContainer(ctx context.Context, c container) (*exec.Cmd, error) {
	log, err := os.OpenFile(filepath.Join(s.dir, s.Metadata.Name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := s.command(ctx, c, c.Args)
	cmd.Stdout, cmd.Stderr = log, log
	return cmd, cmd.Start()
}

func (s *sandbox) runToCompletion(ctx context.Context) error {
	for _, c := range slices.Concat(s.Spec.InitContainers, s.Spec.Containers) {
		cmd, err := s.startContainer(ctx, c)
		if err != nil {
			return err
		}
		if cmd.Wait() != nil {
			return s.setStatus("Failed", false)
		}
	}
	return s.setStatus("Succeeded", false)
}

// serve runs a node until its pod is deleted. The node must not exit by itself, and must stop gracefully.
func (s *sandbox) serve(ctx, wanted context.Context, c container) error {
	cmd, err := s.startContainer(ctx, c)
	if err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	probed := make(chan error, 1)
	go func() { probed <- s.probe(wanted, c) }()
	for written := map[string]map[string][]byte{}; pause(wanted, time.Second); {
		if len(exited) > 0 {
			return fmt.Errorf("exited by itself: %v", <-exited)
		}
		// A running pod keeps the files of a ConfigMap that is deleted, as by a rollback.
		if err := s.project(written); err != nil && !errors.Is(err, errNotFound) {
			return err
		}
	}
	pause(ctx, time.Duration(c.Lifecycle.PreStop.Sleep.Seconds)*time.Second)
	s.drain(ctx, s.ip) // which may take longer than the preStop hook on an overloaded machine
	return errors.Join(cmd.Process.Signal(syscall.SIGTERM), <-exited, <-probed)
}

// probe runs a container's probes until ctx ends, and reports its readiness.
func (s *sandbox) probe(ctx context.Context, c container) error {
	period := func(p probe) time.Duration { return time.Duration(p.PeriodSeconds) * time.Second }
	for s.get(ctx, c, c.StartupProbe) != nil && pause(ctx, period(c.StartupProbe)) {
	}
	failures, livenessFailures := 0, 0
	for ready := false; ctx.Err() == nil; pause(ctx, period(c.ReadinessProbe)) {
		failures++
		if s.get(ctx, c, c.ReadinessProbe) == nil {
			failures = 0
		}
		if now := failures == 0 || (ready && failures < c.ReadinessProbe.FailureThreshold); now != ready && ctx.Err() == nil {
			ready = now
			if err := s.setStatus("Running", ready); err != nil {
				return err
			}
		}
		if err := s.get(ctx, c, c.LivenessProbe); err == nil {
			livenessFailures = 0
		} else {
			livenessFailures++
			if livenessFailures == c.LivenessProbe.FailureThreshold {
				return fmt.Errorf("liveness probe: %w", err)
			}
		}
	}
	return nil
}

func (s *sandbox) get(ctx context.Context, c container, p probe) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(p.TimeoutSeconds)*time.Second)
	defer cancel()
	port := 0
	for _, named := range c.Ports {
		if named.Name == p.HTTPGet.Port {
			port = named.ContainerPort
		}
	}
	req, err := http.NewRequestWithContext(ctx, "GET", fmt.Sprintf("%s://%s:%d%s", strings.ToLower(p.HTTPGet.Scheme), s.ip, port, p.HTTPGet.Path), nil)
	if err != nil {
		return err
	}
	// Like the kubelet, it does not verify certificates.
	resp, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}).RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, body)
	}
	return nil
}

func (k *kubelet) sandboxOf(name string) *sandbox {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.pods[name]
}

// exec is "kubectl exec NAME -- dynamo ARGS" for a ready pod.
func (k *kubelet) exec(name string, args ...string) (string, error) {
	s := k.sandboxOf(name)
	out, err := s.command(k.api.t.Context(), s.Spec.Containers[0], args).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("dynamo %s: %w: %s", strings.Join(args, " "), err, exit.Stderr)
	}
	return string(out), err
}

// loseVolume gives the next pod of a name an empty volume.
func (k *kubelet) loseVolume(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.wipe["data-"+name] = true
}

// log returns the output of all pods that have had a name.
func (k *kubelet) log(name string) string {
	b, _ := os.ReadFile(filepath.Join(k.dir, name+".log")) // missing if none has started
	return string(b)
}

// jobLog returns the output of all pods that a Job has had.
func (k *kubelet) jobLog(job string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	var log strings.Builder
	for name := range k.mu.pods {
		if strings.HasPrefix(name, job+"-") {
			log.WriteString(k.log(name))
		}
	}
	return log.String()
}

func (k *kubelet) printLogs() {
	for _, name := range slices.Sorted(maps.Keys(k.mu.pods)) {
		k.api.t.Logf("log of %s:\n%s", name, tail(k.log(name), 80))
	}
}
