//go:build linux

package scenario

import (
	"context"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestReferencesFollow verifies that the ConfigMaps and Secrets of a pod are reflected before its twin, are kept in
// sync, and are deleted with the last pod that uses them. Unreferenced ones are not reflected.
func TestReferencesFollow(t *testing.T) {
	s := newScenario(t)
	home := s.consumer.Kube.CoreV1()
	remote := s.awaitTenantNamespace(s.ns)
	provider := s.provider.Kube.CoreV1()
	for _, name := range []string{"settings", "unused"} {
		_, err := home.ConfigMaps(s.ns).Create(s.ctx, &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string]string{"colour": "blue"},
		}, metav1.CreateOptions{})
		s.must(err)
	}
	_, err := home.Secrets(s.ns).Create(s.ctx, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "key"}, Data: map[string][]byte{"key": []byte("1234")},
	}, metav1.CreateOptions{})
	s.must(err)

	for _, name := range []string{"first", "second"} {
		s.createPod(s.remotePod(name, withReferences))
		s.awaitRunning(name)
	}
	config := func(ctx context.Context, want string) error {
		cm, err := provider.ConfigMaps(remote).Get(ctx, "settings", getOptions())
		if err == nil && cm.Data["colour"] != want {
			return fmt.Errorf("the twin of ConfigMap settings has %q, want %q", cm.Data["colour"], want)
		}
		return err
	}
	secret := func(ctx context.Context, want string) error {
		sec, err := provider.Secrets(remote).Get(ctx, "key", getOptions())
		if err == nil && string(sec.Data["key"]) != want {
			return fmt.Errorf("the twin of Secret key has %q, want %q", sec.Data["key"], want)
		}
		return err
	}
	s.must(config(s.ctx, "blue")) // the twin runs, so both must exist
	s.must(secret(s.ctx, "1234"))
	if _, err := provider.ConfigMaps(remote).Get(s.ctx, "unused", getOptions()); !apierrors.IsNotFound(err) {
		t.Errorf("a ConfigMap that no pod uses: %v, want not found", err)
	}

	cm, err := home.ConfigMaps(s.ns).Get(s.ctx, "settings", getOptions())
	s.must(err)
	cm.Data["colour"] = "green"
	_, err = home.ConfigMaps(s.ns).Update(s.ctx, cm, metav1.UpdateOptions{})
	s.must(err)
	sec, err := home.Secrets(s.ns).Get(s.ctx, "key", getOptions())
	s.must(err)
	sec.Data["key"] = []byte("5678")
	_, err = home.Secrets(s.ns).Update(s.ctx, sec, metav1.UpdateOptions{})
	s.must(err)
	s.eventually(shortTimeout, "updates are reflected", func(ctx context.Context) error {
		if err := config(ctx, "green"); err != nil {
			return err
		}
		return secret(ctx, "5678")
	})

	s.deletePod("first", metav1.DeleteOptions{})
	s.eventually(shortTimeout, "the first pod is gone", func(ctx context.Context) error { return s.checkPodGone(ctx, "first") })
	s.must(config(s.ctx, "green")) // the second pod still uses it
	s.deletePod("second", metav1.DeleteOptions{})
	s.eventually(shortTimeout, "both are deleted with the last pod that uses them", func(ctx context.Context) error {
		_, configErr := provider.ConfigMaps(remote).Get(ctx, "settings", getOptions())
		_, secretErr := provider.Secrets(remote).Get(ctx, "key", getOptions())
		if !apierrors.IsNotFound(configErr) || !apierrors.IsNotFound(secretErr) {
			return fmt.Errorf("ConfigMap: %v, Secret: %v, want not found", configErr, secretErr)
		}
		return nil
	})
	if _, err := home.Secrets(s.ns).Get(s.ctx, "key", getOptions()); err != nil {
		t.Errorf("the Secret at home: %v", err)
	}
}

// withReferences makes a pod use the ConfigMap "settings" and the Secret "key".
func withReferences(pod *corev1.Pod) {
	c := &pod.Spec.Containers[0]
	c.EnvFrom = append(c.EnvFrom, corev1.EnvFromSource{
		ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: "settings"}},
	})
	pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{
		Name: "key", VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "key"}},
	})
	c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{Name: "key", MountPath: "/key"})
}
