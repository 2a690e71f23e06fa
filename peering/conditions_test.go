package peering

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// consumerObservation returns the observation of a healthy consumer.
func consumerObservation(change ...func(*observation)) observation {
	o := observation{
		localClusterID: "id-home", generation: 3, hasNode: true, node: NodeState{Registered: true},
		spec: v1alpha1.PeeringSpec{
			ClusterID: "id-cloud", Borrow: &v1alpha1.Borrow{},
			API: &v1alpha1.APIEndpoint{Server: "https://cloud:6443", SecretName: "peering-cloud", PeeringName: "home"},
		},
		link: link.State{Answered: true, Remote: &v1alpha1.Peering{
			Spec:   v1alpha1.PeeringSpec{ClusterID: "id-home", Share: &v1alpha1.Share{}},
			Status: v1alpha1.PeeringStatus{ClusterID: "id-cloud", Offer: peeringtest.List("1", "1Gi")},
		}},
	}

	for _, c := range change {
		c(&o)
	}
	return o
}

func providerObservation(err error) observation {
	return observation{spec: v1alpha1.PeeringSpec{ClusterID: "id-home", Share: &v1alpha1.Share{}}, tenantErr: err}
}

func TestConditions(t *testing.T) {
	expired := func(o *observation) {
		o.credential.Invitation = &v1alpha1.InvitationStatus{State: v1alpha1.InvitationExpired, Message: "too late"}
	}
	unknown := func(o *observation) {
		o.link = link.State{}
		o.hasNode = false
		o.node = NodeState{}
	}

	for name, row := range map[string]struct {
		obs         observation
		want        map[string]string // type: status and reason
		wantMessage string            // substring of the Ready message
	}{
		"healthy consumer": {obs: consumerObservation(), want: map[string]string{
			"Authenticated": "True Authenticated", "NodeReady": "True NodeReady", "Ready": "True PeeringReady",
		}},
		"the guard is denied": {obs: consumerObservation(func(o *observation) { o.node.GuardErr = errors.New("denied") }),
			want: map[string]string{
				"Authenticated": "True Authenticated", "NodeReady": "True NodeReady", "Ready": "True PeeringReady",
				"NodeGuarded": "False GuardFailed",
			}},
		"a consumer that has just started": {obs: consumerObservation(unknown), want: map[string]string{
			"Authenticated": "Unknown Starting", "NodeReady": "Unknown Starting", "Ready": "Unknown Starting",
		}, wantMessage: "https://cloud:6443"},
		"the Secret is missing": {
			obs: consumerObservation(unknown, func(o *observation) { o.linkErr = link.ErrCredentialMissing }),
			want: map[string]string{"Authenticated": "False CredentialMissing", "NodeReady": "Unknown Starting",
				"Ready": "False CredentialMissing"},
			wantMessage: "spillway peer again",
		},
		"the peer rejects the credential": {
			obs: consumerObservation(func(o *observation) { o.link.Err = apierrors.NewUnauthorized("no") }),
			want: map[string]string{"Authenticated": "False CredentialRejected", "NodeReady": "True NodeReady",
				"Ready": "False CredentialRejected"},
			wantMessage: "spillway-system/peering-cloud",
		},
		"an invitation is being redeemed": {
			obs: consumerObservation(unknown, func(o *observation) {
				o.link.Err = link.ErrCredentialMissing
				o.credential.Invitation = &v1alpha1.InvitationStatus{State: v1alpha1.InvitationOpen}
			}),
			want: map[string]string{"Authenticated": "Unknown Joining", "NodeReady": "Unknown Starting", "Ready": "Unknown Joining"},
		},
		"the invitation has expired": {
			obs: consumerObservation(unknown, expired, func(o *observation) { o.link.Err = link.ErrCredentialMissing }),
			want: map[string]string{"Authenticated": "False InvitationRefused", "NodeReady": "Unknown Starting",
				"Ready": "False InvitationRefused"},
			wantMessage: "too late",
		},
		"an expired invitation and a failing rotation do not affect a working credential": {
			obs: consumerObservation(expired, func(o *observation) {
				o.credential.RotationReason = v1alpha1.ReasonRotationFailed
				o.credential.RotationMessage = "no response"
			}),
			want: map[string]string{"Authenticated": "True Authenticated", "NodeReady": "True NodeReady", "Ready": "True PeeringReady",
				"CredentialRotated": "False RotationFailed"},
		},
		"the provider has revoked access": {
			obs:  consumerObservation(func(o *observation) { o.link.Remote.Spec.Share.Revoked = true }),
			want: map[string]string{"Authenticated": "False Revoked", "NodeReady": "True NodeReady", "Ready": "False Revoked"},
		},
		"a provider that no cluster has joined": {
			obs:  observation{spec: v1alpha1.PeeringSpec{Share: &v1alpha1.Share{}}},
			want: map[string]string{"TenantReady": "False NotJoined", "Ready": "False NotJoined"},
		},
		"a provider that has revoked access, despite another error": {
			obs: observation{
				spec: v1alpha1.PeeringSpec{ClusterID: "id-home", Share: &v1alpha1.Share{Revoked: true}}, accessEnded: true, tenantErr: errors.New("quota"),
			},
			want: map[string]string{"TenantReady": "False Revoked", "Ready": "False Revoked"},
		},
		"the peer denies a permission": {
			obs: consumerObservation(func(o *observation) {
				o.link.Err = apierrors.NewForbidden(v1alpha1.PeeringResource.GroupResource(), "home", errors.New("no"))
			}),
			want: map[string]string{"Authenticated": "False Forbidden", "NodeReady": "True NodeReady", "Ready": "False Forbidden"},
		},
		"the peer has never responded": {
			obs: consumerObservation(unknown, func(o *observation) { o.link.Err = errors.New("connection refused") }),
			want: map[string]string{"Authenticated": "Unknown Unreachable", "NodeReady": "Unknown Starting",
				"Ready": "Unknown Unreachable"},
			wantMessage: "connection refused",
		},
		"the peer no longer responds": {
			obs: consumerObservation(func(o *observation) {
				o.link.Lost = true
				o.link.Err = errors.New("connection refused")
			}),
			want: map[string]string{"Authenticated": "True Authenticated", "NodeReady": "False Unreachable",
				"Ready": "False Unreachable"},
			wantMessage: "the state of the pods there is unknown",
		},
		"one probe failed": {
			obs:  consumerObservation(func(o *observation) { o.link.Err = errors.New("timeout") }),
			want: map[string]string{"Authenticated": "True Authenticated", "NodeReady": "True NodeReady", "Ready": "True PeeringReady"},
		},
		"another cluster responds": {
			obs: consumerObservation(func(o *observation) { o.link.Remote.Status.ClusterID = "id-third" }),
			want: map[string]string{"Authenticated": "False WrongCluster", "NodeReady": "True NodeReady",
				"Ready": "False WrongCluster"},
			wantMessage: "id-third",
		},
		"the peer expects another consumer": {
			obs:  consumerObservation(func(o *observation) { o.link.Remote.Spec.ClusterID = "id-third" }),
			want: map[string]string{"Authenticated": "False WrongCluster", "NodeReady": "True NodeReady", "Ready": "False WrongCluster"},
		},
		"the peer offers nothing yet": {
			obs: consumerObservation(func(o *observation) {
				o.hasNode = false
				o.node = NodeState{}
				o.link.Remote.Status.Offer = nil
			}),
			want:        map[string]string{"Authenticated": "True Authenticated", "NodeReady": "False NoOffer", "Ready": "False NoOffer"},
			wantMessage: "check Peering home in the provider",
		},
		"home refuses the node": {
			obs: consumerObservation(func(o *observation) { o.node = NodeState{Err: errors.New("node name is taken")} }),
			want: map[string]string{"Authenticated": "True Authenticated", "NodeReady": "False NodeFailed",
				"Ready": "False NodeFailed"},
			wantMessage: "node name is taken",
		},
		"healthy provider": {obs: providerObservation(nil),
			want: map[string]string{"TenantReady": "True TenantReady", "Ready": "True PeeringReady"}},
		"a provider that cannot create the tenant": {
			obs: providerObservation(errors.New("namespace exists")), wantMessage: "namespace exists",
			want: map[string]string{"TenantReady": "False TenantFailed", "Ready": "False TenantFailed"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			got := map[string]string{}
			for _, c := range computeConditions(nil, row.obs) {
				got[c.Type] = string(c.Status) + " " + c.Reason
				if c.ObservedGeneration != row.obs.generation {
					t.Errorf("%s has generation %d, want %d", c.Type, c.ObservedGeneration, row.obs.generation)
				}
				if c.Message == "" || (c.Type == v1alpha1.ConditionReady && !strings.Contains(c.Message, row.wantMessage)) {
					t.Errorf("%s has message %q, want %q", c.Type, c.Message, row.wantMessage)
				}
			}

			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("conditions (-want +got):\n%s", diff)
			}
		})
	}
}

