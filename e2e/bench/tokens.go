//go:build linux

package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// kubeletTokenSeconds is the expiration that the ServiceAccount admission plugin writes into a pod's token volume.
const kubeletTokenSeconds = 3607

// fetchToken makes the request by which a real kubelet gets the token of a bound pod; kwok makes none.
func (s *benchCluster) fetchToken(ctx context.Context, pod *corev1.Pod) error {
	switch {
	case pod.Annotations[v1alpha1.AnnotationOriginUID] != "":
		return s.readTokenSecret(ctx, pod)
	case strings.HasPrefix(pod.Namespace, offloadedNamespace):
		return nil // Spillway is the kubelet of the virtual node
	}
	return s.requestToken(ctx, pod)
}

func (s *benchCluster) requestToken(ctx context.Context, pod *corev1.Pod) error {
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		ExpirationSeconds: new(int64(kubeletTokenSeconds)),
		BoundObjectRef:    &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID},
	}}
	if _, err := s.client.CoreV1().ServiceAccounts(pod.Namespace).CreateToken(ctx, "default", request, metav1.CreateOptions{}); err != nil {
		return fmt.Errorf("request a token for pod %s: %w", pod.Name, err)
	}
	return nil
}

// readTokenSecret reads the Secret from which a twin mounts its token. It fails unless the Secret holds a token that is bound
// to the consumer's pod, which only a TokenRequest for that pod yields.
func (s *benchCluster) readTokenSecret(ctx context.Context, twin *corev1.Pod) error {
	uid := types.UID(twin.Annotations[v1alpha1.AnnotationOriginUID])
	secret, err := s.client.CoreV1().Secrets(twin.Namespace).Get(ctx, translate.TokenSecretName(uid), metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("get the token Secret of offloaded pod %s: %w", twin.Name, err)
	}
	if bound := boundPod(string(secret.Data["token-0"])); bound != uid {
		return fmt.Errorf("the Secret %s holds no token that is bound to offloaded pod %s", secret.Name, twin.Name)
	}
	return nil
}

// boundPod returns the UID of the pod that a ServiceAccount token is bound to; empty if there is none.
func boundPod(token string) types.UID {
	_, rest, _ := strings.Cut(token, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	var claims struct {
		Kubernetes struct{ Pod struct{ UID types.UID } } `json:"kubernetes.io"`
	}
	payload, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(payload, &claims) != nil {
		return ""
	}
	return claims.Kubernetes.Pod.UID
}

// waitTokenSecretsGone waits until no token Secret is left and returns that time, or podsGone if none outlived the
// pods.
func (s *benchCluster) waitTokenSecretsGone(ctx context.Context, podsGone time.Time) (time.Time, error) {
	polls := 0
	err := wait.PollUntilContextCancel(ctx, 100*time.Millisecond, true, func(ctx context.Context) (bool, error) {
		polls++
		list, err := s.client.CoreV1().Secrets(metav1.NamespaceAll).List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin, Limit: 10})
		return err == nil && !slices.ContainsFunc(list.Items, func(s corev1.Secret) bool { return translate.IsTokenSecret(s.Name) }), err
	})
	if err != nil {
		return time.Time{}, fmt.Errorf("wait until the token Secrets are deleted: %w", err)
	}
	if polls == 1 {
		return podsGone, nil
	}

	return time.Now(), nil
}
