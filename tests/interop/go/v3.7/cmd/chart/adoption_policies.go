package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	replacesPolicy = "to replace the running NetworkPolicy"
	reachesAPI     = "reach the Kubernetes API"
	// The node enforces no policies, so these checks read the objects and run no pod.
	unschedulable = "nodeSelector.node=none"
)

// adoptionPolicies checks that an adoption neither cuts nor widens what NetworkPolicies allow.
func adoptionPolicies(r *release) {
	for _, part := range []func(){r.adoptOpenPolicy, r.adoptClosedPolicy, r.adoptIngressPolicy, r.adoptUnderOtherPolicies} {
		part()
		r.deployer.uninstall()
		r.kubectl("delete", "networkpolicies,secrets", "--all")
	}
}

func (r *release) adoptOpenPolicy() {
	r.installUnscheduled("policy=open")
	before := r.policy(".spec")
	advice := advisedPolicy(r.tryAdoption("networkPolicy.enabled=true"))
	// The first lacks the egress, the second the clients of other namespaces.
	for _, part := range []string{`"ingress":[{}]`, `"egress":[{}]`} {
		expectRejection(r.tryAdoption(`--set-json=networkPolicy={"enabled":true,`+part+`}`), replacesPolicy)
	}
	r.createPolicy("deny", `{podSelector: {}, policyTypes: [Ingress, Egress]}`)
	check(r.tryAdoption(advice))
	expectTexts(r.policy(".spec.ingress"), `{"ports":[{"port":2379,"protocol":"TCP"}]}`)
	expectTexts(run("helm", "--namespace", r.namespace, "get", "hooks", "etcd"),
		"kind: NetworkPolicy", "- {}", "--endpoints=http://etcd-0.etcd-headless.$(POD_NAMESPACE).svc")

	expectRejection(r.tryAdoption(), "without networkPolicy.egress")
	r.upgrade()
	expectTexts(r.policy(".spec.egress"), ",{}]")
	r.upgrade("networkPolicy.egress=none")
	expectTexts(r.policy(".spec.policyTypes"), `["Ingress"]`)
	check(r.tryAdoption())
	r.deployer.rollback(1)
	expectTexts(r.policy(".spec"), before)
}

func (r *release) adoptClosedPolicy() {
	const label = "podLabels.chart=eight"
	r.installUnscheduled("policy=closed", label, "chart=8", "removeMemberOnContainerTermination=false")
	values := []string{"--set-string=holdClusterVersion=3.5"}
	err := r.tryAdoption(values...)
	expectRejection(err, `add chart: "eight" to podLabels`)
	values = append(values, label, advisedPolicy(err))
	expectRejection(r.tryAdoption(values...), reachesAPI)
	for _, change := range []string{
		`egress=[]`, `egress[1].ports[0].endPort=9000`, `ingress=[]`, `clientsFrom=[]`,
		`clientsFrom[1]={"podSelector":{}}`, `metricsFrom=[{"namespaceSelector":{}}]`,
	} {
		expectRejection(r.tryAdoption(append(values, "--set-json=networkPolicy."+change)...), replacesPolicy)
	}
	check(r.tryAdoption(append(values, "networkPolicy.egress[2].ports[0].port=6443")...))
	expectTexts(r.policy(".spec.ingress"), "etcd-client", "198.51.100.0/24")
	expectTexts(r.policy(".spec.egress"), ":53,", ":2380,", ":6443,", "203.0.113.0/24")
	if spec := r.policy(".spec"); strings.Contains(spec, "{}") {
		fail("the adoption has widened the policy to %s", spec)
	}
}

func (r *release) adoptIngressPolicy() {
	r.installUnscheduled("policy=ingress")
	check(r.tryAdoption(advisedPolicy(r.tryAdoption())))
	expectTexts(r.policy(".spec.policyTypes"), `["Ingress"]`)
}

func (r *release) adoptUnderOtherPolicies() {
	const label = "podLabels.tier=store"
	r.installUnscheduled(label)
	for selector, isolates := range map[string]bool{
		`{}`:                           true,
		`{matchLabels: {tier: store}}`: true,
		`{matchLabels: {tier: web}}`:   false,
		`{matchExpressions: [{key: tier, operator: In, values: [store]}, {key: x, operator: DoesNotExist}]}`: true,
		`{matchExpressions: [{key: tier, operator: NotIn, values: [store]}]}`:                                false,
	} {
		r.createPolicy("other", `{podSelector: `+selector+`, egress: [{ports: [{port: 2380}]}]}`)
		if err := r.tryAdoption(label, "--dry-run=server"); isolates {
			expectRejection(err, reachesAPI, "allow egress on port 2379")
		} else {
			check(err)
		}
		r.kubectl("delete", "networkpolicy", "other")
	}

	// As from extraDeploy.
	r.createPolicy("other", `{podSelector: {matchExpressions: [{key: tier, operator: Exists}]}, egress: [{}]}`)
	r.kubectl("annotate", "networkpolicy", "other", "meta.helm.sh/release-name=etcd")
	expectRejection(r.tryAdoption(), `add tier: "store" to podLabels`, "annotate networkpolicy other")
	r.kubectl("annotate", "networkpolicy", "other", "helm.sh/resource-policy=keep")
	check(r.tryAdoption(label))
}

func (r *release) installUnscheduled(values ...string) {
	check(r.deployer.install(previousChart(), append(values, unschedulable)))
}

func (r *release) tryAdoption(values ...string) error {
	return r.deployer.upgrade(r.chart, slices.Concat(adoptionValues("3.6"), []string{unschedulable, "--no-hooks"}, values), true)
}

// advisedPolicy returns the flag that a rejected adoption asks for.
func advisedPolicy(err error) string {
	advice := regexp.MustCompile(`set networkPolicy to (\S+), with --set-json`).FindStringSubmatch(fmt.Sprint(err))
	if advice == nil {
		fail("expected an error with the values of networkPolicy, got %v", err)
	}
	return "--set-json=networkPolicy=" + advice[1]
}

func (r *release) createPolicy(name, spec string) {
	r.create(fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: %s}, spec: %s}`, name, spec))
}

func (r *release) policy(path string) string {
	return r.kubectl("get", "networkpolicy", "etcd", "-o", "jsonpath={"+path+"}")
}

func expectTexts(actual string, texts ...string) {
	for _, text := range texts {
		if !strings.Contains(actual, text) {
			fail("expected %s in %s", text, actual)
		}
	}
}