func TestConditions_TransitionTimes(t *testing.T) {
	past := metav1.NewTime(time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC))
	before := computeConditions(nil, consumerObservation())
	for i := range before {
		before[i].LastTransitionTime = past
	}

	kept := computeConditions(before, consumerObservation())
	if diff := cmp.Diff(before, kept); diff != "" {
		t.Errorf("nothing changed (-before +now):\n%s", diff)
	}

	lost := computeConditions(before, consumerObservation(func(o *observation) { o.link.Lost = true }))
	if meta.FindStatusCondition(lost, v1alpha1.ConditionNodeReady).LastTransitionTime.Equal(&past) {
		t.Error("NodeReady changed, but not its time")
	}
	if !meta.FindStatusCondition(lost, v1alpha1.ConditionAuthenticated).LastTransitionTime.Equal(&past) {
		t.Error("Authenticated did not change, but its time did")
	}
	if !meta.IsStatusConditionTrue(before, v1alpha1.ConditionNodeReady) {
		t.Error("computeConditions modified its argument")
	}
}

func TestConditions_RemovedWithRole(t *testing.T) {
	before := computeConditions(nil, providerObservation(nil))
	if got := computeConditions(before, consumerObservation()); meta.FindStatusCondition(got, v1alpha1.ConditionTenantReady) != nil {
		t.Errorf("a Peering that no longer shares still has TenantReady: %v", got)
	}
}

