package main

import (
	"os"
	"strings"
)

const (
	openShiftModule = "github.com/openshift/api"
	// OpenShift adds fields to its stored types and removes none, so the newest version describes all.
	openShiftVersion = "v0.0.0-20260318185450-1f2fa3f09f4e"
	// The resources that OpenShift's API servers store. Each line has the group and the kind as its second and third word.
	openShiftResources = "../../../engine/src/kubernetes/kube/openshift.txt"
)

// readOpenShift adds the kinds that OpenShift stores. The types of Kubernetes in them are those of the current release.
func (t *table) readOpenShift() {
	check(t.release.download(openShiftModule, openShiftVersion))
	resources, err := os.ReadFile(openShiftResources)
	check(err)
	for _, resource := range strings.Split(strings.TrimSpace(string(resources)), "\n") {
		words := strings.Fields(resource)
		group, kind := words[1], words[2]
		p := t.release.load(openShiftModule + "/" + strings.TrimSuffix(group, ".openshift.io") + "/v1")
		t.add(line{"kinds", group + "/v1 " + t.message(p, kind)}, 0)
	}
}

// isOpenShift returns whether a line describes a type of OpenShift. These do not depend on the version of Kubernetes.
func (l line) isOpenShift() bool {
	return strings.HasPrefix(l.owner, "openshift/") || strings.Contains(l.text, " openshift/")
}
