package kubernetes

import (
	"fmt"
	"regexp"
	"strings"

	"dynamo/internal/assert"
)

const (
	statefulSet = apps + "/statefulsets/dynamo"
	// The scale guard's messages for an undeclared number of pods, and for a missing decommission.
	useHelm      = "helm upgrade dynamo CHART -n shop --reuse-values --set replicaCount="
	stillHasData = "this would stop nodes that still have data"
)

// scale is "kubectl scale".
func (p *controlPlane) scale(replicas int) error {
	return p.call("PATCH", statefulSet+"/scale", fmt.Sprintf(`{"spec": {"replicas": %d}}`, replicas), nil)
}

// apply changes the fields that differ in the output of "helm template" with another replicaCount.
func (p *controlPlane) apply(client string, replicas int) error {
	patch := fmt.Sprintf(`{"metadata": {"annotations": {"dynamo/replica-count": "%d"}}, "spec": {"replicas": %[1]d}}`, replicas)
	return p.call("PATCH", statefulSet+"?fieldManager="+client, patch, nil)
}

func (p *controlPlane) expectDenied(action string, err error, message string) {
	p.t.Helper()
	if err == nil || !strings.Contains(err.Error(), message) {
		p.t.Fatalf("%s: got %v, want a refusal with %q", action, err, message)
	}
}

// checkScaleGuard expects 7 replicas.
func (p *controlPlane) checkScaleGuard() {
	for _, path := range []string{statefulSet + "/scale", statefulSet} {
		try := func(replicas int) error {
			return p.call("PATCH", path+"?dryRun=All", fmt.Sprintf(`{"spec": {"replicas": %d}}`, replicas), nil)
		}
		// The API server loads policies in the background. That of the first revision has allowed 3.
		eventually(p.t, "scaling down is refused", func() error {
			if err := try(3); err == nil || !strings.Contains(err.Error(), useHelm+"3") {
				return fmt.Errorf("%s: got %v", path, err)
			}
			return nil
		})
		p.expectDenied("scaling up", try(8), useHelm+"8")
		assert.OK(p.t, try(0))
	}
}

// checkStoppedCluster expects 7 replicas, which a scale to 0 must not make the chart forget.
func (p *controlPlane) checkStoppedCluster() {
	assert.OK(p.t, p.scale(0))
	p.expectDenied("kubectl scale from 0", p.scale(3), useHelm+"3")
	p.expectDenied("helm rollback from 0", p.apply("helm", 3), stillHasData)
	if out, err := p.tryHelm("upgrade", "dynamo", chart, "--set", "replicaCount=3"); err == nil || !strings.Contains(out, "has 7 nodes and is stopped") {
		p.t.Fatalf("helm upgrade from 0: got %v, want a refusal\n%s", err, out)
	}
	assert.OK(p.t, p.scale(7))
}

// checkShrinkWithoutHelm expects 7 replicas, and leaves them to Helm again.
func (p *controlPlane) checkShrinkWithoutHelm() {
	const kubectl = "kubectl-client-side-apply"
	err := p.apply(kubectl, 3)
	p.expectDenied("kubectl apply", err, stillHasData)
	record := regexp.MustCompile(`dynamo/decommissioned=(3@\d+)`).FindStringSubmatch(err.Error())
	if record == nil {
		p.t.Fatalf("the refusal does not name the annotation: %v", err)
	}
	assert.OK(p.t, p.call("PATCH", statefulSet, fmt.Sprintf(`{"metadata": {"annotations": {"dynamo/decommissioned": %q}}}`, record[1]), nil))
	assert.OK(p.t, p.apply(kubectl, 3))
	assert.OK(p.t, p.apply(kubectl, 6))
	p.expectDenied("a second scale-down with the same record", p.apply(kubectl, 3), stillHasData)

	// Objects from "helm template" lack Helm's annotation.
	assert.OK(p.t, p.call("PATCH", statefulSet, `{"metadata": {"annotations": {"meta.helm.sh/release-name": null}}}`, nil))
	p.expectDenied("a controller that runs no hooks", p.apply("kustomize-controller", 3), stillHasData)
	p.helm("upgrade", "dynamo", chart, "--set", "replicaCount=7", "--no-hooks", "--force-conflicts", "--take-ownership")
}