// After a restart, the previous conditions stand until this process has observed the peer or failed to.
func TestIsWarmingUp(t *testing.T) {
	start := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	borrow := v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}
	rows := map[string]struct {
		obs   observation
		after time.Duration
		want  bool
	}{
		"no response yet":               {observation{spec: borrow, link: link.State{Started: start}}, time.Second, true},
		"no response after the timeout": {observation{spec: borrow, link: link.State{Started: start}}, time.Minute, false},
		"the first response is an error": {observation{spec: borrow,
			link: link.State{Started: start, Err: link.ErrCredentialMissing}}, time.Second, false},
		"the node is being registered": {
			observation{spec: borrow, link: link.State{Started: start, Answered: true, Remote: &v1alpha1.Peering{}}}, time.Second, true,
		},
		"the previous state is restored": {
			observation{
				spec: borrow, node: NodeState{Registered: true},
				link: link.State{Started: start, Answered: true, Remote: &v1alpha1.Peering{}},
			}, time.Second, false,
		},
		"only sharing": {observation{link: link.State{Started: start}}, time.Second, false},
	}

	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			if got := row.obs.isWarmingUp(start.Add(row.after)); got != row.want {
				t.Errorf("isWarmingUp is %v, want %v", got, row.want)
			}
		})
	}
}
