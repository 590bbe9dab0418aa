package kubernetes

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"

	"dynamo/internal/assert"
)

// TestChartWithReleasedValues renders the chart with the values of the previous release.
func TestChartWithReleasedValues(t *testing.T) {
	need(t, "helm", "git")
	p := &controlPlane{t: t, dir: t.TempDir()} // rendering needs no API server
	defaults := p.releasedFile(previousRelease, "configs/helm/dynamo/values.yaml")
	allParts := p.releasedFile(previousRelease, "tests/kubernetes/"+everything)
	choices := []string{
		allParts,
		p.write("none.yaml", "{}"),
		p.write("move.yaml", "tls: {enabled: true, peers: accept, http: accept}"),
		p.write("stay.yaml", "tls: {enabled: false, http: off}"),
	}

	// Users copy values.yaml, and edit the copy.
	for _, choice := range choices {
		p.checkPods(chart, defaults, choice)
	}

	// With --reuse-values, the earlier defaults replace the chart's, so newer values are missing.
	reused := filepath.Join(p.dir, "chart")
	assert.OK(t, os.CopyFS(reused, os.DirFS(chart)))
	assert.OK(t, os.Rename(defaults, filepath.Join(reused, "values.yaml")))
	for _, choice := range choices {
		p.checkPods(reused, choice)
	}
}

// TestChartWithUnusualValues renders the chart with valid values in forms that its own files do not have.
func TestChartWithUnusualValues(t *testing.T) {
	need(t, "helm")
	const allJobs = `keyspaces: [{name: carts, resolver: "builtin:cart"}]
backup: {enabled: true, s3Url: "s3://backups/shop"}`
	defaults, err := os.ReadFile(chart + "/values.yaml")
	assert.OK(t, err)
	for name, values := range map[string]string{
		// A list whose entries are all commented out is null.
		"null lists":               strings.ReplaceAll(string(defaults), ": []\n", ":\n"),
		"mount of the data volume": "extraVolumeMounts: [{name: data, mountPath: /var/log/dynamo, subPath: log}]",
	} {
		t.Run(name, func(t *testing.T) {
			p := &controlPlane{t: t, dir: t.TempDir()}
			p.checkPods(chart, p.write("values.yaml", values), p.write("jobs.yaml", allJobs))
		})
	}
}

// The chart adds a token named metrics by default, so a user who has one cannot see where the second comes from.
func TestChartWithOwnMetricsToken(t *testing.T) {
	need(t, "helm")
	p := &controlPlane{t: t, dir: t.TempDir()}
	own := p.write("own.yaml", "auth: {tokens: [{name: metrics, role: read}]}")
	out, err := exec.Command("helm", "template", "dynamo", chart, "--values", own).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "metrics.public") {
		t.Errorf("got %.200s, %v; want an error that names metrics.public", out, err)
	}
	p.helm("template", "dynamo", chart, "--values", own, "--set=metrics.public=true")
}

// YAML reads an unquoted 0.10 as the number 0.1, which must not become the tag of an image.
func TestChartWithNumericTag(t *testing.T) {
	need(t, "helm")
	p := &controlPlane{t: t, dir: t.TempDir()}
	quoted := p.write("quoted.yaml", `image: {tag: "0.10"}`)
	for _, flag := range []string{"--set=image.tag=0.10", "--values=" + quoted} {
		rendered := p.helm("template", "dynamo", chart, "--is-upgrade", flag)
		if !strings.Contains(rendered, `"dynamo:0.10"`) || !strings.Contains(rendered, "internal-hook") {
			t.Errorf("%s does not give the image dynamo:0.10 with its hooks", flag)
		}
	}
	unquoted := p.write("unquoted.yaml", "image: {tag: 0.10}")
	out, err := exec.Command("helm", "template", "dynamo", chart, "--values", unquoted).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "tag") {
		t.Errorf("an unquoted tag gives %.200s, %v; want an error that names it", out, err)
	}
}

// releasedFile copies a file from a commit, and returns the path of the copy.
func (p *controlPlane) releasedFile(commit, path string) string {
	content, err := exec.Command("git", "show", commit+":"+path).Output()
	if err != nil {
		p.t.Skipf("SKIPPED: commit %s is not in the history: run git fetch --unshallow", commit)
	}
	return p.write(filepath.Base(path), string(content))
}

type named struct{ Name string }

type podSpec struct {
	Volumes        []named
	InitContainers []container `yaml:"initContainers"`
	Containers     []container
}

type container struct {
	Mounts []named `yaml:"volumeMounts"`
}

// workload has the fields in which a Pod, Job, CronJob or StatefulSet describes its pods.
type workload struct {
	Kind     string
	Metadata named
	Spec     struct {
		Pod         podSpec                    `yaml:",inline"`
		Template    *workload                  `yaml:"template"`
		JobTemplate *workload                  `yaml:"jobTemplate"`
		Claims      []struct{ Metadata named } `yaml:"volumeClaimTemplates"`
	}
}

// pod returns the pod of a workload, including the volumes that a StatefulSet adds.
func (w *workload) pod() podSpec {
	pod := w.Spec.Pod
	for _, inner := range []*workload{w.Spec.Template, w.Spec.JobTemplate} {
		if inner != nil {
			pod = inner.pod()
		}
	}
	for _, claim := range w.Spec.Claims {
		pod.Volumes = append(pod.Volumes, claim.Metadata)
	}
	return pod
}

// checkPods renders an upgrade with all hooks, and checks that each mount of each pod has a volume.
func (p *controlPlane) checkPods(chart string, valuesFiles ...string) {
	p.t.Helper()
	args := []string{"template", "dynamo", chart, "--is-upgrade", "--set", "jobs.decommission.always=true"}
	for _, file := range valuesFiles {
		args = append(args, "--values", file)
	}
	rendered := p.helm(args...)
	if strings.Contains(rendered, "<nil>") {
		p.t.Errorf("helm %s prints a missing value", args)
	}
	mounts := 0
	for objects := yaml.NewDecoder(strings.NewReader(rendered)); ; {
		var w workload
		err := objects.Decode(&w)
		if errors.Is(err, io.EOF) {
			break
		}
		assert.OK(p.t, err)
		pod := w.pod()
		for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
			for _, mount := range c.Mounts {
				mounts++
				if !slices.Contains(pod.Volumes, mount) {
					p.t.Errorf("%s %s mounts the volume %s, which it lacks", w.Kind, w.Metadata.Name, mount.Name)
				}
			}
		}
	}
	if mounts == 0 {
		p.t.Errorf("helm %s renders no pod with a mount", args)
	}
}
