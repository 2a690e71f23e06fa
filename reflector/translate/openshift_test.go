package translate

import (
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/yaml"
)

func parseSpec(t *testing.T, fields string) *corev1.PodSpec {
	t.Helper()
	spec := &corev1.PodSpec{}
	if err := yaml.UnmarshalStrict([]byte("{"+fields+"}"), spec); err != nil {
		t.Fatal(err)
	}
	return spec
}

func TestClearAllocated(t *testing.T) {
	for name, tc := range map[string]struct{ users, groups, spec, want string }{
		"groups default to the block of users": {
			users: "1000/10",
			spec:  `securityContext: {fsGroup: 1000, supplementalGroups: [999, 1000, 1009, 1010]}`,
			want:  `securityContext: {supplementalGroups: [999, 1010]}`,
		},
		"several blocks of groups": {
			users: "1000/10", groups: "2000/10,3000-3009",
			spec: `securityContext: {fsGroup: 1000, supplementalGroups: [2000, 3009, 3010]}`,
			want: `securityContext: {fsGroup: 1000, supplementalGroups: [3010]}`,
		},
		"containers that inherit the user cannot become root": {
			users: "1000/10",
			spec:  `securityContext: {runAsUser: 1001, runAsGroup: 1001}, initContainers: [{}], containers: [{securityContext: {runAsUser: 0}}]`,
			want:  `securityContext: {runAsGroup: 1001}, initContainers: [{securityContext: {runAsNonRoot: true}}], containers: [{securityContext: {runAsUser: 0}}]`,
		},
		"categories in another order, with a type": {
			spec: `containers: [{securityContext: {seLinuxOptions: {level: "s0:c5,c26", type: container_t}}}]`,
			want: `containers: [{securityContext: {seLinuxOptions: {type: container_t}}}]`,
		},
		"values that the user chose": {users: "1000/10",
			spec: `securityContext: {runAsUser: 70, fsGroup: 70, seLinuxOptions: {level: "s0:c1,c2"}}`},
		"malformed blocks":    {users: "x/10,/,-,0,0/0", spec: `securityContext: {runAsUser: 0}`},
		"no security context": {users: "1000/10", spec: `containers: [{}]`},
	} {
		t.Run(name, func(t *testing.T) {
			ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{
				AnnotationSCCUsers: tc.users, AnnotationSCCGroups: tc.groups, AnnotationSCCLevel: "s0:c26,c5",
			}}}
			spec := parseSpec(t, tc.spec)

			want := parseSpec(t, tc.spec)
			if tc.want != "" {
				want = parseSpec(t, tc.want)
			}

			level := ClearAllocatedLevel(spec, ns)
			ids := ClearAllocatedIDs(spec, ns)
			if (level || ids) != (tc.want != "") {
				t.Errorf("reported changes: level %t, IDs %t", level, ids)
			}
			if diff := gocmp.Diff(want, spec); diff != "" {
				t.Errorf("spec (-want +got):\n%s", diff)
			}
		})
	}
}
